"""Test that a manual edit is reverted even if the server rejects its combination with the handler's fields."""

import logging
from typing import Annotated

import pytest
from pydantic import BaseModel, Field

import opkit
from opkit._apiserver.writes.options import Options
from tests.support.drift_cases import CASES, MAIN, OWNS, POD, budget, content, deployment, drop, manifest, put, service

APPS = ("example.com", "v1", "apps")
APP = ("apps", "a")

pytestmark = pytest.mark.rule("7.33")


class Scene:
    """Run a controller that writes `child`, by default with `cluster.sync`."""

    def __init__(self, registry, event_injector):
        self._registry, self._event_injector = registry, event_injector

    def start(self, child, write=lambda cluster, child, body: cluster.sync([child]), owns=OWNS):
        self.child = child

        @opkit.reconcile(*APPS, owns=owns, error_condition="Ready", registry=self._registry)
        async def reconcile(body, cluster):
            await write(cluster, self.child, body)

        self.op = self._event_injector(self._registry)
        self.op.add(*APP)
        self.op.drain()
        return self.op

    def edit(self, operations):
        store = self.op.store
        store.patch(store.endpoint_of(self.child), "web", "default", operations, "json", Options("kubectl-edit"))

    def change(self, child):
        self.child = child
        self.op.trigger(APP)
        self.op.drain()

    def stored(self):
        return content(self.op.get(f"{self.child['kind'].lower()}s", "web"))

    def errors(self):
        return [str(call.error) for call in self.op.calls() if call.error]


@pytest.fixture
def scene(registry, event_injector):
    return Scene(registry, event_injector)


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
@pytest.mark.full(keep=2)
def test_a_colliding_edit_is_reverted_and_an_unrelated_one_is_kept(scene, case, caplog):
    op = scene.start(case.child)
    scene.edit(case.unrelated)
    op.settle()
    before = scene.stored()
    scene.edit(case.edit)
    op.settle()
    assert (scene.errors(), scene.stored()) == ([], before)
    (warning,) = [one.getMessage() for one in caplog.records if one.levelno >= logging.WARNING]
    assert '(set by "kubectl-edit")' in warning
    op.check_idempotent(APP)


@pytest.mark.opkit_faults
@pytest.mark.full
def test_an_edit_is_reverted_whatever_fails(scene):
    case = CASES["port"]
    op = scene.start(case.child)
    op.settle()
    ports = [{"name": "http", "port": 81}, {"name": "metrics", "port": 9090}]
    op.modify(("services", "web"), {"spec": {"ports": ports}})
    op.settle()
    assert sorted(one["port"] for one in scene.stored()["spec"]["ports"]) == [80, 9090]


@pytest.mark.parametrize("owns", [[opkit.watch("deployments.apps", metadata_only=True)], OWNS], ids=["metadata", "all"])
def test_a_default_that_collides_with_a_new_manifest_is_removed(scene, owns):
    scene.start(deployment(), owns=owns)
    scene.change(deployment({"strategy": {"type": "Recreate"}}))
    assert (scene.errors(), scene.stored()["spec"]["strategy"]) == ([], {"type": "Recreate"})


class Listener(BaseModel):
    name: Annotated[str, Field(max_length=20)]
    port: int
    protocol: str


@opkit.schema.rule("!(has(self.url) && (has(self.host) || has(self.port)))")
@opkit.schema.rule("!has(self.url) || !has(self.tls) || !has(self.tls.client) || !has(self.tls.client.key)")
@opkit.schema.rule("self.listeners.all(a, self.listeners.exists_one(b, a.port == b.port))")
class LinkSpec(BaseModel):
    url: str | None = None
    host: str | None = None
    port: int | None = None
    note: str | None = None
    tls: dict[str, dict[str, str]] | None = None
    listeners: Annotated[list[Listener], opkit.schema.list_map("name"), Field(max_length=5)] = []


@pytest.fixture
def link(scene, registry):
    """Start syncing a custom object with validation rules, and return its spec."""

    @opkit.resource("example.com", "v1", "links", registry=registry)
    class Link(opkit.Object):
        spec: LinkSpec

    spec = {"url": "a", "listeners": [{"name": "web", "port": 80, "protocol": "HTTP"}]}
    scene.start(manifest("example.com/v1", "Link", spec=spec), owns=[Link])
    return spec


@pytest.mark.parametrize(
    ("edit", "kept"),
    [
        ([drop("/spec/url"), put("/spec/host", "b"), put("/spec/port", 1), put("/spec/note", "x")], {"note": "x"}),
        ([drop("/spec/url"), put("/spec/tls", {"client": {"key": "k", "ca": "c"}})], {"tls": {"client": {"ca": "c"}}}),
        ([put("/spec/listeners/0/name", "renamed")], {}),
    ],
    ids=["two fields", "nested field", "renamed item"],
)
def test_a_rule_of_a_crd_is_a_collision_too(scene, link, edit, kept):
    scene.edit(edit)
    scene.op.settle()
    assert (scene.errors(), scene.stored()["spec"]) == ([], link | kept)


def test_an_item_that_replaces_none_of_ours_is_named_and_kept(scene, link):
    scene.edit([put("/spec/listeners/-", {"name": "theirs", "port": 81, "protocol": "TCP"})])
    before = scene.stored()
    link["listeners"].append({"name": "ours", "port": 81, "protocol": "HTTP"})
    scene.change(scene.child)
    assert '.spec.listeners[name="theirs"] (set by "kubectl-edit")' in scene.errors()[0] and scene.stored() == before


def test_a_sidecar_is_named_and_kept_if_it_needs_a_dropped_volume(scene):
    op = scene.start(deployment(pod={"volumes": [{"name": "data", "emptyDir": {}}]}))
    mounts = [{"name": "data", "mountPath": "/data"}]
    scene.edit([put(f"{POD}/containers/-", {"name": "proxy", "image": "proxy:1", "volumeMounts": mounts})])
    op.settle()
    before = scene.stored()
    scene.change(deployment({"minReadySeconds": 1}))
    (condition,) = op.get(APP).status["conditions"]
    assert '.spec.template.spec.containers[name="proxy"] (set by "kubectl-edit")' in condition["message"]
    assert "Not found" in condition["message"] and "kubectl edit" in condition["message"]
    assert scene.stored() == before


@pytest.mark.parametrize("wrong", [deployment(image=""), deployment({"replicas": -1})], ids=["image", "replicas"])
def test_an_invalid_manifest_costs_no_foreign_field(scene, wrong):
    op = scene.start(deployment())
    scene.edit([*CASES["value"].unrelated[:3], put(f"{MAIN}/workingDir", "/srv")])
    op.settle()
    before = scene.stored()
    scene.change(wrong)
    assert "422 Invalid" in scene.errors()[0] and "collides" not in scene.errors()[0]
    scene.change(deployment())
    assert scene.stored() == before


def test_the_search_ends_once_no_removal_can_help(scene, mocker):
    ports = [{"containerPort": number} for number in range(1, 50)]
    op = scene.start(deployment(ports=ports))
    dry_runs = mocker.spy(op.store, "patch")
    scene.change(deployment({"replicas": -1}, ports=ports))
    assert sum(call.args[1] == "web" for call in dry_runs.call_args_list) == 4


def test_the_data_of_others_is_not_removed_to_make_room(scene):
    op = scene.start(manifest("v1", "ConfigMap", data={"ours": "1"}))
    scene.edit([put("/data/theirs", "x" * 600_000)])
    op.settle()
    scene.change(manifest("v1", "ConfigMap", data={"ours": "x" * 600_000}))
    assert "Too long" in scene.errors()[0] and "theirs" in scene.stored()["data"]
    assert '.data.theirs (set by "kubectl-edit")' in scene.errors()[0]


def test_a_child_that_someone_has_made_immutable_is_explained(scene):
    scene.start(manifest("v1", "ConfigMap", data={"a": "1"}))
    scene.edit([put("/immutable", True)])
    scene.change(manifest("v1", "ConfigMap", data={"a": "2"}))
    assert '.immutable (set by "kubectl-edit"); keep its values in the manifest' in scene.errors()[0]


def test_a_sidecar_with_the_name_of_a_new_init_container_is_named_and_kept(scene):
    scene.start(deployment())
    scene.edit([put(f"{POD}/containers/-", {"name": "proxy", "image": "proxy:1"})])
    before = scene.stored()
    scene.change(deployment(pod={"initContainers": [{"name": "proxy", "image": "setup:1"}]}))
    assert 'containers[name="proxy"] (set by "kubectl-edit")' in scene.errors()[0] and scene.stored() == before


def test_an_apply_without_force_only_names_the_field(scene):
    op = scene.start(budget(minAvailable=1), lambda cluster, child, body: cluster.apply(child, owner=body))
    scene.edit(CASES["budget"].edit)
    op.drain()
    assert '.spec.maxUnavailable (set by "kubectl-edit")' in scene.errors()[0]
    assert scene.stored()["spec"]["maxUnavailable"] == 1


@pytest.mark.parametrize("was_applied", [True, False])
def test_a_forced_apply_without_an_owner_repairs_only_what_it_has_written(scene, was_applied):
    op = scene.start(manifest("v1", "ConfigMap"), lambda cluster, child, body: cluster.apply(child, force=True))
    if was_applied:
        scene.change(budget(minAvailable=1))
        scene.edit([drop("/spec/minAvailable"), put("/spec/maxUnavailable", 1)])
    else:
        op.add("poddisruptionbudgets.policy", "web", spec=budget(maxUnavailable=1)["spec"])
    scene.change(budget(minAvailable=1))
    assert ("maxUnavailable" not in scene.stored()["spec"]) == (not scene.errors()) == was_applied


def test_the_word_immutable_in_an_error_does_not_prevent_the_repair(scene):
    op = scene.start(service({"name": "immutable", "port": 80}))
    scene.edit(CASES["port"].edit)
    op.drain()
    assert (scene.errors(), [one["port"] for one in scene.stored()["spec"]["ports"]]) == ([], [80])


def test_a_duplicate_in_one_list_costs_no_item_of_another(scene):
    ports = [{"name": "http", "containerPort": 80}]
    scene.start(deployment(pod={"volumes": [{"name": "data", "emptyDir": {}}]}, ports=ports))
    scene.edit([put(f"{MAIN}/volumeMounts", [{"name": "data", "mountPath": "/data"}])])
    scene.edit(CASES["container port"].edit)
    before = scene.stored()
    scene.change(deployment(ports=ports))
    assert scene.stored() == before and 'volumeMounts[mountPath="/data"]' in scene.errors()[0]


def test_a_field_that_a_new_policy_rejects_by_itself_is_named_and_kept(scene, registry):
    forbidden = set()

    @opkit.validate("v1", "configmaps", registry=registry)
    def policy(body):
        if found := forbidden.intersection(body.get("data", ())):
            raise opkit.Denied("forbidden key", status=422, causes=[(f"data[{key}]", "forbidden") for key in found])

    scene.start(manifest("v1", "ConfigMap", data={"ours": "1"}))
    scene.op.modify(("configmaps", "web"), {"data": {"theirs": "1"}})
    forbidden.add("theirs")
    scene.change(manifest("v1", "ConfigMap", data={"ours": "2"}))
    assert "theirs" in scene.stored()["data"] and ".data.theirs (set by" in scene.errors()[0]
