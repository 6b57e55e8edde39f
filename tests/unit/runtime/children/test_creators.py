"""Test that a dropped field is removed from a child that was created before it was first applied."""

import itertools

import pytest

import opkit
from opkit._apiserver.writes.options import Options
from tests.support.drift_cases import HTTP, OWNS, content, deployment, manifest

APPS = ("example.com", "v1", "apps")
APP = ("apps", "a")
USERS = ("configmaps", "web")

pytestmark = pytest.mark.rule("7.32")


def users(*names, kind="ConfigMap"):
    return manifest("v1", kind, data=dict.fromkeys(names, "YQ=="))


class Scene:
    """Run a controller whose handler makes the call that the test chooses."""

    def __init__(self, registry, event_injector, metadata_only):
        self.call = None
        owns = [opkit.watch(one, metadata_only=metadata_only) for one in (*OWNS, "secrets")]

        @opkit.reconcile(*APPS, owns=owns, registry=registry)
        async def reconcile(body, cluster):
            if self.call is not None:
                await self.call(cluster, body)

        self.op = event_injector(registry)
        self.owner = self.op.add(*APP)
        self.op.settle()

    def run(self, call):
        self.call = call
        self.op.trigger(APP)
        self.op.settle()
        assert [one.error for one in self.op.calls() if one.error] == []

    def create(self, creator, child):
        if creator == "create_only":
            self.run(lambda cluster, body: cluster.sync([opkit.create_only(child)]))
        elif creator == "create":
            self.run(lambda cluster, body: cluster.create(child, owner=body))
        else:
            owner = {"apiVersion": "example.com/v1", "kind": "App", "name": "a", "uid": self.owner.uid}
            owner |= {"controller": True, "blockOwnerDeletion": True}
            child = {**child, "metadata": {"name": "web", "ownerReferences": [owner]}}
            self.op.store.create(self.op.store.endpoint_of(child), child, "default", Options(creator))
        self.call = None
        self.op.restart()  # a new release writes the child in another way

    def sync(self, child):
        self.run(lambda cluster, body: cluster.sync([child]))

    def apply(self, child):
        self.run(lambda cluster, body: cluster.apply(child, owner=body))


@pytest.fixture(params=[False, True], ids=["whole", "metadata"])
def scene(request, registry, event_injector):
    return Scene(registry, event_injector, request.param)


creators = pytest.mark.parametrize("creator", ["create_only", "create", "OpenAPI-Generator", "pykube-ng", "opkit/old"])
replaced_creators = pytest.mark.parametrize("creator", ["create_only", "OpenAPI-Generator", "pykube-ng"])


@creators
@pytest.mark.parametrize("write", [Scene.sync, Scene.apply])
@pytest.mark.full(keep=2)
def test_a_field_that_was_applied_and_is_dropped_is_removed(scene, creator, write):
    scene.create(creator, users("ann", "bob"))
    scene.op.modify(USERS, {"data": {"manual": "1"}})
    write(scene, users("ann", "bob"))
    scene.op.restart()
    write(scene, users("ann"))
    assert list(scene.op.get(*USERS)["data"]) == ["ann", "manual"]


@replaced_creators
@pytest.mark.full(keep=2)
def test_the_first_sync_removes_what_it_does_not_list(scene, creator):
    scene.create(creator, users("ann", "bob"))
    scene.op.modify(USERS, {"data": {"manual": "1"}})
    scene.sync(users("ann"))
    assert list(scene.op.get(*USERS)["data"]) == ["ann", "manual"]


@pytest.mark.parametrize(
    ("creator", "steps"), [*itertools.product(replaced_creators.args[1], [1, 2]), ("create", 2), ("opkit/old", 2)]
)
@pytest.mark.full(keep=4)
def test_a_dropped_probe_and_container_go_with_their_defaults(scene, creator, steps):
    old = deployment(livenessProbe=HTTP, ports=[{"containerPort": 80}])
    old["spec"]["template"]["spec"]["containers"].append({"name": "helper", "image": "helper:1"})
    scene.create(creator, old)
    created = content(scene.op.get("deployments", "web"))
    if steps == 2:
        scene.sync(old)
        assert content(scene.op.get("deployments", "web")) == created
    scene.sync(deployment())
    fresh = scene.op.add("deployments", "fresh", spec=deployment()["spec"])
    assert content(scene.op.get("deployments", "web")) == content(scene.op.get(fresh))


@pytest.mark.parametrize(
    ("creator", "kind", "write"),
    [
        ("create_only", "Secret", Scene.sync),
        ("create", "ConfigMap", Scene.sync),
        ("opkit/old", "ConfigMap", Scene.sync),
        ("create", "ConfigMap", Scene.apply),
        ("kubectl-create", "ConfigMap", Scene.sync),
    ],
)
@pytest.mark.full(keep=4)
def test_a_value_that_was_never_applied_stays_if_it_may_be_wanted(scene, creator, kind, write):
    scene.create(creator, users("user", "password", kind=kind))
    write(scene, users("user", kind=kind))
    write(scene, users(kind=kind))
    assert list(scene.op.get(f"{kind.lower()}s", "web")["data"]) == ["password"]


def test_the_only_key_of_our_own_child_can_be_renamed(scene):
    scene.create("create_only", users("ann"))
    scene.sync(users("bob"))
    assert list(scene.op.get(*USERS)["data"]) == ["bob"]


def test_what_another_tool_with_the_same_client_library_has_added_stays(scene):
    scene.create("OpenAPI-Generator", users("ann", "bob"))
    scene.op.advance(60)
    store, patch = scene.op.store, {"data": {"ca.crt": "1"}}
    store.patch(store.endpoint_of(users()), "web", "default", patch, "merge", Options("OpenAPI-Generator"))
    scene.sync(users("ann", "bob"))
    scene.sync(users("ann"))
    assert list(scene.op.get(*USERS)["data"]) == ["ann", "ca.crt"]


def test_the_child_of_another_operator_with_the_default_name_keeps_its_data(scene):
    scene.create("opkit/other", users("theirs"))
    scene.sync(users("ours"))
    assert sorted(scene.op.get(*USERS)["data"]) == ["ours", "theirs"]


@pytest.mark.parametrize("has_new_spec", [False, True])
@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.full(keep=4)
def test_initial_values_stay_in_a_later_run(scene, has_new_spec, is_killed):
    scene.run(lambda cluster, body: cluster.create(users("ann", "token"), owner=body))
    scene.call = None
    if is_killed:
        scene.op.restart(kill=True)
    if has_new_spec:
        scene.op.modify(APP, {"spec": {"managed": True}})
    scene.sync(users("ann"))
    assert "token" in scene.op.get(*USERS)["data"]


def test_initial_values_from_the_same_run_stay(scene):
    async def start_with_three(cluster, body):
        if await cluster.get("deployments", "web", missing_ok=True) is None:
            await cluster.create(deployment({"replicas": 3}), owner=body)
        await cluster.sync([deployment()])

    scene.run(start_with_three)
    scene.op.restart()
    scene.sync(deployment(image="app:2"))
    assert scene.op.get("deployments", "web").spec["replicas"] == 3


def test_a_field_that_the_handler_patches_after_a_sync_stays(scene):
    scene.create("create_only", users("ann"))
    scene.sync(users("ann"))
    scene.run(lambda cluster, body: cluster.patch(*USERS, None, {"data": {"token": "1"}}))
    scene.call = None
    scene.op.restart()
    scene.sync(users("bob"))
    assert sorted(scene.op.get(*USERS)["data"]) == ["bob", "token"]


def test_a_child_that_an_earlier_release_has_applied_loses_only_the_dropped_field(scene):
    scene.create("OpenAPI-Generator", users("ann", "bob", "token"))
    store, applied = scene.op.store, users("ann", "bob")
    store.apply(store.endpoint_of(applied), "web", "default", applied, Options("opkit/reconcile"))
    scene.op.restart()
    scene.sync(users("ann"))
    assert list(scene.op.get(*USERS)["data"]) == ["ann", "token"]
