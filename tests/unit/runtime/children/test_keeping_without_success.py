"""Test that `opkit/keep` and `opkit.retain` hold although the owner's handler does not succeed."""

import asyncio

import pydantic
import pytest

import opkit
from tests.unit.runtime.children.test_keeping import CLAIM
from tests.unit.runtime.children.test_shapes import APPS, deployment, manifest
from tests.unit.sharedqueue.group import Group

pytestmark = pytest.mark.rule("7.39")

APP = ("apps", "a")
CHILD = ("persistentvolumeclaims", "web")
KEEP = {"metadata": {"annotations": {"opkit/keep": "true"}}}


class Spec(pydantic.BaseModel):
    state: str = "good"


async def create(cluster, owner, secondary):
    if not secondary(*CHILD):
        await cluster.create(CLAIM, owner)


WRITES = {
    "sync": lambda cluster, owner, secondary: cluster.sync([CLAIM]),
    "create_only": lambda cluster, owner, secondary: cluster.sync([opkit.create_only(CLAIM)]),
    "apply": lambda cluster, owner, secondary: cluster.apply(CLAIM, owner),
    "create": create,
}

BREAKS = {
    **{state: {"spec": {"state": state}} for state in ("failing", "paused", "hanging")},
    "invalid": {"spec": {"state": []}},
    "unselected": {"metadata": {"labels": {"off": "true"}}},
}


def declare(registry, write=WRITES["sync"], **watch):
    def is_active(body):
        return body.spec.get("state") != "paused"

    owns = [opkit.watch(CHILD[0], **watch)]

    @opkit.reconcile(APPS, owns=owns, when=is_active, label_selector="!off", registry=registry)
    async def reconcile(body, spec: Spec, cluster, secondary):
        if spec.state == "failing":
            raise opkit.PermanentError("recreate the object")
        if spec.state == "hanging":
            await asyncio.sleep(200)
        await write(cluster, body, secondary)


@pytest.fixture
def start(registry, event_injector):
    """Return a function that starts an operator with one worker, whose App has a claim and then gets a state."""

    def start(state, *args, **watch):
        declare(registry, *args, **watch)
        settings = opkit.Settings()
        settings.parallel.limit = 1
        op = event_injector(registry, settings)
        op.add(*APP, spec={})
        op.settle()
        op.modify(APP, BREAKS.get(state, {}))
        op.advance(1)
        return op

    return start


def outlives_owner(op, child=CHILD):
    op.delete(APP)
    op.advance(5)
    assert not op.exists(APP)
    return op.exists(child) and "deletionTimestamp" not in op.get(child).metadata


@pytest.mark.parametrize("state", BREAKS)
@pytest.mark.parametrize("verb", WRITES)
@pytest.mark.full(keep=10)
def test_an_annotated_child_outlives_an_owner_in_any_state(start, state, verb):
    op = start(state, WRITES[verb])
    op.modify(CHILD, KEEP)
    op.drain()
    assert outlives_owner(op)


@pytest.mark.parametrize("verb", WRITES)
def test_a_release_fails_no_run(start, verb):
    op = start("good", WRITES[verb])
    op.modify(CHILD, KEEP)
    op.settle()
    op.trigger(APP)
    assert {call.outcome for call in op.calls()} == {"success"}
    assert outlives_owner(op)


def test_filters_do_not_hide_the_annotation(start):
    op = start("good", metadata_only=True, on_update=lambda new, old: False)
    op.modify(CHILD, KEEP)
    op.drain()
    assert len(op.calls()) == 1
    assert outlives_owner(op)


@pytest.mark.parametrize("verb", ["sync", "create_only"])
def test_a_release_can_be_undone_before_the_next_run(start, verb):
    op = start("paused", WRITES[verb])
    op.modify(CHILD, KEEP)
    op.drain()
    op.modify(CHILD, {"metadata": {"annotations": {"opkit/keep": None}}})
    op.modify(APP, {"spec": {"state": "good"}})
    op.settle()
    assert not outlives_owner(op)


def test_an_apply_that_adopts_ends_a_release(start):
    op = start("paused", lambda cluster, owner, secondary: cluster.apply(CLAIM, owner, adopt=True))
    op.modify(CHILD, {"metadata": {"annotations": {"opkit/keep": "released"}}})
    op.drain()
    op.modify(APP, {"spec": {"state": "good"}})
    op.settle()
    assert not outlives_owner(op)


@pytest.mark.parametrize("verb", ["get", "patch"])
def test_a_release_survives_a_restart_and_a_denied_request(start, verb, caplog):
    op = start("paused")
    op.modify(CHILD, KEEP)
    op.fail(verb, CHILD[0]).once(status=403)
    op.restart(kill=True)
    op.settle()
    assert "Failed to protect PersistentVolumeClaim default/web" in caplog.text
    assert outlives_owner(op)


def test_another_clients_dependent_gets_only_a_warning(start, caplog):
    op = start("paused")
    meta = {**KEEP["metadata"], "name": "theirs", "ownerReferences": op.get(CHILD).metadata["ownerReferences"]}
    theirs = op.add({**CLAIM, "metadata": meta})
    op.settle()
    assert op.get(theirs).metadata["ownerReferences"]
    assert "default/theirs has the annotation opkit/keep, but another client" in caplog.text


def test_a_client_that_restores_the_reference_causes_no_loop(start, caplog):
    op = start("paused")
    attached = {**KEEP["metadata"], "ownerReferences": op.get(CHILD).metadata["ownerReferences"]}
    for _ in range(20):
        op.modify(CHILD, {"metadata": attached})
        op.drain()
    assert len([write for write in op.writes() if write.verb == "patch"]) == 5
    assert "keeps restoring its owner reference" in caplog.text
    op.advance(61)
    assert outlives_owner(op)


def test_the_watcher_of_a_shared_queue_releases_a_child(registry):
    declare(registry)
    with Group(registry, role="watch") as group:
        group.start("worker")
        group.add(*APP, spec={})
        group.advance(20)
        group.modify(APP, BREAKS["paused"])
        group.modify(CHILD, KEEP)
        group.advance(1)
        assert outlives_owner(group)


OBSTACLES = {
    "rejected": manifest("ConfigMap", "Invalid Name"),
    "not in owns": manifest("Secret", "other"),
    "not served": manifest("Gadget", "other"),
    "no manifest": "text",
    "slow": manifest("ConfigMap", "slow"),
    "itself": None,
}


@pytest.mark.rule("13.16")
@pytest.mark.parametrize("obstacle", OBSTACLES)
@pytest.mark.parametrize("namespace", ["default", "kube-public"])
def test_a_failing_sync_detaches_a_retained_child(registry, event_injector, obstacle, namespace):
    claim = {**CLAIM, "metadata": {"name": "web", "namespace": namespace}}
    edited = {**claim, "spec": {**CLAIM["spec"], "accessModes": ["ReadWriteMany"]}}
    absent = opkit.retain({**CLAIM, "metadata": {"name": "absent", "namespace": namespace}})
    owns = ["configmaps", CHILD[0]]

    @opkit.reconcile(APPS, owns=owns, cross_namespace=namespace != "default", timeout=5, registry=registry)
    async def reconcile(spec, cluster):
        await cluster.sync([OBSTACLES[obstacle], opkit.retain(edited), absent] if spec else [claim])

    op = event_injector(registry)
    op.add(*APP, spec={})
    op.settle()
    if obstacle == "slow":
        op.fail("apply", "configmaps").delay(20)
    op.modify(APP, {"spec": {"retain": True}})
    op.advance(5.1)
    assert op.calls()[1].error
    assert outlives_owner(op, (*CHILD, namespace))
    assert len(op.list(CHILD[0])) == 1


NAMELESS = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {}}
LAYOUTS = {
    "retained List": opkit.retain({"kind": "List", "items": [NAMELESS, CLAIM]}),
    "List": {"kind": "List", "items": [NAMELESS, opkit.retain(CLAIM)]},
    "nested list": [opkit.retain(CLAIM)],
}


@pytest.mark.rule("13.16")
@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_retained_child_is_detached_from_within_an_invalid_argument(registry, event_injector, layout):
    @opkit.reconcile(APPS, owns=["configmaps", CHILD[0]], registry=registry)
    async def reconcile(spec, cluster):
        await cluster.sync([LAYOUTS[layout] if spec else CLAIM])

    op = event_injector(registry)
    op.add(*APP, spec={})
    op.settle()
    op.modify(APP, {"spec": {"retain": True}})
    op.drain()
    assert op.calls()[1].error
    assert outlives_owner(op)


@pytest.mark.parametrize("health", [True, False])
@pytest.mark.parametrize("namespace", ["default", "kube-public"])
def test_a_released_child_triggers_an_owner_that_reports_health(registry, event_injector, health, namespace):
    @opkit.reconcile(APPS, owns=["deployments.apps"], health=health, cross_namespace=True, registry=registry)
    async def reconcile(cluster, conditions):
        (stored,) = await cluster.sync([{**deployment("web"), "metadata": {"name": "web", "namespace": namespace}}])
        conditions.set("Ready", opkit.is_ready(stored), "Rollout")

    def readiness():
        op.settle()
        return next(item["status"] for item in op.get(APP).status["conditions"] if item["type"] == "Ready")

    op = event_injector(registry)
    op.add(*APP)
    op.settle()
    web = ("deployments.apps", "web", namespace)
    op.modify(web, KEEP)
    op.settle()
    op.make_ready(web)
    op.restart()
    assert readiness() == "True"
    op.modify_status(web, {"readyReplicas": 0, "availableReplicas": 0})
    assert readiness() == ("False" if health else "True")


@pytest.mark.parametrize("status", [0, 503])
@pytest.mark.parametrize(
    ("before", "expected"),
    [
        ([opkit.retain(CLAIM)], []),
        ([CLAIM], ["Failed to retain PersistentVolumeClaim default/web, which may be deleted with its owner"]),
        ([], ["Failed to check that PersistentVolumeClaim default/web is retained"]),
    ],
    ids=["detached", "attached", "unknown"],
)
def test_an_outage_warns_of_deletion_only_for_an_attached_child(
    registry, event_injector, caplog, before, expected, status
):
    @opkit.reconcile(APPS, owns=["configmaps", CHILD[0]], registry=registry)
    async def reconcile(spec, cluster):
        config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}, "data": dict(spec)}
        await cluster.sync([config, opkit.retain(CLAIM)] if spec else before)

    op = event_injector(registry)
    op.add(*APP, spec={})
    op.settle()
    for fault in (op.fail("apply", "configmaps"), op.fail("get", CHILD[0])):
        fault.once(status=status) if status else fault.unreachable(1)
    op.modify(APP, {"spec": {"version": "2"}})
    op.settle()
    assert [line.partition(":")[0] for line in caplog.messages if "retain" in line] == expected
    assert outlives_owner(op)


@pytest.mark.parametrize("mode", ["single", "sharded"])
def test_a_replica_that_takes_over_releases_a_child(registry, replicas, mode):
    declare(registry)
    settings = opkit.Settings()
    settings.name = "shop"
    settings.leader_election.mode = mode
    group = replicas(registry, n=2, settings=settings)
    group.add(*APP, spec={})
    group.advance(60)
    group.modify(APP, BREAKS["paused"])
    group.advance(1)
    next(replica for replica in group if replica.calls()).kill()
    group.modify(CHILD, KEEP)
    group.advance(120)
    assert outlives_owner(group)


def test_a_sharded_operator_watches_a_retained_child(registry, replicas):
    declare(registry, lambda cluster, owner, secondary: cluster.sync([opkit.retain(CLAIM)]))
    settings = opkit.Settings()
    settings.name = "shop"
    settings.leader_election.mode = "sharded"
    settings.leader_election.cache_all_shards = False
    group = replicas(registry, n=2, settings=settings)
    group.add(*APP, spec={})
    group.advance(60)
    deleted = group.get(CHILD)
    group.delete(CHILD)
    group.advance(5)
    assert group.get(CHILD).uid != deleted.uid
