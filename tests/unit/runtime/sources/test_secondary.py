"""Test owned and mapped secondary resources, and what handlers see of them."""

import types

import pytest

import opkit
from opkit import Resource
from opkit._core.api.body import name_of
from opkit._core.api.resource import TrackedResource
from opkit._registry.plan.parts import Filters
from opkit._runtime.cache.predicates import FilterEvaluator, PredicateChain
from opkit._runtime.cache.store import Store
from opkit._runtime.sources.dependents import Dependents
from opkit._runtime.sources.relations import PrimaryIndex

PRIMARY = ("example.com", "v1", "webs")
W = ("example.com", "v1", "widgets")
DEPLOYMENTS = ("apps", "v1", "deployments")


@pytest.fixture
def registry():
    return opkit.Registry()


def deployment(name, replicas=1):
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"a": "b"}},
            "template": {
                "metadata": {"labels": {"a": "b"}},
                "spec": {"containers": [{"name": "c", "image": "i"}]},
            },
        },
    }


@pytest.fixture
def owning(registry):
    """Declare a controller that applies one Deployment per object; return what it reads from `secondary`."""
    seen = []

    @opkit.reconcile(*PRIMARY, owns=[DEPLOYMENTS], registry=registry)
    async def reconcile(web, spec, cluster, secondary):
        seen.append([child.spec["replicas"] for child in secondary("deployments")])
        await cluster.apply(deployment(web.name, spec.get("replicas", 1)), owner=web, force=True)

    return seen


def test_externally_changed_child_is_repaired_in_one_reconcile(event_injector, registry, owning):
    op = event_injector(registry)
    op.add("webs", "a", spec={"replicas": 2})
    op.settle()
    before = len(op.calls())
    op.modify(("deployments", "a"), {"spec": {"replicas": 9}})
    op.settle()
    assert op.get("deployments", "a").spec["replicas"] == 2
    assert len(op.calls()) == before + 1
    assert op.calls()[-1].trigger == {opkit.Trigger.SECONDARY}


def test_unowned_object_triggers_no_reconcile(event_injector, registry, owning):
    op = event_injector(registry)
    op.add("webs", "a", spec={})
    op.settle()
    before = len(op.calls())
    body = deployment("other")
    op.add("deployments", "other", spec=body["spec"])
    op.modify(("deployments", "other"), {"spec": {"replicas": 5}})
    op.settle()
    assert len(op.calls()) == before


def test_own_updates_of_children_trigger_no_reconcile(event_injector, registry, owning):
    op = event_injector(registry)
    web = op.add("webs", "a", spec={"replicas": 1})
    op.settle()
    op.modify(web, {"spec": {"replicas": 3}})
    op.settle()
    assert len(op.calls()) == 3  # one follows the creation, because `secondary()` lacked the child
    assert {one.by for one in op.filtered()} == {"write-echo"}


def test_deleted_child_is_recreated(event_injector, registry, owning):
    op = event_injector(registry)
    op.add("webs", "a", spec={})
    op.settle()
    op.delete(("deployments", "a"))
    op.settle()
    assert op.exists("deployments", "a")


@pytest.mark.rule("13.5")
def test_first_reconcile_sees_existing_children(event_injector, registry, owning):
    op = event_injector(registry)
    op.add("webs", "a", spec={"replicas": 4})
    op.settle()
    owning.clear()
    op.restart()
    op.settle()
    assert owning == [[4]]


@pytest.mark.parametrize("is_controller", [True, False], ids=["controller", "plain-owner"])
def test_any_owner_reference_counts(event_injector, registry, owning, is_controller):
    op = event_injector(registry)
    web = op.add("webs", "a", spec={})
    op.settle()
    before = len(op.calls())
    reference = {"apiVersion": "example.com/v1", "kind": "Web", "name": "a", "uid": web.uid}
    op.add(
        "deployments",
        "extra",
        spec=deployment("extra")["spec"],
        metadata={"ownerReferences": [{**reference, "controller": is_controller}]},
    )
    op.settle()
    assert len(op.calls()) == before + 1


def test_owner_reference_matches_by_uid_not_name(event_injector, registry, owning):
    op = event_injector(registry)
    op.add("webs", "a", spec={})
    op.settle()
    before = len(op.calls())
    reference = {"apiVersion": "example.com/v1", "kind": "Web", "name": "a", "uid": "somebody-else"}
    op.add("deployments", "x", spec=deployment("x")["spec"], metadata={"ownerReferences": [reference]})
    op.settle()
    assert len(op.calls()) == before


def mapping(registry, result, **filters):
    @opkit.reconcile(*PRIMARY, registry=registry)
    async def reconcile(name, secondary):
        reconcile.seen[name] = [child.name for child in secondary("configmaps")]

    reconcile.seen = {}

    @opkit.secondary("v1", "configmaps", of=PRIMARY, registry=registry, **filters)
    def mapper(body):
        return result(body)

    return reconcile


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("result", "expected"),
    [
        pytest.param(lambda body: None, set(), id="none"),
        pytest.param(lambda body: "a", {"a"}, id="a-name"),
        pytest.param(lambda body: ("default", "b"), {"b"}, id="a-pair"),
        pytest.param(lambda body: ["a", ("default", "b")], {"a", "b"}, id="many"),
        pytest.param(lambda body: (name for name in ["a", "b"]), {"a", "b"}, id="a-generator"),
        pytest.param(lambda body: "not-there", set(), id="an-unknown-name"),
    ],
)
def test_mapper_result_selects_the_primaries_to_reconcile(event_injector, registry, result, expected):
    mapping(registry, result)
    op = event_injector(registry)
    for name in ("a", "b", "c"):
        op.add("webs", name)
    op.settle()
    before = len(op.calls())
    op.add("configmaps", "cm", data={})
    op.settle()
    assert {call.name for call in op.calls()[before:]} == expected


def test_update_reconciles_the_primaries_of_the_old_and_new_body(event_injector, registry):
    handler = mapping(registry, lambda body: body["data"]["for"])
    op = event_injector(registry)
    for name in ("a", "b", "c"):
        op.add("webs", name)
    op.add("configmaps", "cm", data={"for": "a"})
    op.settle()
    before = len(op.calls())
    op.modify(("configmaps", "cm"), {"data": {"for": "b"}})
    op.settle()
    assert {call.name for call in op.calls()[before:]} == {"a", "b"}
    assert handler.seen == {"a": [], "b": ["cm"], "c": []}


def test_default_filters_do_not_apply_to_secondaries(event_injector, registry):
    refuse = opkit.filter.update(lambda new, old: "quiet" not in new.labels)
    mapping(registry, lambda body: "a", on_update=refuse)
    op = event_injector(registry)
    op.add("webs", "a")
    op.add("configmaps", "cm", data={})
    op.settle()
    before = len(op.calls())
    op.modify(("configmaps", "cm"), {"metadata": {"annotations": {"x": "y"}}})
    op.settle()
    assert len(op.calls()) == before + 1
    op.modify(("configmaps", "cm"), {"metadata": {"labels": {"quiet": ""}}})
    op.settle()
    assert len(op.calls()) == before + 1


def test_raising_mapper_is_logged_and_ignored(event_injector, registry, caplog):
    mapping(registry, lambda body: body["data"]["missing"])
    op = event_injector(registry)
    op.add("webs", "a")
    op.add("configmaps", "cm", data={})
    op.settle()
    assert "cm" in caplog.text
    assert len(op.calls()) == 1


@pytest.mark.rule("13.5")
def test_controllers_share_one_secondary_watch(event_injector, registry):
    for number in (1, 2):

        async def reconcile(name):
            pass

        opkit.reconcile(
            *PRIMARY, controller=f"c{number}", label_selector=f"n!={number}", owns=[DEPLOYMENTS], registry=registry
        )(reconcile)
    op = event_injector(registry)
    op.drain()
    assert len(list(op._faults.streams("deployments"))) == 1


@pytest.mark.rule("13.5")
@pytest.mark.parametrize(
    ("owned", "message"),
    [
        ([DEPLOYMENTS], "does not watch 'pods' as secondary; it watches: deployments"),
        ([], "reconcile watches no secondary resources; name them in owns=[...]"),
    ],
)
def test_unwatched_secondary_raises_an_error_listing_the_watched_ones(event_injector, registry, owned, message):

    @opkit.reconcile(*PRIMARY, owns=owned, registry=registry)
    async def reconcile(secondary):
        secondary("pods")

    op = event_injector(registry)
    op.add("webs", "a")
    op.drain()
    assert message in str(op.calls()[0].error)


# Cross-object writes and failing mappers.


@pytest.mark.parametrize("way", ["mapper", "owners"])
def test_duplicate_references_to_a_primary_count_once(event_injector, way):
    registry, seen = opkit.Registry(), []

    @opkit.reconcile(*W, registry=registry, owns=[("v1", "configmaps")] if way == "owners" else [])
    async def reconcile(name, secondary):
        seen.append((name, len(secondary("configmaps"))))

    @opkit.secondary("v1", "configmaps", of=W, registry=registry)
    def users(body):
        return body["data"]["used-by"].split(",") if way == "mapper" or body.name == "d" else None

    op = event_injector(registry)
    a, b = op.add("widgets", "a"), op.add("widgets", "b")
    owners = [{"apiVersion": f"example.com/{one}", "kind": "Widget", "name": "a", "uid": a.uid} for one in ("v1", "v2")]
    meta = {"ownerReferences": owners} if way == "owners" else {}
    op.add("configmaps", "c", data={"used-by": "a,a"}, metadata=meta)
    op.add("configmaps", "d", data={"used-by": "b"})
    op.settle()
    seen.clear()
    with op.burst():
        op.modify(("configmaps", "c"), {"data": {"used-by": "b"}, "metadata": {"ownerReferences": None}})
        op.modify(("configmaps", "d"), {"data": {"x": "y"}})
    op.settle()
    assert {name for name, _ in seen} == {"a", "b"}
    seen.clear()
    op.delete(("configmaps", "c"))
    op.delete(("configmaps", "d"))
    op.trigger(a)
    op.trigger(b)
    op.settle()
    assert seen[-2:] == [("a", 0), ("b", 0)]


@pytest.mark.parametrize("how", ["patch", "create", "delete-and-create"])
def test_writing_another_primary_reconciles_it(event_injector, how):
    registry = opkit.Registry()

    @opkit.reconcile(*W, registry=registry)
    async def reconcile(name, spec, cluster, patch):
        if name == "a" and spec.get("go"):
            if how == "patch":
                await cluster.patch("widgets", "b", "default", {"spec": {"n": 7}})
            else:
                if how != "create":
                    await cluster.delete("widgets", "b")
                body = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "b"}, "spec": {"n": 7}}
                await cluster.create(body)
        patch.status["seen"] = spec.get("n")

    op = event_injector(registry)
    a = op.add("widgets", "a", spec={})
    if how != "create":
        op.add("widgets", "b", spec={"n": 1})
    op.settle()
    op.modify(a, {"spec": {"go": True}})
    op.settle()
    assert op.get("widgets", "b").status.get("seen") == 7
    assert [call.name for call in op.calls()].count("a") == 2


@pytest.mark.parametrize("owner", ["own", "other"])
def test_writing_the_child_of_another_primary_reconciles_that_primary(event_injector, owner):
    registry = opkit.Registry()

    @opkit.reconcile(*W, owns=[("v1", "configmaps")], registry=registry)
    async def reconcile(name, spec, cluster):
        if spec.get("go"):
            await cluster.patch(("v1", "configmaps"), spec["go"], "default", {"data": {"n": "2"}})

    op = event_injector(registry)
    webs = {name: op.add("widgets", name) for name in "ab"}
    for name, web in webs.items():
        reference = {"apiVersion": "example.com/v1", "kind": "Widget", "name": name, "uid": web.uid}
        op.add("configmaps", name, data={"n": "1"}, metadata={"ownerReferences": [reference]})
    op.settle()
    before = len(op.calls(ref=webs["b"]))
    op.modify(webs["a"], {"spec": {"go": "a" if owner == "own" else "b"}})
    op.settle()
    assert len(op.calls(ref=webs["b"])) - before == (0 if owner == "own" else 1)
    assert len(op.calls(ref=webs["a"])) <= 3


@pytest.mark.parametrize("bad", [5, {"a": 1}, ["a", 5], "raise"], ids=["number", "dict", "half-bad", "raises"])
def test_mapper_failure_for_one_object_does_not_affect_the_batch(event_injector, bad, caplog):
    registry, seen = opkit.Registry(), []

    @opkit.reconcile(*W, registry=registry)
    async def reconcile(name):
        seen.append(name)

    @opkit.secondary("v1", "configmaps", of=W, registry=registry)
    def users(body):
        if body.name != "bad":
            return body["data"]["used-by"]
        if bad == "raise":
            raise RuntimeError("can't map this")
        return bad

    op = event_injector(registry)
    op.add("widgets", "a")
    op.settle()
    seen.clear()
    with op.burst():
        op.add("configmaps", "bad", data={})
        op.add("configmaps", "good", data={"used-by": "a"})
    op.settle()
    assert seen == ["a"] and "failed on default/bad" in caplog.text


def test_child_written_by_one_controller_triggers_the_other(event_injector, registry):

    seen, wanted = [], []

    @opkit.reconcile(*PRIMARY, owns=[W], registry=registry)
    async def writer(web, cluster):
        for n in wanted:
            body = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "child"}}
            await cluster.apply({**body, "spec": {"n": n}}, owner=web)

    @opkit.reconcile(*PRIMARY, owns=[W], controller="reader", registry=registry)
    async def reader(secondary):
        seen.append([child.spec["n"] for child in secondary("widgets")])

    op = event_injector(registry)
    web = op.add("webs", "a", spec={})
    op.settle()
    wanted.append(1)
    assert op.trigger(web, controller="writer")
    op.settle()
    assert seen == [[], [1]] and op.calls("reader")[-1].trigger == {"SECONDARY"}
    assert len(op.calls("writer")) == 2


def widgets(store, asked):
    """Return a Dependents whose scheduler appends its requests to `asked`."""
    scheduler = types.SimpleNamespace(full_name="c", name="c", note_lost_child=lambda uid: None)
    scheduler.schedule_for_secondary = lambda uid, *source: asked.append((uid, 0.0, "SECONDARY"))
    resource = TrackedResource(Resource("example.com", "v1", "widgets", kind="Widget"))
    return Dependents(
        PrimaryIndex(resource, store, lambda raw: [raw["owner"]] if raw["owner"] else []),
        scheduler=scheduler,
        on_filtered=asked.append,
        predicates=PredicateChain(
            FilterEvaluator("c", float),
            filters=Filters(),
            strategy=opkit.ReconcileStrategy.BY_RESOURCE_VERSION,
            default_filters=False,
        ),
    )


def widget(uid, version="1", owner="u", namespace="default"):
    return {"metadata": {"name": uid, "namespace": namespace, "uid": uid, "resourceVersion": version}, "owner": owner}


def test_deleted_and_unrelated_secondaries_are_released():
    store, asked = Store(), []
    dependents = widgets(store, asked)

    def show(type_, uid, version, owner="u"):
        for change in store.apply(None, [(type_, widget(uid, version, owner))]):
            dependents.on_change(change)

    show("ADDED", "one", "1")
    show("ADDED", "two", "2")
    assert len(dependents.relation) == 2 and len(asked) == 2
    show("DELETED", "one", "3")
    show("MODIFIED", "two", "4", owner=None)
    assert len(dependents.relation) == 0 and len(asked) == 4
    show("MODIFIED", "two", "5", owner=None)
    assert len(asked) == 4 and dependents.relation.cached({"metadata": {"uid": "u"}}) == []
    assert not dependents.relation._uids


def test_tracked_child_missing_from_a_list_reconciles_its_primary():
    store, asked = Store(), []
    dependents = widgets(store, asked)
    for change in store.apply(None, [("ADDED", widget("known"))]):
        dependents.on_change(change)
    asked.clear()
    for raw in (widget("known"), widget("a", owner="x"), widget("b", owner=None), widget("c", namespace="other")):
        dependents.track(name_of(raw), raw, is_late=False)
    assert not asked
    for _ in range(2):
        dependents.end_list("default")
        assert [key for key, *_ in asked] == ["x"]
    dependents.end_list(None)
    assert [key for key, *_ in asked] == ["x", "u"]


def test_child_tracked_after_the_list_reconciles_its_primary_immediately():
    asked = []
    dependents = widgets(Store(), asked)
    dependents.track(("default", "a"), widget("a"), is_late=True)
    assert len(asked) == 1
    dependents.end_list(None)
    assert len(asked) == 1


def test_tracked_children_are_bounded():
    asked = []
    dependents = widgets(Store(), asked)
    for number in range(10_001):
        dependents.track(("default", f"w{number}"), widget(f"w{number}", owner=f"u{number}"), is_late=False)
    dependents.end_list(None)
    assert len(asked) == 10_000 and asked[0][0] == "u1"


def test_raising_mapper_keeps_the_previous_relation(event_injector, registry):
    handler = mapping(registry, lambda body: body["data"]["for"])
    op = event_injector(registry)
    op.add("webs", "a")
    op.add("configmaps", "cm", data={"for": "a"})
    op.settle()
    for number in ("1", "2"):
        before = len(op.calls())
        op.modify(("configmaps", "cm"), {"data": {"for": None, "n": number}})
        op.settle()
        assert len(op.calls()) == before + 1 and handler.seen == {"a": ["cm"]}


def test_own_write_to_a_mapped_child_triggers_no_reconcile(event_injector):
    registry = opkit.Registry()

    @opkit.reconcile(*W, registry=registry)
    async def reconcile(name, cluster, spec):
        await cluster.patch(("v1", "configmaps"), name, "default", {"data": {"n": str(spec["n"])}})

    @opkit.secondary("v1", "configmaps", of=W, registry=registry)
    def of_the_name(name):
        return name

    op = event_injector(registry)
    op.add("configmaps", "a", data={"n": "0"})
    web = op.add("widgets", "a", spec={"n": 1})
    op.settle()
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert [call.trigger for call in op.calls()][-1] == {opkit.Trigger.MODIFIED} and len(op.calls()) == 2


def test_write_to_a_shared_mapped_child_reconciles_the_other_primaries(event_injector):
    registry = opkit.Registry()

    @opkit.reconcile(*W, registry=registry)
    async def reconcile(name, cluster, spec):
        if name == "a":
            await cluster.patch(("v1", "configmaps"), "shared", "default", {"data": {"n": str(spec["n"])}})

    @opkit.secondary("v1", "configmaps", of=W, registry=registry)
    def all_of_them():
        return ["a", "b", "nobody"]

    op = event_injector(registry)
    op.add("configmaps", "shared", data={"n": "0"})
    web = op.add("widgets", "a", spec={"n": 0})
    op.add("widgets", "b")
    op.settle()
    before = len(op.calls())
    op.modify(web, {"spec": {"n": 1}})
    op.settle()
    assert [(call.name, call.trigger) for call in op.calls()[before:]] == [
        ("a", {opkit.Trigger.MODIFIED}),
        ("b", {opkit.Trigger.SECONDARY}),
    ]


def test_mapper_may_return_a_pair_for_a_cluster_scoped_primary(event_injector):
    registry, seen = opkit.Registry(), []

    @opkit.reconcile("v1", "namespaces", registry=registry)
    async def reconcile(name, secondary):
        if name == "mine":
            seen.append([one.name for one in secondary("configmaps")])

    @opkit.secondary("v1", "configmaps", of=("v1", "namespaces"), registry=registry)
    def home(body):
        return [("default", "mine")]

    op = event_injector(registry)
    op.add("configmaps", "c", data={})
    op.add("namespaces", "mine")
    op.settle()
    assert seen[-1] == ["c"]


@pytest.mark.parametrize("related", [True, False])
def test_primary_crd_installed_later_sees_cached_secondaries(event_injector, related):
    registry, seen = opkit.Registry(), []

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def other():
        pass

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def reconcile(secondary):
        seen.append([one.name for one in secondary("configmaps")])

    @opkit.secondary("v1", "configmaps", of=PRIMARY, registry=registry)
    def of(body):
        return body["data"].get("for")

    op = event_injector(registry)
    crd = ("customresourcedefinitions", "webs.example.com")
    definition = op.get(*crd)
    op.delete(crd)
    op.add("configmaps", "c", data={"for": "a"} if related else {})
    op.settle()
    op.add("customresourcedefinitions", "webs.example.com", spec=definition.spec)
    op.settle()
    op.add("webs", "a")
    op.settle()
    assert seen == [["c"] if related else []]


async def apply(cluster, name, owner):
    await cluster.apply(deployment(name), owner=owner)


async def create(cluster, name, owner):
    try:
        await cluster.create(deployment(name), owner=owner)
    except opkit.AlreadyExists:
        pass


async def patch(cluster, name, owner):
    try:
        await cluster.patch(DEPLOYMENTS, name, None, {"spec": {"replicas": 2}})
    except opkit.NotFound:
        await create(cluster, name, owner)


async def get_first(cluster, name, owner):
    try:
        await cluster.get(DEPLOYMENTS, name)
    except opkit.NotFound:
        await create(cluster, name, owner)


async def search(cluster, name, owner):
    if not await cluster.list(DEPLOYMENTS, "default"):
        await create(cluster, name, owner)


@pytest.mark.parametrize("ensure", [apply, create, patch, get_first, search])
@pytest.mark.parametrize("is_there", [True, False])
@pytest.mark.full(keep=4)
def test_child_deleted_before_its_watch_event_is_recreated(event_injector, registry, ensure, is_there):

    @opkit.reconcile(*PRIMARY, owns=[DEPLOYMENTS], registry=registry)
    async def reconcile(web, spec, cluster):
        if spec:
            await ensure(cluster, web.name, web)

    op = event_injector(registry)
    op.add("webs", "a", spec={})
    op.settle()
    op.watch("deployments").hold()
    if is_there:  # for example, by a request whose response was lost
        owner = {"apiVersion": "example.com/v1", "kind": "Web", "name": "a", "uid": op.get("webs", "a").metadata.uid}
        op.add("deployments", "a", spec=deployment("a")["spec"], metadata={"ownerReferences": [owner]})
    op.modify(("webs", "a"), {"spec": {"n": 1}})
    op.drain()
    op.delete(("deployments", "a"))
    op.watch("deployments").expire()
    op.settle()
    assert op.exists("deployments", "a")
    before = len(op.calls())
    op.watch("deployments").expire()
    op.settle()
    assert len(op.calls()) == before, "a child that a watch has shown is known"


@pytest.mark.parametrize("is_replaced", [False, True], ids=["adopted", "replaced"])
def test_a_child_that_changes_owner_and_is_deleted_while_its_watch_lags_is_recreated(
    event_injector, registry, owning, is_replaced
):
    """The cache has the child's name, but relates it to a previous owner."""
    op = event_injector(registry, collect_garbage=False)
    op.add("webs", "a", spec={})
    op.settle()
    op.watch("deployments").hold()
    op.delete(("webs", "a"))
    if is_replaced:
        op.delete(("deployments", "a"))
    op.add("webs", "a", spec={})
    op.drain()
    op.delete(("deployments", "a"))
    op.watch("deployments").expire()
    op.settle()
    assert op.exists("deployments", "a")
    before = len(op.calls())
    op.watch("deployments").expire()
    op.settle()
    assert len(op.calls()) == before
