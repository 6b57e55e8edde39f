"""The `cluster` argument: the API as handlers see it, async and plain alike."""

import asyncio
import dataclasses
import weakref

import pydantic
import pytest

import opkit
from opkit._core.api.body import Body
from opkit._core.api.resource import Resource
from opkit._leaderelection.leader_state import LeaderState
from opkit._runtime.handlers.cluster import Calls, Cluster
from opkit._runtime.observers.observer import Observer
from opkit._runtime.writer.writer import Writer
from opkit.errors import ForgottenAwait

CONFIG = {"apiVersion": "v1", "kind": "ConfigMap"}


@pytest.fixture(params=["async", "plain"])
def within(request, webapps):
    """Do something with `cluster` in a run of the webapp default/shop: a generator yields each of its calls."""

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
    """The blocking access, whose calls are made when they are asked for, as those of the other are awaited."""

    def __init__(self, access):
        self._access = access

    def __getattr__(self, name):
        return lambda *args, **options: lambda: getattr(self._access, name)(*args, **options)


@pytest.mark.rule("7.1")
def test_get_gives_the_object_as_it_is_on_the_server(within):
    """In the handled object's namespace if none is named."""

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
def test_errors_are_of_a_class_of_their_own(within, call, error):
    """Each with status, reason and message."""

    def act(cluster, body):
        try:
            yield call(cluster)
        except opkit.ApiError as caught:
            return caught

    _, caught = within(act, lambda op: op.add("configmaps", "there"))
    assert type(caught) is error and caught.status and caught.reason and caught.message


def test_list_looks_everywhere_unless_a_namespace_is_named(within):
    """With selectors."""

    def act(cluster, body):
        everywhere = yield cluster.list(("v1", "configmaps"))
        here = yield cluster.list(("v1", "configmaps"), namespace="default")
        some = yield cluster.list(("v1", "configmaps"), label_selector="a=b")
        one = yield cluster.list(("v1", "configmaps"), field_selector="metadata.name=x")
        return [sorted(item.name for item in found) for found in (everywhere, here, some, one)]

    def prepare(op):
        op.add("configmaps", "x", labels={"a": "b"})
        op.add("configmaps", "y")
        op.add("configmaps", "z", "elsewhere", labels={"a": "b"})

    assert within(act, prepare)[1] == [["x", "y", "z"], ["x", "y"], ["x", "z"], ["x"]]


def test_a_body_without_namespace_gets_the_handled_objects(within):
    """Where its kind has one."""

    def act(cluster, body):
        made = yield cluster.create({**CONFIG, "metadata": {"name": "made"}})
        space = yield cluster.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "space"}})
        return made.namespace, space.namespace

    op, namespaces = within(act)
    assert namespaces == ("default", None)
    assert ["namespace" in write.body["metadata"] for write in op.writes()] == [True, False]


def test_owner_adds_the_owner_reference(within):
    """As controller, blocking the deletion, so that garbage collection takes it along."""

    def act(cluster, body):
        made = yield cluster.create({**CONFIG, "metadata": {"name": "made"}}, owner=body)
        return made.metadata["ownerReferences"], body.uid

    (reference,), uid = within(act)[1]
    assert reference["uid"] == uid and reference["kind"] == "Webapp"
    assert reference["controller"] is reference["blockOwnerDeletion"] is True


def test_owner_takes_its_own_place_among_the_owners(within):
    """Others stay, and what was said of it before is replaced."""

    def act(cluster, body):
        other = {"apiVersion": "v1", "kind": "ConfigMap", "name": "other", "uid": "1"}
        before = {"apiVersion": "example.com/v1", "kind": "Webapp", "name": "shop", "uid": body.uid}
        meta = {"name": "made", "ownerReferences": [before, other]}
        made = yield cluster.create({**CONFIG, "metadata": meta}, owner=body)
        return [(one["name"], one.get("controller")) for one in made.metadata["ownerReferences"]]

    assert within(act)[1] == [("other", None), ("shop", True)]


def test_an_owner_without_namespace_may_own_what_has_one(within):
    """Kubernetes allows that, and nothing but that."""

    def act(cluster, body):
        space = yield cluster.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "space"}})
        made = yield cluster.create({**CONFIG, "metadata": {"name": "made"}}, owner=space)
        return made.metadata["ownerReferences"][0]["name"]

    assert within(act)[1] == "space"


def test_apply_creates_and_changes_only_what_it_names(within):
    """In the operator's name; fields that are named no more go."""

    def act(cluster, body):
        yield cluster.apply({**CONFIG, "metadata": {"name": "made"}, "data": {"a": "1", "b": "1"}})
        yield cluster.patch(("v1", "configmaps"), "made", None, {"data": {"foreign": "1"}})
        return (yield cluster.apply({**CONFIG, "metadata": {"name": "made"}, "data": {"a": "2"}}))

    _, applied = within(act)
    assert applied["data"] == {"a": "2", "foreign": "1"}


def test_replace_is_refused_when_the_object_has_changed(within):
    """By the version in the body."""

    def act(cluster, body):
        old = yield cluster.get(("v1", "configmaps"), "there")
        yield cluster.patch(("v1", "configmaps"), "there", None, {"data": {"a": "1"}})
        try:
            yield cluster.replace(old)
        except opkit.Conflict:
            return "conflict"

    assert within(act, lambda op: op.add("configmaps", "there"))[1] == "conflict"


def test_other_objects_of_the_same_kind_and_others_of_the_same_name_may_be_written(webapps, outcomes):
    """Only the two together name the handled object."""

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


def test_patch_status_touches_only_the_status(within):
    """Spec and labels are as before."""

    def act(cluster, body):
        yield cluster.patch_status("webapps", "shop", None, {"status": {"phase": "ok"}})
        return (yield cluster.patch_status("webapps", "shop", None, {"more": 0}))

    op, answer = within(act)
    assert answer.status == {"phase": "ok", "more": 0} and op.get("webapps", "shop").spec == {"n": 1}


def test_patch_status_takes_the_operations_of_a_json_patch_as_they_are(within):
    """Their paths say that it is the status."""

    def act(cluster, body):
        operations = [{"op": "add", "path": "/status", "value": {"phase": "ok"}}]
        return (yield cluster.patch_status("webapps", "shop", None, operations, "json"))

    assert within(act)[1].status == {"phase": "ok"}


def test_delete_asks_for_the_deletion(within):
    """By name, or only of the very object."""

    def act(cluster, body):
        yield cluster.delete(("v1", "configmaps"), "x")

    op, _ = within(act, lambda op: op.add("configmaps", "x"))
    assert not op.exists("configmaps", "x")


@pytest.mark.parametrize("body", [{}, {"kind": "ConfigMap"}, {"apiVersion": "v1"}], ids=str)
def test_a_body_that_does_not_say_what_it_is_is_refused(webapps, body):
    """With what is missing."""

    async def reconcile(cluster):
        await cluster.create({**body, "metadata": {"name": "x"}})

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.drain()
    assert isinstance(op.calls()[0].error, TypeError)


def test_an_owner_in_another_namespace_is_refused(webapps):
    """Kubernetes would collect the child at once."""

    async def reconcile(cluster, body):
        await cluster.create({**CONFIG, "metadata": {"name": "x", "namespace": "other"}}, owner=body)

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.drain()
    assert isinstance(op.calls()[0].error, ValueError)


def test_the_given_bodies_are_left_as_they_are(within):
    """What a handler passes is copied."""
    given = {**CONFIG, "metadata": {"name": "made"}}

    def act(cluster, body):
        yield cluster.create(given, owner=body)

    within(act)
    assert given == {**CONFIG, "metadata": {"name": "made"}}


def test_the_blocking_access_is_refused_in_the_loop(webapps):
    """It would wait for itself for ever."""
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
    assert not kept[0]._access._calls, "nothing is left that would have to be awaited"


def test_a_poll_of_all_objects_may_write_any(registry, event_injector):
    """No object is handled there, so by a name whatever has it is meant."""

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


@pytest.mark.rule("6.1")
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
def test_a_forgotten_await_fails_the_run_and_the_test(registry, call):
    """Nothing was done, so it is no success; and a test must not pass with it."""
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


def test_a_task_of_a_call_is_no_forgotten_await(registry, event_injector):
    """Calls may be gathered, or made tasks of."""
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


def test_a_call_that_a_task_was_just_made_of_is_no_forgotten_await(registry, event_injector):
    """It has not begun when the handler returns, and will."""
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


def test_a_handler_that_raises_is_told_by_its_own_error(registry, event_injector):
    """What it has not awaited before that is the lesser trouble."""

    @opkit.reconcile("example.com", "v1", "webapps", retry=opkit.Retry(attempts=1), registry=registry)
    async def reconcile(cluster):
        cluster.get("configmaps", "c").close()
        raise ValueError("boom")

    op = event_injector(registry)
    op.add("webapps", "shop")
    op.settle()
    assert isinstance(op.calls()[0].error, ValueError)


def test_calls_that_are_over_are_not_kept_for_the_rest_of_the_run():
    """A run may make thousands: what came of them is not held in memory, and a forgotten one is still told of."""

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


# How names of resources are resolved, and again when the server serves them in another way.


class Discovery:
    """Knows one resource, in each of these shapes in turn, and how often it was asked for it."""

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
def look():
    """Get an object that way: what came of it."""

    def get(discovery, resource, name="shop"):
        access = Cluster(discovery, Writer(discovery, Observer(), LeaderState()), manager="m", namespace="default")
        return asyncio.run(access.get(resource, name))

    return get


def test_a_resource_that_is_served_in_another_way_by_now_is_asked_for_once_more(look):
    """In the way that it is served in now, without a namespace if it has lost that."""
    discovery = Discovery(V1, V2)
    assert look(discovery, "webapps").name == "shop"
    assert discovery.asked == [("v1", "default"), ("v2", None)]


def test_a_path_that_is_not_there_is_asked_for_once_if_it_is_what_is_served(look):
    """There is nothing else to try."""
    discovery = Discovery(V1)
    with pytest.raises(opkit.NotFound):
        look(discovery, "webapps")
    assert discovery.asked == [("v1", "default")] and discovery.resolved == 2


def test_an_object_that_is_not_there_says_nothing_about_its_resource(look):
    """It is not looked up again."""
    discovery = Discovery(V1, V2)
    with pytest.raises(opkit.NotFound):
        look(discovery, "webapps", "gone")
    assert discovery.asked == [("v1", "default")] and discovery.resolved == 1


def test_a_resource_that_is_given_as_one_is_not_looked_up(look):
    """As handlers get it in `resource`."""
    discovery = Discovery(V1)
    assert look(discovery, V2).name == "shop" and discovery.resolved == 0
    with pytest.raises(opkit.NotFound):
        look(discovery, V1)
    assert discovery.asked == [("v2", None), ("v1", "default")]


@pytest.mark.parametrize("method", ["attach_finalizer", "detach_finalizer"])
def test_where_no_object_is_handled_there_is_none_with_a_finalizer(method):
    """As in a poll of all objects."""
    access = Cluster(None, None, manager="m")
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
def test_a_deletion_says_what_becomes_of_what_is_owned(event_injector, registry, options, finalizers):
    """In the background unless the handler says otherwise."""

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(cluster):
        await cluster.delete("configmaps", "a", **options)

    op = event_injector(registry, collect_garbage=False)
    # Something else keeps it, so that what the deletion has left on it can be seen.
    op.add("configmaps", "a", finalizers=["example.com/kept"])
    op.add("webapps", "shop")
    op.drain()
    left = op.get("configmaps", "a")["metadata"]
    assert left["deletionTimestamp"]
    assert left["finalizers"] == ["example.com/kept", *(finalizers or [])]


def test_a_word_for_propagation_that_there_is_not_is_refused(webapps):
    """With those that there are, before anything is sent."""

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


@pytest.mark.rule("7.4")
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
