"""Test that no handler gets a state older than one that the operator has acted on."""

import asyncio

import kubernetes
import pytest

import opkit
from opkit import Role
from tests.unit.leaderelection.operators.test_ring import sharded
from tests.unit.sharedqueue.group import Group

BUCKETS = ("example.com", "v1", "buckets")


@pytest.fixture
def made(registry):
    """Declare the obvious handler for an external resource, and return the IDs that it creates."""
    made = []

    @opkit.reconcile(*BUCKETS, registry=registry)
    async def reconcile(status, patch):
        if not status.get("id"):
            made.append(f"b{len(made)}")
            patch.status["id"] = made[-1]

    return made


def stalled_standby(op):
    """Make the operator a standby that has cached one Bucket, and whose watch then stalls."""
    op.lose_leadership()
    bucket = op.add("buckets", "b", spec={})
    op.watch("buckets").silence()
    return bucket


@pytest.mark.rule("11.4", "1.17")
@pytest.mark.parametrize("relist", ["works", "fails", "hangs"])
def test_a_new_leader_sees_what_the_old_one_stored(event_injector, registry, made, relist):
    op = event_injector(registry)
    bucket = stalled_standby(op)
    op.modify_status(bucket, {"id": "old"})
    if relist == "fails":
        op.fail("list", "buckets").times(100, 503)
    elif relist == "hangs":
        op.fail("list", "buckets").delay(500)
    op.gain_leadership()
    op.advance(40)
    assert (made, op.get(bucket).status, len(op.calls())) == ([], {"id": "old"}, 1)


@pytest.mark.rule("11.4")
def test_a_takeover_costs_a_list_and_no_read_of_each_object(event_injector, registry, made):
    op = event_injector(registry)
    stalled_standby(op)
    op.fail("list", "buckets").delay(3)
    op.fail("get", "buckets").times(100, 500)
    op.gain_leadership()
    op.advance(2)
    assert not op.calls()
    op.advance(2)
    assert made == ["b0"]


def test_a_new_leader_does_not_clean_up_what_the_old_one_deleted(event_injector, registry, made):
    deleted = []

    @opkit.delete(*BUCKETS, registry=registry)
    def gone(name):
        deleted.append(name)

    op = event_injector(registry)
    op.delete(stalled_standby(op))
    successor = op.add("buckets", "b", spec={}, status={"id": "successor"})
    op.gain_leadership()
    op.settle()
    assert (made, deleted) == ([], [])
    op.delete(successor)
    op.settle()
    assert deleted == ["b"]


@pytest.mark.full
@pytest.mark.rule("11.4")
@pytest.mark.parametrize("warm", [True, False])
def test_a_new_shard_owner_sees_what_the_old_one_stored(replicas, registry, made, warm):
    group = replicas(registry, n=2, settings=sharded(cache_all_shards=warm))
    group.settle()
    buckets = [group.add("buckets", f"b{number}", spec={}) for number in range(8)]
    group.fail("patch", "buckets", "status").delay(1, 8)
    group.advance(0.5)
    (watch,) = group[1].operator._internals.manager.watches.streams()
    lists, sink = watch.statistics().lists, watch._sink
    watch._sink = lambda batch: watch.statistics().lists > lists and sink(batch)  # stalled until its next list
    group.advance(10)
    group[0].stop()
    group.settle()
    assert sorted(group.get(one).status["id"] for one in buckets) == sorted(made)
    assert {call.name for call in group[1].calls()} == {one.name for one in buckets}


@pytest.mark.rule("1.17")
def test_a_finalizer_is_not_called_for_an_object_that_has_a_successor(event_injector, registry, made):
    @opkit.finalizer(*BUCKETS, name="example.com/cleanup", registry=registry)
    async def cleanup(name, attempt, cluster):
        if attempt == 1:
            raise opkit.TemporaryError("not yet", delay=5)
        await cluster.delete("configmaps", name)

    op = event_injector(registry)
    old = op.add("buckets", "b", spec={})
    op.drain()
    op.delete(old)
    op.watch("buckets").silence()
    op.modify(old, {"metadata": {"finalizers": None}})
    op.add("buckets", "b", spec={})
    data = op.add("configmaps", "b", data={"rows": "42"})
    op.advance(200)
    assert op.exists(data) and len(op.calls("cleanup")) == 1


@pytest.mark.rule("1.17")
def test_an_object_is_listed_by_name_if_the_role_lacks_get(event_injector, registry, made):
    @opkit.finalizer(*BUCKETS, registry=registry)
    async def cleanup(): ...

    op = event_injector(registry)
    bucket = op.add("buckets", "b", spec={})
    op.drain()
    op.fail("get", "buckets").times(100, 403)
    op.delete(bucket)
    op.drain()
    assert not op.exists(bucket)


@pytest.mark.rule("1.17")
@pytest.mark.parametrize("client", ["lost response", "kubernetes"])
def test_a_run_sees_the_previous_runs_own_write_although_the_watch_lags(event_injector, registry, client):
    made = []

    @opkit.reconcile(*BUCKETS, registry=registry)
    def reconcile(name, status, cluster, api: kubernetes.client.ApiClient):
        if status.get("id"):
            return None
        made.append("b0")
        if client == "kubernetes":
            custom = kubernetes.client.CustomObjectsApi(api)
            custom.patch_namespaced_custom_object_status(
                *BUCKETS[:2], "default", "buckets", name, {"status": {"id": "b0"}}
            )
        else:
            cluster.patch_status("buckets", name, None, {"id": "b0"})
        return opkit.success(requeue_after=1)

    op = event_injector(registry)
    op.drain()
    op.add("buckets", "b", spec={})
    if client == "lost response":
        op.fail("patch", "buckets", "status").reply_lost()
    with op.pause("reconcile"):
        op.watch("buckets").silence()
    op.advance(20)
    assert made == ["b0"] and len(op.calls()) == 2


@pytest.mark.rule("1.17")
def test_a_run_from_a_shared_queue_does_not_trust_its_watch(registry, made):
    with Group(registry, role=Role.ALL) as op:
        bucket = op.add("buckets", "b", spec={})
        op.advance(1)
        op.watch("buckets").silence()
        op.modify_status(bucket, {"id": None})
        op.trigger(bucket)
        op.advance(1)
        assert made == ["b0", "b1"]


@pytest.mark.rule("1.17")
def test_a_controller_whose_watch_lags_skips_what_another_has_left_behind(event_injector, registry):
    seen = []
    for name, selector in (("all", None), ("gold", "tier=gold")):
        options = {"controller": name, "label_selector": selector, "registry": registry}
        opkit.reconcile(*BUCKETS, **options)(lambda spec: seen.append(spec["n"]))
    op = event_injector(registry)
    lagging, _ = op.watch("buckets")._streams
    lagging.is_held = True
    bucket = op.add("buckets", "b", spec={"n": 1}, labels={"tier": "gold"})
    first = op.get(bucket)
    op.modify(bucket, {"spec": {"n": 2}})
    op.drain()
    lagging.is_held, lagging.is_silent = False, True
    lagging.injected.append(("ADDED", first))
    lagging.wake()
    op.drain()
    assert seen == [2, 2]


def test_a_steady_reconcile_sends_no_request(event_injector, registry):
    @opkit.reconcile(*BUCKETS, owns=["configmaps"], registry=registry)
    async def reconcile(name, cluster, patch):
        await cluster.sync([{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"a": "b"}}])
        await asyncio.sleep(0.1)
        patch.status["ready"] = True

    @opkit.finalizer(*BUCKETS, registry=registry)
    async def cleanup(): ...

    op = event_injector(registry)
    bucket = op.add("buckets", "b", spec={})
    op.settle()
    written = len(op.writes())
    op.fail("get").times(100, 500)
    op.restart()
    op.settle()
    op.trigger(bucket)
    op.settle()
    assert [call.outcome for call in op.calls()] == ["success"] * 3 and len(op.writes()) == written
