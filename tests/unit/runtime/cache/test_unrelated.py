"""Test that a watch in `owns=` caches only the metadata of other objects, and that no handler can tell."""

import asyncio

import pytest

import opkit
from opkit._core.api.watch import LAST_APPLIED
from tests.unit.runtime.sources.test_references import triggered_by

APPS = ("example.com", "v1", "apps")
WEBS = ("example.com", "v1", "webs")
DATA = {"key": "value"}
X = ("configmaps", "x")

pytestmark = [pytest.mark.rule("13.12"), pytest.mark.usefixtures("either_cache")]


def cached(op, name="x"):
    op.settle()
    return op._process.operator._internals.resource("configmaps").find(name, "default")


def owned_by(owner, **more):
    reference = {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner.name, "uid": owner.uid}
    return {"ownerReferences": [reference | more]}


def config_map(**fields):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "x"}, **fields}


@pytest.fixture
def owner(registry):
    """Return a function that declares a controller of ConfigMaps, and returns the data that it has last read."""

    def declare(primary=APPS, owns="configmaps"):
        seen = {}

        @opkit.reconcile(*primary, owns=[owns], controller=primary[2], registry=registry)
        async def reconcile(secondary):
            found = {one.name: one.get("data") for one in secondary("configmaps")}
            seen.clear()
            seen.update(found)

        return seen

    return declare


@pytest.mark.parametrize("is_listed", [False, True])
@pytest.mark.parametrize("is_owned_by_other", [False, True])
def test_unrelated_object_keeps_its_metadata_without_copies_of_its_content(
    registry, event_injector, owner, is_listed, is_owned_by_other
):
    owner()
    op = event_injector(registry)
    meta = owned_by(op.get(op.add("secrets", "other"))) if is_owned_by_other else {}
    annotations = {LAST_APPLIED: "{}", "kapp.k14s.io/original": "x" * 2000, "team": "a"}
    op.add(*X, metadata=meta, data=DATA, annotations=annotations, labels={"app": "db"})
    if is_listed:
        op.restart()
    body = cached(op)
    assert sorted(body) == ["apiVersion", "kind", "metadata"]
    assert (body["metadata"]["annotations"], body["metadata"]["labels"]) == ({"team": "a"}, {"app": "db"})
    op.delete(X)
    assert cached(op) is None


@pytest.mark.parametrize("is_relisted", [False, True])
def test_object_is_whole_for_as_long_as_it_is_a_child(registry, event_injector, owner, is_relisted):
    seen = owner()
    op = event_injector(registry)
    app = op.get(op.add("apps", "a"))
    op.add(*X, data=DATA)

    def modify(meta):
        if is_relisted:
            op.watch("configmaps").hold()
        op.modify(X, {"metadata": meta})
        if is_relisted:
            op.watch("configmaps").expire()

    assert triggered_by(op, lambda: modify(owned_by(app))) == ["a"]
    assert seen == {"x": DATA}
    assert triggered_by(op, lambda: modify({"ownerReferences": None})) == ["a"]
    assert seen == {} and "data" not in cached(op)


def test_child_that_is_listed_before_its_owner_is_whole(registry, event_injector, owner):
    seen = owner()
    op = event_injector(registry)
    op.add(*X, data=DATA, metadata=owned_by(op.get(op.add("apps", "a"))))
    op.settle()
    seen.clear()
    op.fail("list", "apps").delay(5)
    op.restart()
    op.advance(10)
    assert seen == {"x": DATA}


def test_orphaned_child_is_whole_for_an_owner_that_appears_later(registry, event_injector):
    seen = []

    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(secondary, cluster):
        seen.append((secondary("configmaps", "x") or {}).get("data"))
        await cluster.sync([config_map(data=DATA)])

    op = event_injector(registry)
    app = op.add("apps", "a")
    op.settle()
    op.delete(app, propagation="orphan")
    op.settle()
    op.restart()
    op.advance(5)
    seen.clear()
    op.add("apps", "a")
    op.settle()
    assert seen[0] == DATA


def test_filters_get_only_whole_objects(registry, event_injector, owner):
    given = []

    def on_update(new, old):
        given.append(("update", old.get("data")))
        return False

    def generic(body):
        given.append(("generic", body.get("data")))
        return True

    seen = owner(owns=opkit.watch("configmaps", on_update=on_update, generic=generic))
    op = event_injector(registry)
    app = op.get(op.add("apps", "a"))
    op.add(*X, data=DATA)
    assert triggered_by(op, lambda: op.modify(X, {"metadata": owned_by(app)})) == ["a"]
    assert seen == {"x": DATA} and given == [("generic", DATA)]
    assert triggered_by(op, lambda: op.modify(X, {"data": {"key": "new"}})) == []
    assert given[-1] == ("update", DATA)


def test_primary_objects_in_the_same_cache_are_whole(registry, event_injector, owner):
    owner()
    seen = []

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def config(body):
        seen.append(body.get("data"))

    op = event_injector(registry)
    op.add(*X, data=DATA)
    op.settle()
    assert seen == [DATA]


@pytest.mark.parametrize("is_installed_later", [False, True])
@pytest.mark.parametrize("relation", ["owns", "mapper", "references"])
def test_other_controller_with_the_same_cache_gets_whole_objects(
    registry, event_injector, owner, relation, is_installed_later
):
    owner()
    seen = []
    if relation == "mapper":
        opkit.secondary("configmaps", of=WEBS, registry=registry)(lambda body: body["data"]["key"])
    elif relation == "references":
        opkit.references("configmaps", of=WEBS, registry=registry)(lambda: "x")

    @opkit.reconcile(*WEBS, owns=["configmaps"] if relation == "owns" else [], registry=registry)
    async def web(secondary):
        seen.append([one.get("data") for one in secondary("configmaps")])

    op = event_injector(registry)
    crd = ("customresourcedefinitions", "webs.example.com")
    definition = op.get(*crd)
    if is_installed_later:
        op.delete(crd)
        op.restart()
    kind = definition.spec["names"]["kind"]
    origin = {"ownerReferences": [{"apiVersion": "example.com/v1", "kind": kind, "name": "value", "uid": "u"}]}
    op.add(*X, data=DATA, metadata=origin if relation == "owns" and is_installed_later else {})
    op.settle()
    if is_installed_later:
        assert "data" not in cached(op)
        op.fail("list", "configmaps").delay(30)
        op.add(*crd, spec=definition.spec)
    added = op.get(op.add("webs", "value"))
    if relation == "owns":
        op.modify(X, {"metadata": owned_by(added)})
    op.advance(60)
    assert seen[-1] == [DATA] and all(found in ([], [DATA]) for found in seen)
    assert relation == "owns" or [] not in seen


@pytest.mark.parametrize("data", [None, {"key": "new"}], ids=str)
def test_patch_of_an_unrelated_object_is_not_compared_with_its_metadata(registry, event_injector, data):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(cluster):
        await cluster.patch(*X, None, {"data": data})

    op = event_injector(registry)
    op.add(*X, data=DATA)
    op.add("apps", "a")
    op.settle()
    assert op.get(X).get("data") == data


def test_a_patch_that_changes_nothing_is_skipped(registry, event_injector):
    results = []

    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(cluster):
        results.append((await cluster.patch(*X, None, {"metadata": {"labels": {"app": "db"}}})).get("data"))

    op = event_injector(registry)
    op.add(*X, data=DATA, labels={"app": "db"})
    app = op.add("apps", "a")
    for _ in range(2):
        op.settle()
        op.modify(X, {"metadata": {"annotations": {"runs": str(len(results))}}})
        op.settle()
        op.trigger(app)
    op.settle()
    assert results == [DATA] * 3
    assert not op.writes()


@pytest.mark.parametrize("read_fails", [False, True])
def test_a_change_during_a_patch_that_changes_nothing_causes_a_run(registry, event_injector, read_fails):
    seen = []

    @opkit.references(opkit.watch("configmaps", metadata_only=True), of=APPS, registry=registry)
    def source():
        return "x"

    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(cluster):
        seen.append((await cluster.get(*X))["data"])
        await asyncio.sleep(5)
        await cluster.patch(*X, None, {"metadata": {"labels": {"used": "true"}}})

    op = event_injector(registry)
    op.add(*X, data=DATA | {"old": "value"})
    op.add("apps", "a")
    op.advance(60)
    op.restart()
    op.advance(2)
    op.watch("configmaps").hold()
    op.modify(X, {"data": {"old": None}})  # unlike a new value, a removal leaves no trace in managedFields
    if read_fails:
        op.fail("get", "configmaps", 400)
    op.advance(4)
    op.watch("configmaps").release()
    op.advance(60)
    assert seen[-1] == DATA


def test_adopting_an_object_with_a_long_annotation_takes_one_run(registry, event_injector):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync([config_map(data=DATA)], adopt=True)

    op = event_injector(registry)
    op.add(*X, annotations={"note": "x" * 2000})
    op.add("apps", "a")
    op.settle()
    assert [call.outcome for call in op.calls()] == ["success"]


@pytest.mark.parametrize("adopt", [False, True])
def test_sync_adopts_an_unrelated_object_only_on_request_and_keeps_its_data(registry, event_injector, adopt):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync([config_map(data={"more": "value"})], adopt=adopt)

    op = event_injector(registry)
    op.add(*X, data=DATA)
    op.add("apps", "a")
    op.drain()
    assert op.calls()[0].outcome == ("success" if adopt else "failure")
    assert op.get(X)["data"] == (DATA | {"more": "value"} if adopt else DATA)


def test_read_by_name_omits_an_object_whose_owner_reference_has_another_kind(registry, event_injector):
    seen = []

    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(secondary):
        seen.append(secondary(*X))

    op = event_injector(registry, collect_garbage=False)
    app = op.add("apps", "a")
    op.add(*X, data=DATA, metadata=owned_by(op.get(app), kind="Misspelled", controller=True))
    assert "data" not in cached(op)
    op.trigger(app)
    op.settle()
    assert seen == [None, None]
