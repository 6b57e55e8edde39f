"""Test that a failed read does not allow a step that can't be undone."""

import pytest

import opkit
import opkit.shared_queue
from tests.support.internals import ProcessConnection

APPS = "apps.v1.example.com"
PARTS = "parts.v1.example.com"
PARTS_CRD = ("customresourcedefinitions", "parts.example.com")


def part(namespace="default", **spec):
    meta = {"name": "p", "namespace": namespace}
    return {"apiVersion": "example.com/v1", "kind": "Part", "metadata": meta, "spec": spec}


@pytest.fixture
def start(event_injector, registry):
    """Return a factory for an operator that watches two namespaces."""

    def make(*, is_shared=False):
        settings = opkit.Settings()
        if is_shared:
            settings.queue.strategy = opkit.shared_queue.memory()
        op = event_injector(registry, settings, namespaces=["default", "other"])
        op.add("namespaces", "other")
        return op

    return make


@pytest.fixture
def forbid(mocker):
    """Return a function that denies the lists of Parts in some namespaces, until `mocker.stopall()`."""

    def patch(op, *namespaces):
        def list_unless_forbidden(endpoint, selection, *arguments, **options):
            if endpoint.kind.plural == "parts" and selection.namespace in namespaces:
                raise opkit.Forbidden("the Role is gone")
            return list_objects(endpoint, selection, *arguments, **options)

        list_objects = op.store.list
        mocker.patch.object(op.store, "list", list_unless_forbidden)

    return patch


def declare_owner(registry, children):
    @opkit.reconcile(APPS, owns=[PARTS], cross_namespace=True, registry=registry)
    async def reconcile(cluster):
        await cluster.sync(children)


def declare_referrer(registry):
    """Declare Parts that protect the App `a`, which has a cleanup."""
    opkit.references(APPS, of=PARTS, protect=True, registry=registry)(lambda: [("default", "a")])
    opkit.reconcile(APPS, registry=registry)(lambda: None)

    @opkit.reconcile(PARTS, registry=registry)
    async def use():
        pass

    @opkit.finalizer(APPS, name="example.com/cleanup", registry=registry)
    async def cleanup():
        pass


@pytest.mark.rule("13.29")
@pytest.mark.parametrize("is_shared", [False, True], ids=["restarted", "shared queue"])
@pytest.mark.parametrize(("namespaces", "seconds"), [(["other"], 8), (["default", "other"], 120)], ids=["one", "all"])
def test_a_temporary_403_leaves_no_child_behind(start, registry, forbid, mocker, is_shared, namespaces, seconds):
    declare_owner(registry, [part("other")])
    op = start(is_shared=is_shared)
    app = op.add("apps", "a")
    op.advance(5)
    forbid(op, *namespaces)
    op.delete(app)
    if not is_shared:
        op.restart(kill=True)
    op.advance(seconds)
    assert "the Role is gone" in str(op.calls()[-1].error)
    mocker.stopall()
    op.advance(200)
    assert (op.list("apps"), op.list("parts")) == ([], [])


@pytest.mark.rule("13.26", "13.29")
@pytest.mark.parametrize("declare", [declare_referrer, lambda registry: declare_owner(registry, [part("other")])])
def test_a_deletion_ends_if_a_namespace_is_gone_for_good(start, registry, forbid, declare):
    declare(registry)
    op = start()
    app = op.add("apps", "a")
    op.settle()
    op.delete(("namespaces", "other"))
    op.advance(1)
    forbid(op, "other")
    op.delete(app)
    op.advance(30)
    assert not op.exists(app)


@pytest.mark.rule("13.29")
@pytest.mark.parametrize("cause", ["a starting server", "a deleted CRD"])
def test_a_kind_that_discovery_omits_leaves_no_child_behind(start, registry, mocker, cause):
    async def resolve_unless_parts(self, selector):
        if selector.name == "parts":
            raise opkit.NotFound("the server does not serve parts")
        return await resolve(self, selector)

    declare_owner(registry, [part("other")])
    op = start()
    app = op.add("apps", "a")
    op.settle()
    resolve = ProcessConnection.resolve
    if cause == "a deleted CRD":
        op.delete(PARTS_CRD)
    else:
        mocker.patch.object(ProcessConnection, "resolve", resolve_unless_parts)
    op.delete(app)
    op.advance(30)
    assert not op.exists(app)
    assert cause == "a deleted CRD" or not op.list("parts")


@pytest.mark.rule("13.26")
def test_no_brief_403_starts_the_cleanup_of_an_object_in_use(start, registry, forbid, mocker):
    declare_referrer(registry)
    op = start()
    app = op.add("apps", "a")
    op.settle()
    op.watch("parts").hold()
    op.add(part("other"))
    op.delete(app)
    for _ in range(3):
        forbid(op, "other")
        op.trigger(app)
        op.advance(8)
        mocker.stopall()
        op.advance(30)
    assert not op.calls("cleanup")


@pytest.mark.rule("13.24")
def test_a_404_for_the_path_does_not_leave_a_reference_unprotected(start, registry):
    declare_referrer(registry)
    op = start()
    op.settle()
    op.watch("apps").hold()
    app = op.add("apps", "a")
    op.fail("get", "apps").once(status=404)
    op.add(part())
    op.advance(5)
    assert op.calls("use")
    assert op.get(app).metadata.get("finalizers") == ["opkit.in-use.parts.example.com/default"]


@pytest.mark.rule("7.15")
def test_a_404_for_the_path_does_not_give_a_child_to_another_owner(start, registry):
    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(body, cluster):
        await cluster.apply(child, owner=body, force=True)

    child = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}}
    op = start()
    op.add("apps", "first")
    op.settle()
    child["metadata"]["resourceVersion"] = op.get("configmaps", "c").metadata["resourceVersion"]
    op.fail("get", "configmaps").once(status=404)
    op.add("apps", "second")
    op.advance(5)
    assert [owner["name"] for owner in op.get("configmaps", "c").metadata["ownerReferences"]] == ["first"]


@pytest.mark.rule("7.32")
@pytest.mark.parametrize("status", [403, 404])
@pytest.mark.parametrize(("seconds", "left"), [(5, {}), (60, {"probe": {"period": 10}})], ids=["brief", "lasting"])
def test_a_restored_child_briefly_waits_for_its_schema(start, registry, mocker, status, seconds, left):
    children = [part(size=1, probe={"port": 80})]
    declare_owner(registry, children)
    op = start()
    number = {"type": "integer"}
    probe = {"type": "object", "properties": {"port": number, "period": {**number, "default": 10}}}
    spec = {"type": "object", "properties": {"size": number, "probe": probe}}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}
    op.modify(PARTS_CRD, {"spec": {"versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]}})
    app = op.add("apps", "a")
    op.settle()
    saved = op.get("parts", "p")
    op.delete(("parts", "p"))
    op.add("parts", "p", labels=dict(saved.labels), annotations=dict(saved.annotations), spec=dict(saved.spec))
    mocker.patch.object(ProcessConnection, "schema", side_effect=opkit.ApiError.of(status))
    op.advance(seconds)
    mocker.stopall()
    op.settle()
    children[:] = [part(size=1)]
    op.trigger(app)
    op.settle()
    assert op.get("parts", "p").spec == {"size": 1, **left}
