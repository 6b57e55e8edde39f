"""Test the `cluster` argument in async and sync handlers."""

import asyncio
import dataclasses
import weakref

import pydantic
import pytest

import opkit
from opkit import Body, Cluster, Resource
from opkit._leaderelection.leader_state import LeaderState
from opkit._runtime.children.call import HandlerCall
from opkit._runtime.handlers.cluster import Calls
from opkit._runtime.writer.writer import Writer
from opkit.errors import ForgottenAwait
from opkit.observer import Observer

CONFIG = {"apiVersion": "v1", "kind": "ConfigMap"}


@pytest.fixture(params=["async", "plain"])
def within(request, webapps):
    """Return a function that runs a generator of `cluster` calls in a reconcile of the webapp default/shop."""

    def run(act, prepare=lambda op: None):
        outcome = {}

        async def asynchronous(cluster, body):
            steps = act(cluster, body)
            try:
                wanted = next(steps)
                while True:
                    try:
                        answer = await wanted
                    except opkit.ApiError as error:
                        wanted = steps.throw(error)
                    else:
                        wanted = steps.send(answer)
            except StopIteration as end:
                outcome["value"] = end.value

        def plain(cluster, body):
            steps = act(Lazy(cluster), body)
            try:
                wanted = next(steps)
                while True:
                    try:
                        answer = wanted()
                    except opkit.ApiError as error:
                        wanted = steps.throw(error)
                    else:
                        wanted = steps.send(answer)
            except StopIteration as end:
                outcome["value"] = end.value

        op = webapps(asynchronous if request.param == "async" else plain)
        prepare(op)
        op.add("webapps", "shop", spec={"n": 1})
        op.settle()
        assert op.calls()[0].outcome == "success", op.timeline()
        return op, outcome["value"]

    return run


class Lazy:
    """Defer the blocking client's calls, so that one generator can drive both clients."""

    def __init__(self, access):
        self._access = access

    def __getattr__(self, name):
        return lambda *args, **options: lambda: getattr(self._access, name)(*args, **options)


def test_get_reads_from_the_server_in_the_reconciled_namespace(within):

    def act(cluster, body):
        return (yield cluster.get("webapps", "shop"))

    _, got = within(act)
    assert isinstance(got, Body) and got.spec == {"n": 1}


@pytest.mark.parametrize(
    "call, error",
    [
        (lambda cluster: cluster.get(("v1", "configmaps"), "nobody"), opkit.NotFound),
        (lambda cluster: cluster.get("nonsense", "nobody"), opkit.NotFound),
        (lambda cluster: cluster.create({**CONFIG, "metadata": {"name": "there"}}), opkit.AlreadyExists),
        (lambda cluster: cluster.delete(("v1", "configmaps"), "there", uid="another"), opkit.Conflict),
        (lambda cluster: cluster.delete("webapps", "shop", uid="another"), opkit.Conflict),
        (lambda cluster: cluster.create(CONFIG), opkit.Invalid),
        (lambda cluster: cluster.patch(("v1", "configmaps"), "nobody", None, {"data": {"a": "b"}}), opkit.NotFound),
    ],
    ids=[
        "not called for an object",
        "no resource",
        "exists",
        "another uid",
        "not the handled",
        "no name",
        "patch nobody",
    ],
)
@pytest.mark.full(keep=4)
def test_api_errors_have_specific_classes(within, call, error):

    def act(cluster, body):
        try:
            yield call(cluster)
        except opkit.ApiError as caught:
            return caught

    _, caught = within(act, lambda op: op.add("configmaps", "there"))
    assert type(caught) is error and caught.status and caught.reason and caught.message


def test_list_takes_a_namespace_and_selectors(within):

    def act(cluster, body):
        everywhere = yield cluster.list(("v1", "configmaps"), all_namespaces=True)
        here = yield cluster.list(("v1", "configmaps"), namespace="default")
        some = yield cluster.list(("v1", "configmaps"), label_selector="a=b", all_namespaces=True)
        one = yield cluster.list(("v1", "configmaps"), field_selector="metadata.name=x")
        return [sorted(item.name for item in found) for found in (everywhere, here, some, one)]

    def prepare(op):
        op.add("configmaps", "x", labels={"a": "b"})
        op.add("configmaps", "y")
        op.add("configmaps", "z", "elsewhere", labels={"a": "b"})

    assert within(act, prepare)[1] == [["x", "y", "z"], ["x", "y"], ["x", "z"], ["x"]]


def test_create_defaults_to_the_namespace_of_the_reconciled_object(within):

    def act(cluster, body):
        made = yield cluster.create({**CONFIG, "metadata": {"name": "made"}})
        space = yield cluster.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "space"}})
        return made.namespace, space.namespace

    op, namespaces = within(act)
    assert namespaces == ("default", None)
    assert ["namespace" in write.body["metadata"] for write in op.writes()] == [True, False]


def test_owner_adds_a_controller_reference(within):

    def act(cluster, body):
        made = yield cluster.create({**CONFIG, "metadata": {"name": "made"}}, owner=body)
        return made.metadata["ownerReferences"], body.uid

    (reference,), uid = within(act)[1]
    assert reference["uid"] == uid and reference["kind"] == "Webapp"
    assert reference["controller"] is reference["blockOwnerDeletion"] is True


def test_owner_replaces_only_its_own_existing_reference(within):

    def act(cluster, body):
        other = {"apiVersion": "v1", "kind": "ConfigMap", "name": "other", "uid": "1"}
        before = {"apiVersion": "example.com/v1", "kind": "Webapp", "name": "shop", "uid": body.uid}
        meta = {"name": "made", "ownerReferences": [before, other]}
        made = yield cluster.create({**CONFIG, "metadata": meta}, owner=body)
        return [(one["name"], one.get("controller")) for one in made.metadata["ownerReferences"]]

    assert within(act)[1] == [("other", None), ("shop", True)]


def test_cluster_scoped_owner_may_own_a_namespaced_object(within):

    def act(cluster, body):
        space = yield cluster.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "space"}})
        made = yield cluster.create({**CONFIG, "metadata": {"name": "made"}}, owner=space)
        return made.metadata["ownerReferences"][0]["name"]

    assert within(act)[1] == "space"


def test_apply_changes_only_its_own_fields(within):

    def act(cluster, body):
        yield cluster.apply({**CONFIG, "metadata": {"name": "made"}, "data": {"a": "1", "b": "1"}})
        yield cluster.patch(("v1", "configmaps"), "made", None, {"data": {"foreign": "1"}})
        return (yield cluster.apply({**CONFIG, "metadata": {"name": "made"}, "data": {"a": "2"}}))

    _, applied = within(act)
    assert applied["data"] == {"a": "2", "foreign": "1"}


def test_replace_with_a_stale_version_raises_conflict(within):

    def act(cluster, body):
        old = yield cluster.get(("v1", "configmaps"), "there")
        yield cluster.patch(("v1", "configmaps"), "there", None, {"data": {"a": "1"}})
        try:
            yield cluster.replace(old)
        except opkit.Conflict:
            return "conflict"

    assert within(act, lambda op: op.add("configmaps", "there"))[1] == "conflict"


def test_uid_precondition_applies_only_to_the_reconciled_object(webapps, outcomes):

    async def reconcile(cluster):
        await cluster.patch("webapps", "other", None, {"spec": {"n": 2}})
        await cluster.patch("webapps", "shop", "elsewhere", {"spec": {"n": 3}})
        await cluster.patch("configmaps", "shop", None, {"data": {"a": "b"}})
        await cluster.delete("webapps", "old")

    op = webapps(reconcile, label_selector="handled=yes")
    other, elsewhere, config, old = (
        op.add("webapps", "other"),
        op.add("webapps", "shop", "elsewhere"),
        op.add("configmaps", "shop"),
        op.add("webapps", "old"),
    )
    op.add("webapps", "shop", labels={"handled": "yes"})
    op.settle()
    assert outcomes(op) == ["success"] and op.get(other).spec == {"n": 2} and op.get(elsewhere).spec == {"n": 3}
    assert op.get(config)["data"] == {"a": "b"} and not op.exists(old)


def test_patch_status_changes_only_the_status(within):

    def act(cluster, body):
        yield cluster.patch_status("webapps", "shop", None, {"status": {"phase": "ok"}})
        return (yield cluster.patch_status("webapps", "shop", None, {"more": 0}))

    op, answer = within(act)
    assert answer.status == {"phase": "ok", "more": 0} and op.get("webapps", "shop").spec == {"n": 1}


def test_patch_status_accepts_json_patch_operations(within):

    def act(cluster, body):
        operations = [{"op": "add", "path": "/status", "value": {"phase": "ok"}}]
        return (yield cluster.patch_status("webapps", "shop", None, operations, "json"))

    assert within(act)[1].status == {"phase": "ok"}


def test_delete_removes_the_object(within):

    def act(cluster, body):
        yield cluster.delete(("v1", "configmaps"), "x")

    op, _ = within(act, lambda op: op.add("configmaps", "x"))
    assert not op.exists("configmaps", "x")


@pytest.mark.parametrize("body", [{}, {"kind": "ConfigMap"}, {"apiVersion": "v1"}], ids=str)
def test_body_without_api_version_or_kind_is_rejected(webapps, body):

    async def reconcile(cluster):
        await cluster.create({**body, "metadata": {"name": "x"}})

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.drain()
    assert isinstance(op.calls()[0].error, TypeError)


def test_owner_in_another_namespace_is_rejected(webapps):
    """The garbage collector would delete the child immediately."""

    async def reconcile(cluster, body):
        await cluster.create({**CONFIG, "metadata": {"name": "x", "namespace": "other"}}, owner=body)

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.drain()
    assert isinstance(op.calls()[0].error, ValueError)


def test_arguments_are_not_mutated(within):
    given = {**CONFIG, "metadata": {"name": "made"}}

    def act(cluster, body):
        yield cluster.create(given, owner=body)

    within(act)
    assert given == {**CONFIG, "metadata": {"name": "made"}}


def test_blocking_client_raises_in_the_event_loop(webapps):
    """The call would deadlock."""
    kept = []

    def plain(cluster, name):
        if name == "first":
            kept.append(cluster)

    op = webapps(plain)
    op.add("webapps", "first")
    op.settle()

    async def misuse():
        kept[0].get("webapps", "first")

    task = op._loop.create_task(misuse())
    op.drain()
    assert "can't be used in the event loop" in str(task.exception())
    assert not kept[0]._access._calls.untouched(), "nothing is left that would have to be awaited"


def test_poll_can_write_any_object_by_name(registry, event_injector):

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile():
        pass

    @opkit.poll(of=("example.com", "v1", "webapps"), interval=10, registry=registry)
    async def poll(cluster):
        await cluster.patch("webapps", "shop", "default", {"spec": {"n": 2}})
        await cluster.delete("configmaps", "old", "default")
        return {}

    op = event_injector(registry)
    web, old = op.add("webapps", "shop", spec={"n": 1}), op.add("configmaps", "old")
    op.advance(15)
    assert op.get(web).spec == {"n": 2} and not op.exists(old)


# A forgotten await.


@pytest.mark.parametrize(
    "call",
    [
        lambda cluster: cluster.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}}),
        lambda cluster: cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}}),
        lambda cluster: cluster.get("configmaps", "c"),
        lambda cluster: cluster.list("configmaps"),
        lambda cluster: cluster.patch("configmaps", "c", None, {}),
        lambda cluster: cluster.patch_status("configmaps", "c", None, {}),
        lambda cluster: cluster.replace({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}}),
        lambda cluster: cluster.delete("configmaps", "c"),
        lambda cluster: cluster.attach_finalizer("example.com/f"),
        lambda cluster: cluster.detach_finalizer("example.com/f"),
    ],
    ids=[
        "create",
        "apply",
        "get",
        "list",
        "patch",
        "patch_status",
        "replace",
        "delete",
        "attach_finalizer",
        "detach_finalizer",
    ],
)
@pytest.mark.full(keep=4)
def test_forgotten_await_fails_the_reconcile_and_the_test(registry, call):
    from opkit.testing import FakeEventInjector

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(cluster):
        call(cluster)

    op = FakeEventInjector(registry)
    op.add("webapps", "shop")
    with pytest.raises(opkit.OpkitError, match=r"cluster\.\w+\(\.\.\.\): called without `await`"):
        op.drain()
    assert op.calls()[0].outcome == "failure"
    op.close()


def test_gathered_calls_are_not_forgotten_awaits(registry, event_injector):
    import asyncio

    body = {"apiVersion": "v1", "kind": "ConfigMap"}

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(cluster):
        await asyncio.gather(*(cluster.create({**body, "metadata": {"name": f"c{n}"}}) for n in range(200)))
        async with asyncio.TaskGroup() as group:
            group.create_task(cluster.create({**body, "metadata": {"name": "in-a-group"}}))
        await asyncio.wait_for(cluster.get("configmaps", "c0"), 5)

    op = event_injector(registry)
    op.add("webapps", "shop")
    op.settle()
    assert [str(call.outcome) for call in op.calls()] == ["success"] and len(op.list("configmaps")) == 201


def test_call_in_an_unstarted_task_is_not_a_forgotten_await(registry, event_injector):
    tasks = []

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(cluster):
        await cluster.list("configmaps")
        for name in ("a", "b"):
            tasks.append(asyncio.create_task(cluster.create({**CONFIG, "metadata": {"name": name}})))

    op = event_injector(registry)
    op.add("webapps", "shop")
    op.settle()
    assert [str(call.outcome) for call in op.calls()] == ["success"] and len(op.list("configmaps")) == 2


def test_handler_error_takes_precedence_over_a_forgotten_await(registry, event_injector):

    @opkit.reconcile("example.com", "v1", "webapps", retry=opkit.Retry(attempts=1), registry=registry)
    async def reconcile(cluster):
        cluster.get("configmaps", "c").close()
        raise ValueError("boom")

    op = event_injector(registry)
    op.add("webapps", "shop")
    op.settle()
    assert isinstance(op.calls()[0].error, ValueError)


def test_finished_calls_are_released_during_the_reconcile():

    async def nothing():
        pass

    async def many():
        calls, seen = Calls(), []
        calls.note("list", nothing())
        for _ in range(1000):
            call = calls.note("get", nothing())
            seen.append(weakref.ref(call))
            await call
            del call
        assert sum(one() is not None for one in seen) <= 100
        with pytest.raises(ForgottenAwait, match="list") as raised:
            await calls.check()
        assert "get" not in str(raised.value)

    asyncio.run(many())


# Resolution of resource names, also after the served version changes.


class Discovery:
    """Resolve one resource to each of the given values in turn, and record the requests."""

    def __init__(self, *shapes):
        self.shapes = list(shapes)
        self.resolved = 0
        self.asked = []

    async def resolve(self, selector):
        self.resolved += 1
        return self.shapes.pop(0) if len(self.shapes) > 1 else self.shapes[0]

    async def get(self, resource, name, namespace):
        self.asked.append((resource.version, namespace))
        if name == "gone":
            raise opkit.NotFound("no such object", details={"name": name})
        if resource.version == "v1":
            raise opkit.NotFound("no such path")
        return {"metadata": {"name": name}}


V1 = Resource("example.com", "v1", "webapps", kind="Webapp", namespaced=True)
V2 = dataclasses.replace(V1, version="v2", namespaced=False)


@pytest.fixture
def get_object():
    """Return a function that gets an object through a fake discovery."""

    def get(discovery, resource, name="shop"):
        writer = Writer(discovery, Observer(), LeaderState())
        access = Cluster(HandlerCall(writer=writer, manager="m", namespace="default"), Calls())
        return asyncio.run(access.get(resource, name))

    return get


def test_path_404_is_retried_with_the_newly_discovered_version(get_object):
    discovery = Discovery(V1, V2)
    assert get_object(discovery, "webapps").name == "shop"
    assert discovery.asked == [("v1", "default"), ("v2", None)]


def test_path_404_is_not_retried_if_discovery_is_unchanged(get_object):
    discovery = Discovery(V1)
    with pytest.raises(opkit.NotFound):
        get_object(discovery, "webapps")
    assert discovery.asked == [("v1", "default")] and discovery.resolved == 2


def test_missing_object_does_not_trigger_discovery(get_object):
    discovery = Discovery(V1, V2)
    with pytest.raises(opkit.NotFound):
        get_object(discovery, "webapps", "gone")
    assert discovery.asked == [("v1", "default")] and discovery.resolved == 1


def test_resource_object_is_used_without_discovery(get_object):
    discovery = Discovery(V1)
    assert get_object(discovery, V2).name == "shop" and discovery.resolved == 0
    with pytest.raises(opkit.NotFound):
        get_object(discovery, V1)
    assert discovery.asked == [("v2", None), ("v1", "default")]


@pytest.mark.parametrize("method", ["attach_finalizer", "detach_finalizer"])
def test_finalizer_methods_raise_without_a_current_object(method):
    access = Cluster(HandlerCall(writer=None, manager="m"), Calls())
    with pytest.raises(TypeError, match="not called for an object"):
        asyncio.run(getattr(access, method)("example.com/f"))


@pytest.mark.parametrize(
    ("options", "finalizers"),
    [
        ({}, None),
        ({"propagation": "background"}, None),
        ({"propagation": "foreground"}, ["foregroundDeletion"]),
        ({"propagation": "orphan"}, ["orphan"]),
    ],
    ids=["not given", "background", "foreground", "orphan"],
)
def test_delete_applies_the_propagation_policy(event_injector, registry, options, finalizers):

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(cluster):
        await cluster.delete("configmaps", "a", **options)

    op = event_injector(registry, collect_garbage=False)
    # This finalizer keeps the object, so that the test can inspect it after the delete.
    op.add("configmaps", "a", finalizers=["example.com/kept"])
    op.add("webapps", "shop")
    op.drain()
    left = op.get("configmaps", "a")["metadata"]
    assert left["deletionTimestamp"]
    assert left["finalizers"] == ["example.com/kept", *(finalizers or [])]


def test_invalid_propagation_policy_is_rejected_before_sending(webapps):

    async def reconcile(cluster):
        await cluster.delete("configmaps", "a", propagation="Foreground")

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.drain()
    (call,) = op.calls()
    assert str(call.error) == "propagation must be one of background, foreground, orphan, not 'Foreground'"
    assert not op.writes()


def test_a_status_model_may_have_a_field_named_status(event_injector, registry):
    class Status(pydantic.BaseModel):
        status: str = "Running"
        ready: int = 0

    @opkit.reconcile("example.com", "v1", "apps", registry=registry)
    async def reconcile(name, cluster):
        await cluster.patch_status("apps", name, None, Status(ready=2))

    op = event_injector(registry)
    app = op.add("apps", "a")
    op.drain()
    assert op.get(app).status == {"status": "Running", "ready": 2}


@pytest.mark.parametrize("read", ["get", "list"])
def test_a_patch_is_sent_if_the_run_has_read_a_newer_state(event_injector, registry, read):
    @opkit.reconcile("example.com", "v1", "apps", owns=["configmaps"], registry=registry)
    def reconcile(cluster):
        cluster.get("configmaps", "c") if read == "get" else cluster.list("configmaps")
        cluster.patch("configmaps", "c", None, {"data": {"x": "good"}})

    op = event_injector(registry)
    config, app = op.add("configmaps", "c", data={"x": "good"}), op.add("apps", "a")
    op.drain()
    assert not op.writes()
    op.watch("configmaps").hold()
    op.modify(config, {"data": {"x": "bad"}})
    op.trigger(app)
    assert op.get(config)["data"] == {"x": "good"}
