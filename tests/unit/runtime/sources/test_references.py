"""Test `@opkit.references`."""

import random

import pydantic
import pytest

import opkit
from tests.support.sizes import seeds
from tests.unit.leaderelection.operators.test_ring import sharded
from tests.unit.sharedqueue.group import Group

APPS = ("example.com", "v1", "apps")


@pytest.fixture(params=[False, True], ids=["whole", "metadata only"])
def reader(request, registry):
    """Declare a controller that follows `spec.refs`, and stores the `n` labels of those Secrets in its status."""

    @opkit.references(opkit.watch("secrets", metadata_only=request.param), of=APPS, registry=registry)
    def secrets(spec):
        return [tuple(one) if isinstance(one, list) else one for one in spec["refs"]]

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(secondary, patch):
        patch.status["seen"] = [f"{one.namespace}/{one.name}={one.labels['n']}" for one in secondary("secrets")]

    return registry


def seen(op, app="a"):
    return op.get("apps", app).status["seen"]


def triggered_by(op, action):
    """Return the names of the objects that an action reconciles."""
    op.settle()
    before = len(op.calls())
    action()
    op.settle()
    return sorted(call.name for call in op.calls()[before:])


def relabel(op, name, n, namespace="default"):
    op.modify(("secrets", name, namespace), {"metadata": {"labels": {"n": str(n)}}})


def test_exactly_the_referrers_are_reconciled(event_injector, reader):
    op = event_injector(reader)
    for app, refs in {"a": ["x"], "b": ["x", "x", "y"], "c": ["y"], "d": [None, ""]}.items():
        op.add("apps", app, spec={"refs": refs})
    assert triggered_by(op, lambda: op.add("secrets", "x", labels={"n": "1"})) == ["a", "b"]
    assert (seen(op), seen(op, "c")) == (["default/x=1"], [])
    assert triggered_by(op, lambda: op.modify(("secrets", "x"), {"stringData": {"k": "v"}})) == ["a", "b"]
    assert triggered_by(op, lambda: op.add("secrets", "unrelated")) == []
    assert triggered_by(op, lambda: op.add("secrets", "x", namespace="kube-public")) == []
    assert triggered_by(op, lambda: op.delete(("secrets", "x", "default"))) == ["a", "b"]
    assert seen(op) == []


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("restarts", [False, True])
def test_the_index_follows_the_primary(event_injector, reader, restarts):
    op = event_injector(reader)
    for name in "xy":
        op.add("secrets", name, labels={"n": "1"})
    op.settle()
    app = op.add("apps", "a", spec={"refs": ["x"]})
    op.settle()
    assert seen(op) == ["default/x=1"]
    op.modify(app, {"spec": {"refs": ["y"]}})
    if restarts:
        op.restart()
    assert triggered_by(op, lambda: relabel(op, "x", 2)) == []
    assert triggered_by(op, lambda: relabel(op, "y", 2)) == ["a"]
    op.delete(app)
    op.add("apps", "a", spec={"refs": []})
    assert triggered_by(op, lambda: relabel(op, "y", 3)) == []


def test_a_deletion_while_the_watch_is_down_is_noticed(event_injector, reader):
    op = event_injector(reader)
    secret = op.add("secrets", "x", labels={"n": "1"})
    op.add("apps", "a", spec={"refs": ["x"]})
    op.settle()
    assert triggered_by(op, op.watch("secrets").expire) == []
    op.watch("secrets").silence()
    op.delete(secret)
    op.watch("secrets").expire()
    op.advance(30)
    assert seen(op) == []


def test_a_pair_names_another_namespace(event_injector, reader):
    op = event_injector(reader)
    op.add("apps", "a", spec={"refs": [["kube-public", "x"], [None, "y"], ["../bad", "x"]]})
    op.add("secrets", "y", labels={"n": "1"})
    assert triggered_by(op, lambda: op.add("secrets", "x", namespace="kube-public", labels={"n": "1"})) == ["a"]
    assert seen(op) == ["default/y=1", "kube-public/x=1"]


@pytest.mark.rule("13.11")
@pytest.mark.parametrize("target", [("platform", "x"), opkit.select({"a": "b"}, namespace="platform")], ids=type)
@pytest.mark.parametrize("arguments", [{}, {"name": "x"}, {"name": "x", "namespace": "platform"}], ids=str)
def test_a_reference_to_an_unwatched_namespace_cannot_be_read(event_injector, registry, target, arguments):
    opkit.references("secrets", of=APPS, registry=registry)(lambda: target)
    opkit.reconcile(*APPS, registry=registry)(lambda secondary: secondary("secrets", **arguments))
    op = event_injector(registry, namespaces=["default", "team-*"])
    op.add("apps", "a", spec={})
    op.drain()
    (call,) = op.calls()
    assert isinstance(call.error, opkit.NotSynced)
    assert "in namespace platform can't be read" in str(call.error)


@pytest.mark.rule("13.11")
def test_other_reads_work_beside_a_reference_to_an_unwatched_namespace(event_injector, registry):
    opkit.references("secrets", of=APPS, registry=registry)(lambda: ["x", "y", ("platform", "x"), ("platform", "z")])

    @opkit.reconcile(*APPS, registry=registry)
    def reconcile(secondary, patch):
        found = [secondary("secrets", "x"), secondary("secrets", "y"), *secondary("secrets", namespace="default")]
        patch.status["seen"] = [one.name if one else "" for one in found]

    op = event_injector(registry, namespaces=["default"])
    op.add("secrets", "x")
    op.add("apps", "a", spec={})
    op.settle()
    assert seen(op) == ["x", "", "x"]


@pytest.mark.rule("13.11")
@pytest.mark.parametrize("name", ["x", "missing"])
def test_a_chain_through_an_unwatched_namespace_shows_only_what_it_finds(event_injector, registry, name):
    opkit.references("configmaps", of=APPS, registry=registry)(lambda: ["local", ("platform", "defaults")])
    opkit.references("secrets", of="configmaps", registry=registry)(lambda: "x")

    @opkit.reconcile(*APPS, registry=registry)
    def reconcile(secondary):
        secondary("secrets", name)

    op = event_injector(registry, namespaces=["default"])
    op.add("configmaps", "local")
    op.add("secrets", "x")
    op.add("apps", "a", spec={})
    op.drain()
    assert isinstance(op.calls()[-1].error, opkit.NotSynced) == (name == "missing")


@pytest.mark.rule("13.11")
@pytest.mark.parametrize("pattern", ["team-*", "team-b"])
def test_a_missing_namespace_that_would_be_watched_is_empty(event_injector, reader, pattern):
    op = event_injector(reader, namespaces=["default", pattern])
    op.add("apps", "a", spec={"refs": [["team-b", "x"]]})
    op.settle()
    assert seen(op) == []


def test_a_cluster_scoped_object_can_be_referenced(event_injector, registry):
    opkit.references("nodes", of=APPS, registry=registry)(lambda body: body.spec["node"])
    found = []
    opkit.reconcile(*APPS, registry=registry)(lambda secondary: found.append(bool(secondary("nodes", "n"))))
    op = event_injector(registry)
    op.add("apps", "a", spec={"node": "n"})
    assert triggered_by(op, lambda: op.add("nodes", "n")) == ["a"]
    assert found == [False, True]


@pytest.mark.rule("13.11")
def test_a_failing_function_affects_only_its_object(event_injector, reader, caplog):
    op = event_injector(reader)
    op.add("secrets", "x", labels={"n": "1"})
    op.add("apps", "bad", spec={})
    app = op.add("apps", "a", spec={"refs": ["x"]})
    op.settle()
    assert triggered_by(op, lambda: relabel(op, "x", 2)) == ["a"]
    op.modify(app, {"spec": {"refs": [7]}})
    assert triggered_by(op, lambda: relabel(op, "x", 3)) == ["a"]
    op.restart()
    op.settle()
    assert seen(op) == ["default/x=2"], "an unknown reference must not look like a missing object"
    assert "the references function secrets failed: KeyError" in str(op.calls("reconcile", ("apps", "bad"))[-1].error)
    assert "The references function secrets failed on default/bad" in caplog.text


@pytest.mark.rule("13.11")
def test_an_unlisted_resource_is_not_reported_as_missing(event_injector, reader):
    op = event_injector(reader)
    op.add("secrets", "x", labels={"n": "1"})
    op.add("apps", "a", spec={"refs": ["x"]})
    op.settle()
    op.fail("list", "secrets").times(3, 403)
    op.restart()
    op.advance(60)
    assert {type(call.error) for call in op.calls() if call.error} == {opkit.NotSynced}
    assert len(op.writes()) == 1 and op.calls()[-1].outcome == "success"


def test_an_own_write_is_visible_and_triggers_only_other_referrers(event_injector, registry):
    opkit.references("configmaps", of=APPS, registry=registry)(lambda: "x")

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(spec, cluster, secondary):
        if spec:
            await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "x"}, "data": spec})
            assert secondary("configmaps", "x")["data"] == spec

    op = event_injector(registry)
    op.add("apps", "reader")
    assert triggered_by(op, lambda: op.add("apps", "writer", spec={"k": "v"})) == ["reader", "writer"]
    assert {call.outcome for call in op.calls()} == {"success"}


def test_a_reference_in_the_status_counts_before_its_event(event_injector, registry):
    opkit.references("secrets", of=APPS, registry=registry)(lambda status: status.get("active"))

    @opkit.reconcile(*APPS, registry=registry)
    def reconcile(patch):
        patch.status["active"] = "x"

    op = event_injector(registry)
    op.add("apps", "a")
    with op.pause("reconcile"):
        op.drain()
        op.watch("apps").hold()
    assert triggered_by(op, lambda: op.add("secrets", "x")) == ["a"]


def test_objects_can_refer_to_their_own_kind(event_injector, registry):
    opkit.references(opkit.watch(*APPS, metadata_only=True), of=APPS, registry=registry)(lambda spec: spec.get("peer"))
    opkit.reconcile(*APPS, registry=registry)(lambda: None)
    op = event_injector(registry)
    op.add("apps", "a", spec={"peer": "b"})
    assert triggered_by(op, lambda: op.add("apps", "b")) == ["a", "b"]


def test_typed_resources(event_injector, registry, caplog):
    class Spec(pydantic.BaseModel):
        peer: str = "none"

        @pydantic.field_validator("peer")
        @classmethod
        def check(cls, value):
            assert value != "invalid"
            return value

    @opkit.resource("example.com", "v1", "targets", registry=opkit.Registry())
    class Target(opkit.Object):
        spec: Spec

    @opkit.resource(*APPS, registry=registry)
    class App(opkit.Object):
        spec: Spec

    @opkit.references(opkit.watch(Target), of=App, registry=registry)
    def target(app: App):
        return app.spec.peer

    found = []

    @opkit.reconcile(App, registry=registry)
    def reconcile(spec: Spec, secondary):
        found.append(secondary(Target, spec.peer))

    op = event_injector(registry)
    op.add("apps", "bad", spec={"peer": "invalid"})
    op.add("apps", "a", spec={"peer": "t"})
    op.drain()
    op.add("targets", "t", spec={})
    op.drain()
    assert found[0] is None and isinstance(found[1], Target) and found[1].spec.peer == "none"
    assert "references function" not in caplog.text


@pytest.mark.rule("13.5")
def test_secondary_finds_one_object_by_name(event_injector, registry):
    refs = [(namespace, name) for namespace in ("kube-public", "kube-system") for name in "xy"] + ["x"]
    opkit.references("secrets", of=APPS, registry=registry)(lambda: refs)
    found = []

    @opkit.reconcile(*APPS, registry=registry)
    def reconcile(secondary):
        found.extend(secondary(("v1", "secrets"), *one) for one in [["x"], ["y", "kube-system"], ["z"], [None]])
        secondary("secrets", "y")

    op = event_injector(registry)
    for namespace, name in [*refs[:-1], ("default", "x"), ("default", "z")]:
        op.add("secrets", name, namespace=namespace)
    op.add("apps", "a")
    op.drain()
    assert [one and one.namespace for one in found[:4]] == ["default", "kube-system", None, None]
    assert "found kube-public/y and kube-system/y; pass namespace=" in str(op.calls()[0].error)


@pytest.mark.full(keep=2)
@pytest.mark.rule("13.9")
@pytest.mark.parametrize("role", ["watch", "all"])
def test_shared_queue(reader, role):
    with Group(reader, role=role) as group:
        group.start("worker")
        group.add("apps", "a", spec={"refs": ["x", "a,b=c/..", ["../bad", "x"]]})
        group.add("apps", "b", spec={"refs": []})
        group.add("secrets", "unrelated", labels={"n": "0"})
        group.advance(10)
        group.add("secrets", "x", labels={"n": "1"})
        group.advance(10)
        assert seen(group) == ["default/x=1"]
        group.delete(("secrets", "x"))
        group.advance(10)
        assert seen(group) == []
        assert [call.name for call in group.calls()].count("b") == 1


@pytest.mark.parametrize("warm", [False, True])
@pytest.mark.full(keep=1)
def test_shards_keep_references_and_children_through_a_handover(replicas, registry, warm):
    opkit.references("secrets", of=APPS, registry=registry)(lambda: "x")

    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(name, cluster, secondary):
        child = f"{name}-{secondary('secrets', 'x').labels['n']}"
        await cluster.sync([{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": child}}])

    group = replicas(registry, n=2, settings=sharded(cache_all_shards=warm))
    group.add("secrets", "x", labels={"n": "0"})
    apps = [group.add("apps", f"a{number}").name for number in range(8)]
    for n, change in enumerate([lambda: None, group.join, group[0].kill], 1):
        change()
        group.advance(60)
        relabel(group, "x", n)
        group.advance(10)
        assert sorted(one.name for one in group.list("configmaps")) == [f"{app}-{n}" for app in apps]


@pytest.mark.parametrize("seed", seeds(5))
@pytest.mark.usefixtures("either_cache")
@pytest.mark.full(keep=2)
def test_every_referrer_ends_with_the_current_state(event_injector, reader, seed):
    op, rng = event_injector(reader), random.Random(seed)
    for step in range(60):
        app, secret, watch = rng.choice("abc"), rng.choice("xyz"), op.watch(rng.choice(["apps", "secrets"]))
        rng.choice([watch.hold, watch.release, watch.expire, op.drain, op.drain, op.restart])()
        if rng.random() < 0.4:
            spec = {"refs": rng.sample("xyz", rng.randrange(3))}
            op.modify(("apps", app), {"spec": spec}) if op.exists("apps", app) else op.add("apps", app, spec=spec)
        elif not op.exists("secrets", secret):
            op.add("secrets", secret, labels={"n": str(step)})
        else:
            relabel(op, secret, step) if rng.random() < 0.6 else op.delete(("secrets", secret))
    op.watch().release()
    op.advance(300)
    for app in op.list("apps"):
        wanted = [f"default/{one.name}={one.labels['n']}" for one in op.list("secrets") if one.name in app.spec["refs"]]
        assert app.status["seen"] == wanted


def test_an_empty_name_costs_a_worker_no_request(reader):
    with Group(reader) as group:
        group.start("worker")
        group.advance(5)
        group.fail("list", "secrets").times(100)
        group.add("apps", "a", spec={"refs": [""]})
        group.advance(10)
        assert seen(group) == []


@pytest.fixture
def needs_password(event_injector, registry):
    """Return an injector whose only object is in a long backoff, until its Secret has a password."""
    databases = ("example.com", "v1", "databases")
    opkit.references("secrets", of=databases, registry=registry)(lambda spec: "login")

    @opkit.reconcile(*databases, registry=registry)
    async def reconcile(secondary):
        if "password" not in secondary("secrets", "login").get("data", {}):
            raise RuntimeError("no password")

    op = event_injector(registry)
    op.add("secrets", "login")
    op.add("databases", "a", spec={})
    op.advance(600)
    return op


def test_the_fix_in_a_referenced_object_does_not_wait_for_the_backoff(needs_password):
    op = needs_password
    for key in ("pasword", "passwort", "password"):
        calls = len(op.calls())
        op.modify(("secrets", "login"), {"stringData": {key: "x"}})
        op.advance(5.1)
        assert len(op.calls()) == calls + 1
    assert op.metric("opkit_objects_failing") == 0


@pytest.mark.full
def test_a_referenced_object_that_keeps_changing_causes_no_hot_loop(needs_password):
    op = needs_password
    before = op.calls()
    for number in range(600):
        op.modify(("secrets", "login"), {"stringData": {"counter": str(number)}})
        op.advance(0.1)
    assert 10 <= len(op.calls()) - len(before) <= 13
    assert op.calls()[-1].attempt == before[-1].attempt + 1
