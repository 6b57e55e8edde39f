"""Test `cluster.sync` and `opkit.create_only`."""

import asyncio
import contextlib
import gc
import itertools
import random
import weakref

import pytest
from kubernetes import client

import opkit
from tests.support.internals import permissive_crd
from tests.support.sizes import seeds
from tests.unit.sharedqueue.group import Group, settings

APPS = ("example.com", "v1", "apps")
LABEL = "opkit/group"


def config(name, value="1", kind="ConfigMap", **meta):
    field = "stringData" if kind == "Secret" else "data"
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, **meta}, field: {"value": value}}


def names(op, resource="configmaps"):
    return sorted(one.name for one in op.list(resource))


def writes(op, resource="configmaps"):
    return [(one.verb, one.name) for one in op.writes() if one.resource.plural == resource]


def want(op, *children, app="a"):
    """Create or change an App so that it lists these ConfigMaps, and run what is due."""
    spec = {"children": list(children)}
    op.modify(("apps", app), {"spec": spec}) if op.exists("apps", app) else op.add("apps", app, spec=spec)
    op.drain()


def owner_reference(body):
    meta = {"name": body.name, "uid": body.uid, "controller": True}
    return {"apiVersion": body["apiVersion"], "kind": body["kind"], **meta}


def error_of(op):
    return next(call.error for call in op.calls() if call.error)


@pytest.fixture(params=["async", "thread", "metadata only"])
def lister(request, registry):
    """Declare a controller that syncs the ConfigMaps named in `spec.children`."""

    async def in_loop(spec, cluster):
        await cluster.sync([config(name) for name in spec["children"]])

    def in_thread(spec, cluster):
        cluster.sync(config(name) for name in spec["children"])

    owned = opkit.watch("configmaps", metadata_only=request.param == "metadata only")
    handler = in_thread if request.param == "thread" else in_loop
    opkit.reconcile(*APPS, controller="main", owns=[owned], registry=registry)(handler)
    return registry


@pytest.fixture
def run(registry, event_injector):
    """Return a function that reconciles one App with a handler, and returns the injector."""

    def start(handler, owns=("configmaps", "secrets"), **options):
        opkit.reconcile(*APPS, owns=owns, registry=registry, **options)(handler)
        op = event_injector(registry)
        op.add("apps", "a", spec={})
        return op

    return start


def test_children_are_written_in_order_and_returned(run):
    results = []

    async def reconcile(cluster):
        bodies = [
            config("z"),
            None,
            opkit.create_only(config("s", kind="Secret")),
            opkit.create_only(None),
            config("b"),
        ]
        results.append(await cluster.sync(bodies))
        assert bodies[0] == config("z")

    op = run(reconcile)
    op.settle()
    (stored,) = results
    assert [one and one.name for one in stored] == ["z", None, "s", None, "b"]
    assert [one.name for one in op.writes()] == ["z", "s", "b"]
    for one in filter(None, stored):
        assert one.uid == op.get(one["kind"], one.name).uid
        assert one.labels == {LABEL: "reconcile"}
        assert one.metadata["ownerReferences"][0]["uid"] == op.get("apps", "a").uid
    op.check_idempotent(("apps", "a"))


def test_manual_edits_are_reverted(event_injector, lister):
    op = event_injector(lister)
    want(op, "x", "y")
    op.modify(("configmaps", "x"), {"data": {"value": "edited"}})
    op.delete(("configmaps", "y"))
    op.settle()
    assert [one["data"] for one in op.list("configmaps")] == [{"value": "1"}] * 2


@pytest.mark.rule("13.15")
@pytest.mark.parametrize("when", ["live", "stopped", "lagging"])
@pytest.mark.full(keep=4)
def test_omitted_children_are_pruned(event_injector, lister, when):
    op = event_injector(lister)
    op.drain()
    if when == "lagging":
        op.watch("configmaps").hold()
    want(op, "x", "y")
    want(op, "other", app="b")
    op.modify(("apps", "a"), {"spec": {"children": ["y"]}})
    if when == "stopped":
        op.restart(kill=True)
    op.settle()
    assert names(op) == ["other", "y"]
    want(op)
    assert names(op) == ["other"]
    assert [verb for verb, _ in writes(op)].count("delete") == 2


@pytest.mark.rule("13.15")
def test_nothing_else_is_pruned(run):
    async def reconcile(body, cluster):
        # Labels are often copied from the parent, which may itself be a synced child.
        await cluster.apply(config("applied", labels={LABEL: "reconcile"}), owner=body)
        with contextlib.suppress(opkit.AlreadyExists):
            await cluster.create(config("created", labels={LABEL: "reconcile"}), owner=body)
        await cluster.sync([config("grouped")], group="other")
        await cluster.sync([config("kept")])

    op = run(reconcile)
    op.settle()
    owner = owner_reference(op.get("apps", "a"))
    for name, owners in [("unowned", []), ("copy", [owner]), ("shared", [owner | {"controller": False}])]:
        op.add("configmaps", name, labels={LABEL: "reconcile"}, metadata={"ownerReferences": owners})
    op.restart()
    op.settle()
    assert names(op) == ["applied", "copy", "created", "grouped", "kept", "shared", "unowned"]


@pytest.mark.rule("13.15")
def test_another_operators_children_are_not_pruned(registry):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(cluster, settings):
        await cluster.sync([config(settings.name)])

    with Group(registry, settings(name="first"), role="all") as group:
        want(group)
        group.advance(5)
        group._settings.name = "second"
        group.data.operator = None  # as with a queue of its own
        group.restart()
        group.advance(60)
        assert names(group) == ["first", "second"]


@pytest.mark.rule("13.15")
@pytest.mark.parametrize(
    "change",
    [{"ownerReferences": None}, {"labels": {LABEL: None}}, {"labels": {LABEL: "other"}}, "recreated", "deleted"],
    ids=str,
)
@pytest.mark.full(keep=4)
def test_a_stale_cache_deletes_nothing(event_injector, lister, change):
    op = event_injector(lister)
    want(op, "x")
    op.watch("configmaps").hold()
    if isinstance(change, dict):
        op.modify(("configmaps", "x"), {"metadata": change})
    else:
        op.delete(("configmaps", "x"))
    if change == "recreated":
        op.add("configmaps", "x")
    want(op)
    assert ("delete", "x") not in writes(op)
    assert {call.outcome for call in op.calls()} == {"success"}


@pytest.mark.rule("13.15")
def test_a_child_that_is_recreated_during_the_deletion_survives(event_injector, lister):
    op = event_injector(lister)
    want(op, "x")
    op.fail("delete", "configmaps").delay(5)
    want(op)
    op.delete(("configmaps", "x"))
    op.add("configmaps", "x")
    op.settle()
    assert names(op) == ["x"]
    assert {call.outcome for call in op.calls()} == {"success"}


@pytest.mark.rule("13.15")
def test_an_outdated_spec_prunes_nothing(event_injector, lister):
    op = event_injector(lister)
    want(op, "x")
    uid = op.get("configmaps", "x").uid
    op.fail("apply", "configmaps").delay(5)
    want(op, "slow")
    op.modify(("apps", "a"), {"spec": {"children": ["x"]}})
    op.settle()
    assert names(op) == ["x"]
    assert op.get("configmaps", "x").uid == uid


def test_pruning_follows_a_handlers_own_spec_change(run):
    async def reconcile(name, spec, cluster):
        if spec.get("drop") and not spec.get("seen"):
            await cluster.patch(APPS, name, None, {"spec": {"seen": True}})
        await cluster.sync([] if spec.get("drop") else [config("x")])

    op = run(reconcile)
    op.settle()
    op.modify(("apps", "a"), {"spec": {"drop": True}})
    op.settle()
    assert names(op) == []


@pytest.mark.rule("13.16")
@pytest.mark.parametrize("fault", ["rejected", "lost"])
def test_a_failed_apply_prunes_nothing(event_injector, lister, fault):
    op = event_injector(lister)
    want(op, "old")
    failure = op.fail("apply", "configmaps")
    failure.once(500) if fault == "rejected" else failure.reply_lost()
    op.watch("configmaps").hold()
    want(op, "new", "later")
    assert "old" in names(op) and "later" not in names(op)
    op.settle()
    assert names(op) == ["later", "new"]


@pytest.mark.rule("13.16")
def test_an_unsynced_cache_delays_pruning(event_injector, lister):
    op = event_injector(lister)
    want(op, "old")
    op.fail("list", "configmaps").times(4, 403)
    op.restart()
    want(op, "new")
    assert names(op) == ["new", "old"]
    op.advance(120)
    assert names(op) == ["new"]


def test_a_failed_deletion_is_retried(event_injector, lister):
    op = event_injector(lister)
    want(op, "x")
    op.fail("delete", "configmaps").times(2, 409)
    want(op)
    op.settle()
    assert names(op) == []


def test_a_terminating_child_is_deleted_once(event_injector, lister):
    op = event_injector(lister)
    want(op, "x")
    op.modify(("configmaps", "x"), {"metadata": {"finalizers": ["example.com/wait"]}})
    want(op)
    op.restart()
    op.settle()
    assert writes(op).count(("delete", "x")) == 1


NAMESPACE = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "n", "namespace": "default"}}
SERVICE = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "s"}}
FOREIGN = [{"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "1", "controller": True}]


@pytest.mark.parametrize("mark", [lambda body: body, opkit.create_only], ids=["applied", "create-only"])
@pytest.mark.parametrize(
    ("bad", "message"),
    [
        (SERVICE, "add 'services' to owns="),
        (config("first", namespace="default"), "ConfigMap default/first is listed twice"),
        (config("x", namespace="kube-public"), "can't own an object in 'kube-public'"),
        (NAMESPACE, "can't own a cluster-scoped object"),
        (config("x", ownerReferences=FOREIGN), "is controlled by Pod p"),
        (config(""), "has no name"),
        (config("x", labels=["a"]), "labels must be a dict"),
        ([config("x")], "not a list"),
        (False, "body if condition else None"),
        ({"api_version": "v1", "kind": "ConfigMap"}, "not its to_dict()"),
        ({"apiVersion": "example.com/v1", "kind": "App", "metadata": {"name": "a"}}, "can't own itself"),
    ],
)
@pytest.mark.full(keep=6)
def test_a_bad_child_fails_before_any_write(run, bad, message, mark):
    async def reconcile(cluster):
        await cluster.sync([config("first"), mark(bad)])

    op = run(reconcile, owns=["configmaps", "namespaces", APPS])
    op.drain()
    assert message in str(error_of(op))
    assert op.writes() == []


def test_a_child_of_another_object_fails_before_any_write(event_injector, lister):
    op = event_injector(lister)
    want(op, "taken", app="b")
    want(op, "first", "taken")
    assert isinstance(error_of(op), opkit.AlreadyOwned)
    assert names(op) == ["taken"]


def test_a_child_must_match_the_selector(run):
    async def reconcile(cluster):
        await cluster.sync([config("first", labels={"app": "x"}), config("second")])

    op = run(reconcile, owns=opkit.watch("configmaps", label_selector="app=x"))
    op.drain()
    assert "labels of ConfigMap default/second don't match the selector in owns= (app=x)" in str(error_of(op))
    assert op.writes() == []


@pytest.mark.parametrize("concurrent", [False, True])
@pytest.mark.parametrize(
    ("second", "group", "message"),
    [("y", None, "already called"), ("y", "reconcile", "already called"), ("x", "other", "listed twice")],
)
def test_a_repeated_group_or_child_is_rejected(run, second, group, message, concurrent):
    async def reconcile(cluster):
        if concurrent:
            calls = cluster.sync([config("x")]), cluster.sync([config(second)], group=group)
            raise (await asyncio.gather(*calls, return_exceptions=True))[1]
        await cluster.sync([config("x")])
        await cluster.sync([config(second)], group=group)

    op = run(reconcile)
    op.drain()
    assert message in str(error_of(op))
    assert writes(op) == [("apply", "x")]


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda cluster: cluster.sync(config("x")), "takes a list of bodies"),
        (lambda cluster: cluster.sync([], group=""), "non-empty string"),
        (lambda cluster: cluster.apply(opkit.create_only(config("x"))), "only for cluster.sync()"),
    ],
)
def test_misuse_is_explained(run, call, message):
    op = run(lambda cluster: call(cluster), controller="main")
    op.drain()
    assert message in str(error_of(op))


def test_a_forgotten_await_is_reported(run):
    async def reconcile(cluster):
        cluster.sync([config("x")])

    op = run(reconcile)
    with pytest.raises(opkit.errors.ForgottenAwait, match=r"cluster\.sync\(\.\.\.\): called without"):
        op.drain()


@pytest.mark.parametrize("prefix", ["_private", "x" * 70, "größe/ü "])
def test_any_group_name_works(run, prefix):
    async def reconcile(spec, cluster):
        await cluster.sync([config("x")], group=f"{prefix}1")
        await cluster.sync([] if spec else [config("y")], group=f"{prefix}2")

    op = run(reconcile)
    op.settle()
    op.modify(("apps", "a"), {"spec": {"drop": True}})
    op.settle()
    assert names(op) == ["x"]


@pytest.mark.rule("13.15")
@pytest.mark.parametrize("group", [None, "same"])
def test_controllers_do_not_prune_each_others_children(registry, event_injector, group):
    for name in ("first", "second"):

        async def reconcile(cluster, child=name):
            await cluster.sync([config(child)], group=group)

        opkit.reconcile(*APPS, controller=name, owns=["configmaps"], registry=registry)(reconcile)
    op = event_injector(registry)
    want(op)
    op.settle()
    assert names(op) == ["first", "second"]


@pytest.mark.parametrize(
    ("children", "group", "left"),
    [(["job"], None, ["server"]), (["job"], "backup", ["job", "server"]), (["job"], "main", ["job"]), ([], None, [])],
)
@pytest.mark.full(keep=4)
def test_a_finalizer_prunes_the_reconciles_children_only_on_purpose(event_injector, lister, children, group, left):
    @opkit.finalizer(*APPS, registry=lister)
    async def cleanup(cluster):
        await cluster.sync(map(config, children), group=group)
        return opkit.success(requeue_after=60)

    op = event_injector(lister)
    want(op, "server")
    op.delete(("apps", "a"))
    op.drain()
    assert names(op) == left
    if left == ["server"]:
        assert "would delete ConfigMap default/server; pass another group=" in str(error_of(op))


def test_a_poll_cannot_sync(registry, event_injector, caplog):
    opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)(lambda: None)
    opkit.poll(of=APPS, interval=10, registry=registry)(lambda cluster: cluster.sync([]))
    event_injector(registry).advance(1)
    assert "cluster.sync() needs a handled object" in caplog.text


@pytest.fixture
def generator(registry):
    """Declare a controller that offers a new create-only Secret in every run, and stores the result in its status."""
    numbers = itertools.count()

    @opkit.reconcile(*APPS, owns=["secrets"], registry=registry)
    async def reconcile(spec, cluster, patch):
        secret = opkit.create_only(config("password", str(next(numbers)), "Secret"))
        (stored,) = await cluster.sync([None if spec.get("drop") else secret], group=spec.get("group"))
        patch.status["data"] = stored and stored["data"]
        await cluster.sync([], group="old")

    return registry


@pytest.mark.parametrize("trouble", ["none", "lagging", "unlisted", "lost response"])
def test_a_create_only_child_is_never_overwritten(event_injector, generator, trouble):
    op = event_injector(generator)
    op.drain()
    if trouble == "lagging":
        op.watch("secrets").hold()
    elif trouble == "lost response":
        op.fail("create", "secrets").reply_lost()
    want(op)
    if trouble == "unlisted":
        op.fail("list", "secrets").times(3, 403)
        op.restart()
    want(op, "changed")
    op.advance(60)
    assert writes(op, "secrets") == [("create", "password")]
    assert op.get("secrets", "password")["data"] == op.get("apps", "a").status["data"] == {"value": "MA=="}


def test_a_create_only_child_is_recreated_and_pruned(event_injector, generator):
    op = event_injector(generator)
    want(op)
    op.delete(("secrets", "password"))
    op.settle()
    assert names(op, "secrets") == ["password"]
    op.modify(("apps", "a"), {"spec": {"drop": True}})
    op.settle()
    assert names(op, "secrets") == []


@pytest.mark.parametrize("races", [False, True])
def test_a_provided_object_is_not_adopted(event_injector, generator, races):
    op = event_injector(generator)
    if races:
        op.fail("create", "secrets").delay(5)
        want(op)
    op.add("secrets", "password", data={"value": "eA=="})
    before = op.get("secrets", "password")
    want(op)
    op.advance(10)
    assert isinstance(op.calls()[-1].error, opkit.AlreadyOwned)
    op.modify(("apps", "a"), {"spec": {"drop": True}})
    op.settle()
    op.delete(("apps", "a"))
    op.settle()
    assert op.get("secrets", "password") == before


def test_a_create_only_child_of_another_object_is_not_returned(event_injector, generator):
    op = event_injector(generator)
    op.drain()
    op.watch("secrets").hold()
    want(op, app="b")
    want(op)
    assert isinstance(error_of(op), opkit.AlreadyOwned)


def test_a_create_only_child_follows_its_group_and_a_recreated_owner(event_injector, generator):
    op = event_injector(generator, collect_garbage=False)
    want(op)
    op.delete(("apps", "a"))
    op.add("apps", "a", spec={"group": "new"})
    op.settle()
    secret = op.get("secrets", "password")
    assert (secret["data"], secret.labels) == ({"value": "MA=="}, {LABEL: "new"})
    assert [one["uid"] for one in secret.metadata["ownerReferences"]] == [op.get("apps", "a").uid]


def test_a_cluster_scoped_object_has_children_in_several_namespaces(registry, event_injector):
    @opkit.reconcile("nodes", owns=["configmaps"], default_filters=False, registry=registry)
    async def reconcile(labels, cluster):
        await cluster.sync([config("x", namespace=namespace) for namespace in labels])

    op = event_injector(registry)
    node = op.add("nodes", "n", labels={"default": "", "kube-public": ""})
    op.settle()
    op.modify(node, {"metadata": {"labels": {"default": None}}})
    op.settle()
    assert op.exists("configmaps", "x", "kube-public") and not op.exists("configmaps", "x", "default")


@pytest.mark.rule("13.15")
@pytest.mark.parametrize("role", ["watch", "all"])
@pytest.mark.full(keep=2)
def test_workers_prune_each_others_children(lister, role):
    with Group(lister, role=role) as group:
        group.watch("configmaps").hold()
        group.start("first")
        want(group, "x", "y")
        want(group, "z", app="b")
        group.advance(20)
        group.processes["first"].stop()
        group.start("second")
        group.advance(5)
        group.fail("list", "configmaps").once()
        want(group, "y")
        group.advance(30)
        assert names(group) == ["y", "z"]


@pytest.mark.parametrize("seed", seeds(6))
@pytest.mark.usefixtures("either_cache")
@pytest.mark.full(keep=2)
def test_children_converge_through_faults_and_restarts(event_injector, lister, seed):
    op, rng = event_injector(lister), random.Random(seed)
    wanted = {}
    for _ in range(25):
        app = rng.choice("ab")
        stable = {one.name: one.uid for one in op.list("configmaps") if one.name.endswith("stable")}
        wanted[app] = [f"{app}-stable", *(f"{app}-{n}" for n in range(4) if rng.random() < 0.5)]
        failure = op.fail(rng.choice(["apply", "delete", "get", "list"]), "configmaps")
        watch = op.watch("configmaps")
        rng.choice([failure.once, failure.reply_lost, watch.hold, watch.release, watch.expire, op.restart])()
        want(op, *wanted[app], app=app)
        op.advance(rng.choice([0, 1, 30]))
        assert stable.items() <= {one.name: one.uid for one in op.list("configmaps")}.items()
    op.watch("configmaps").release()
    op.advance(3600)
    assert names(op) == sorted(itertools.chain(*wanted.values()))


@pytest.mark.parametrize("mark", [lambda body: body, opkit.create_only], ids=["applied", "create-only"])
def test_two_controllers_do_not_fight_over_a_child(registry, event_injector, mark):
    async def reconcile(cluster):
        await asyncio.sleep(0.1)
        await cluster.sync([mark(config("x"))])

    opkit.reconcile(*APPS, controller="first", owns=["configmaps"], registry=registry)(reconcile)
    opkit.reconcile(*APPS, controller="second", owns=["configmaps"], label_selector="!a", registry=registry)(reconcile)
    op = event_injector(registry)
    want(op)
    op.advance(30)
    assert len(op.calls()) < 15
    assert "ConfigMap default/x is also synced by the controller" in str(error_of(op))


def test_a_child_follows_its_object_to_another_controller(registry, event_injector):
    async def reconcile(cluster):
        await cluster.sync([opkit.create_only(config("x")), config("y")])

    for tier in ("gold", "silver"):
        opkit.reconcile(*APPS, controller=tier, label_selector=tier, owns=["configmaps"], registry=registry)(reconcile)
    op = event_injector(registry)
    app = op.add("apps", "a", labels={"gold": ""})
    op.settle()
    op.modify(app, {"metadata": {"labels": {"gold": None, "silver": ""}}})
    op.settle()
    assert [one.labels for one in op.list("configmaps")] == [{LABEL: "silver"}] * 2


def test_controllers_of_two_versions_need_different_names(registry, event_injector):
    for version in ("v1", "v2"):

        async def reconcile(cluster, child=version):
            await cluster.sync([config(child)])

        opkit.reconcile("example.com", version, "apps", owns=["configmaps"], registry=registry)(reconcile)
    op = event_injector(registry)
    op.add(APPS, "a")
    op.drain()
    assert "rename one with controller=" in str(error_of(op))
    assert op.writes() == []


@pytest.mark.rule("7.15")
@pytest.mark.parametrize("finalizers", [[], ["example.com/wait"]])
def test_an_orphaned_child_is_not_adopted_again(event_injector, lister, finalizers):
    op = event_injector(lister)
    app = op.add("apps", "a", spec={"children": ["x"]}, metadata={"finalizers": finalizers})
    op.settle()
    uid = op.get("configmaps", "x").uid
    op.watch("apps").hold()
    op.delete(app, propagation="orphan")
    op.advance(5)
    child = op.get("configmaps", "x")
    assert (child.uid, child.metadata.get("ownerReferences")) == (uid, None)


@pytest.mark.rule("13.15")
def test_a_new_default_of_the_crd_does_not_block_pruning(registry, event_injector):
    opkit.references("secrets", of=APPS, registry=registry)(lambda: "s")

    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(cluster, secondary):
        await cluster.sync([config("x") if secondary("secrets", "s") else None])

    op = event_injector(registry)
    secret, app = op.add("secrets", "s"), op.add("apps", "a", spec={})
    op.settle()
    crd = ("customresourcedefinitions", "apps.example.com")
    (version,) = op.get(crd).spec["versions"]
    spec = {"type": "object", "properties": {"tier": {"type": "string", "default": "small"}}}
    version["schema"]["openAPIV3Schema"]["properties"] = {"spec": spec}
    op.modify(crd, {"spec": {"versions": [version]}})
    op.advance(30)
    assert op.get(app).spec == {"tier": "small"}
    op.delete(secret)
    op.settle()
    assert names(op) == []


@pytest.mark.parametrize("timeout", [None, 600])
def test_a_finished_run_is_freed_without_garbage_collection(run, timeout):
    """`opkit run` collects rarely, so a reference cycle would keep the bodies of thousands of runs."""
    clusters = []

    async def reconcile(cluster, secondary, conditions):
        clusters.append(weakref.ref(cluster))
        await cluster.sync([config("x")])
        conditions.set("Ready", bool(secondary("configmaps", "x")), "Done")

    op = run(reconcile, error_condition="Ready", timeout=timeout)
    gc.disable()
    try:
        op.settle()
        assert [one() for one in clusters] == [None]
    finally:
        gc.enable()


@pytest.mark.parametrize("prunes_old_group", [False, True])
def test_a_renamed_controller_keeps_its_children(event_injector, tmp_path, prunes_old_group):
    source = """
import opkit

@opkit.reconcile("example.com", "v1", "apps", controller="{}", owns=["configmaps"])
async def reconcile(spec, cluster):
    bodies = [dict(apiVersion="v1", kind="ConfigMap", metadata=dict(name=name)) for name in spec["children"]]
    await cluster.sync([opkit.create_only(bodies[0]), *bodies[1:]])
"""
    handlers = tmp_path / "renamed.py"
    handlers.write_text(source.format("old"))
    op = event_injector(handlers)
    want(op, "once", "kept", "dropped")
    handlers.write_text(source.format("renamed") + '    await cluster.sync([], group="old")\n' * prunes_old_group)
    op.modify(("apps", "a"), {"spec": {"children": ["once", "kept"]}})
    op.restart(kill=True)
    op.settle()
    left = {} if prunes_old_group else {"dropped": "old"}
    assert {one.name: one.labels[LABEL] for one in op.list("configmaps")} == {
        "once": "renamed",
        "kept": "renamed",
        **left,
    }


@pytest.fixture
def sync_of(event_injector, registry):
    """Return a function that syncs these children for an App, and returns the injector and the results."""

    def start(*children, owns=("configmaps",), primary=APPS, adopt=None):
        results = []

        @opkit.reconcile(*primary, owns=list(owns), registry=registry)
        async def reconcile(spec, cluster):
            results.append(await cluster.sync([] if spec.get("empty") else children, adopt=adopt))

        op = event_injector(registry)
        op.add(primary[-1], "a", spec={})
        op.drain()
        return op, results

    return start


def test_the_items_of_lists_are_synced_and_pruned(sync_of):
    typed = {"apiVersion": "v1", "kind": "ConfigMapList", "items": [{"metadata": {"name": "b"}}, config("c")]}
    nested = {"apiVersion": "v1", "kind": "List", "items": [config("a"), None, typed]}
    model = client.V1ConfigMapList(items=[client.V1ConfigMap(metadata=client.V1ObjectMeta(name="d"))])
    empty = {"apiVersion": "v1", "kind": "List", "metadata": {}, "items": None}
    op, ((first, second, third, last),) = sync_of(nested, opkit.create_only(model), empty, config("e"))
    assert writes(op) == [("apply", "a"), ("apply", "b"), ("apply", "c"), ("create", "d"), ("apply", "e")]
    assert (first["items"][0].name, first["items"][1], first["items"][2]["items"][0].name) == ("a", None, "b")
    assert (second["items"][0].name, third["items"], last.name) == ("d", [], "e")
    op.modify(("apps", "a"), {"spec": {"empty": True}})
    op.drain()
    assert names(op) == []


def test_a_named_object_is_no_list(sync_of):
    allowed = {"apiVersion": "example.com/v1", "kind": "AllowList", "metadata": {"name": "a"}, "items": ["x"]}
    op, _ = sync_of(allowed, owns=[("example.com", "v1", "allowlists")])
    assert op.get("allowlists", "a")["items"] == ["x"]


def test_apply_says_to_pass_the_items_of_a_list(event_injector, registry):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(cluster):
        await cluster.apply({"apiVersion": "v1", "kind": "ConfigMapList", "items": [config("a")]})

    op = event_injector(registry)
    op.add("apps", "a", spec={})
    op.drain()
    assert "not a ConfigMapList; pass each of its items" in str(error_of(op))


def test_a_crd_may_be_followed_by_its_objects(sync_of):
    part = {"apiVersion": "example.com/v1", "kind": "Part", "metadata": {"name": "p", "namespace": "a"}}
    owns = ["customresourcedefinitions", ("example.com", "v1", "parts")]
    crd = permissive_crd("parts", "Part", "example.com")  # the injector has already guessed one
    op, _ = sync_of(crd, part, owns=owns, primary=("v1", "namespaces"), adopt=True)
    assert [call.error for call in op.calls() if call.name == "a" and call.error] == []
    assert op.get("parts", "p", "a").metadata["ownerReferences"][0]["name"] == "a"


@pytest.mark.rule("7.30")
def test_a_crd_is_created_once_the_test_has_deleted_the_guessed_one(event_injector, registry):
    part = {"apiVersion": "example.com/v1", "kind": "Part", "metadata": {"name": "p", "namespace": "default"}}

    @opkit.reconcile("nodes", owns=["customresourcedefinitions", "parts.v1.example.com"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync([permissive_crd("parts", "Part", "example.com"), part])

    op = event_injector(registry)
    op.delete(("customresourcedefinitions", "parts.example.com"))
    op.add("nodes", "a")
    op.settle()
    assert op.exists("parts", "p")
    assert not any(call.error for call in op.calls())
