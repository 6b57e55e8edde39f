"""Test that a forbidden namespace neither stops the others, nor counts as empty before a deletion."""

import pytest

import opkit
import opkit.shared_queue
from opkit._endpoints import health
from opkit._runtime.manager import takeover

pytestmark = pytest.mark.rule("13.6")

APPS = "apps.v1.example.com"


@pytest.fixture
def forbidden():
    """Return the namespaces in which lists fail."""
    return {"retired"}


@pytest.fixture
def start(event_injector, registry, forbidden, mocker):
    """Return a factory for an operator that watches two namespaces."""

    def make(*, is_shared=False, handlers=registry):
        def list_unless_forbidden(endpoint, selection, *arguments, **options):
            if selection.namespace in forbidden:
                raise opkit.Forbidden(f'User "op" cannot list resource "any" in the namespace "{selection.namespace}"')
            return list_objects(endpoint, selection, *arguments, **options)

        settings = opkit.Settings()
        if is_shared:
            settings.queue.strategy = opkit.shared_queue.memory()
        op = event_injector(handlers, settings, namespaces=["default", "retired"])
        op.add("namespaces", "retired")
        list_objects = op.store.list
        mocker.patch.object(op.store, "list", list_unless_forbidden)
        return op

    return make


def declare(registry, mapper):
    """Declare handlers that count an app's Secrets, and keep the ConfigMaps in its spec."""
    opkit.secondary("secrets", of=APPS, registry=registry)(mapper)

    @opkit.reconcile(APPS, owns=["configmaps"], registry=registry)
    def reconcile(spec, secondary, cluster, patch):
        patch.status["secrets"] = len(secondary("secrets"))
        kept = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}} for name in spec["keep"]]
        cluster.sync(kept, adopt=True)
        if "delete" in spec:
            cluster.delete("configmaps", spec["delete"])

    @opkit.finalizer(APPS, registry=registry)
    def clean_up(secondary):
        secondary("secrets")


def is_ready(op):
    return health.readiness(op._current.operator).is_ready


@pytest.mark.parametrize("is_shared", [False, True])
def test_other_namespaces_work_and_the_forbidden_one_recovers(start, registry, forbidden, caplog, is_shared):
    declare(registry, lambda: "a")
    op = start(is_shared=is_shared)
    op.add("secrets", "key")
    app = op.add("apps", "a", spec={"keep": ["c"]})
    waiting = op.add("apps", "a", "retired", spec={"keep": []})
    op.advance(5)
    assert op.get(app).status == {"secrets": 1}
    assert is_ready(op)
    op.modify(app, {"spec": {"keep": []}})
    op.advance(5)
    assert not op.exists("configmaps", "c")
    op.delete(app)
    op.advance(5)
    assert not op.exists(app)
    assert caplog.text.count("kubectl create clusterrolebinding") == 1
    forbidden.clear()
    op.advance(60)
    assert op.get(waiting).status == {"secrets": 0}


@pytest.mark.parametrize("is_shared", [False, True])
@pytest.mark.parametrize("change", [{"keep": []}, {"delete": "c"}, None], ids=["prune", "delete", "finalize"])
@pytest.mark.full(keep=4)
def test_deletions_wait_if_the_mapper_may_cross_namespaces(start, registry, forbidden, change, is_shared):
    declare(registry, lambda: ("default", "a"))
    op = start(is_shared=is_shared)
    op.add("secrets", "key")
    op.add("configmaps", "c")
    app = op.add("apps", "a", spec={"keep": [] if change and "delete" in change else ["c"]})
    op.advance(5)
    assert op.get(app).status == {"secrets": 1}
    if change is None:
        op.delete(app)
    else:
        op.modify(app, {"spec": change})
    op.advance(20)
    assert op.exists("configmaps", "c")
    forbidden.clear()
    op.advance(60)
    assert not op.exists("configmaps", "c")


def test_only_objects_with_secondaries_there_wait_when_it_becomes_forbidden(start, registry, forbidden):
    declare(registry, lambda name: ("default", name))
    forbidden.clear()
    op = start()
    op.add("secrets", "a", "retired")
    op.drain()
    forbidden.add("retired")
    op.watch("secrets").expire()
    op.advance(5)
    for name in "ab":
        op.add("apps", name, spec={"keep": []})
    op.advance(5)
    assert [app.status for app in op.list("apps")] == [{}, {"secrets": 0}]


@pytest.mark.parametrize(("namespaces", "outcome"), [({"retired"}, "success"), ({"retired", "default"}, "failure")])
def test_a_cluster_scoped_owner_and_readiness_need_one_namespace(start, registry, forbidden, namespaces, outcome):
    @opkit.reconcile("nodes", owns=["secrets"], registry=registry)
    async def reconcile(secondary):
        secondary("secrets")

    forbidden.update(namespaces)
    op = start()
    op.add("nodes", "worker")
    op.advance(5)
    assert op.calls()[-1].outcome == outcome
    assert is_ready(op) == (outcome == "success")


def test_only_a_reference_into_it_waits(start, registry):
    opkit.references("secrets", of=APPS, registry=registry)(lambda name: (name, "key"))

    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(secondary):
        secondary("secrets")

    op = start()
    op.add("apps", "default")
    op.add("apps", "retired")
    op.advance(5)
    assert {(call.name, call.outcome) for call in op.calls()} == {("default", "success"), ("retired", "failure")}


def test_kopf_handlers_continue(start, forbidden, tmp_path, caplog):
    handlers = tmp_path / "handlers.py"
    handlers.write_text(f"import kopf\n@kopf.on.create({APPS!r})\nasync def created(**_): return True\n")
    op = start(handlers=handlers)
    apps = [op.add("apps", "a", namespace) for namespace in ("default", "retired")]
    op.advance(5)
    assert is_ready(op)
    op.advance(120)
    assert [op.get(app).status.get("created") for app in apps] == [True, None]
    forbidden.clear()
    op.advance(60)
    assert op.get(apps[1]).status["created"]
    assert "kopf has stopped" not in caplog.text


def test_a_new_leader_works_although_its_open_watch_has_outlived_the_role(start, registry, forbidden):
    declare(registry, lambda: "a")
    forbidden.clear()
    op = start()
    op.add("secrets", "key")
    op.drain()
    forbidden.add("retired")
    op._loop.call_soon(takeover.resume, op._current.operator._internals.resource(APPS))
    app = op.add("apps", "a", spec={"keep": []})
    op.advance(5)
    assert op.get(app).status == {"secrets": 1}
