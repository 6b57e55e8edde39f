"""Test the fault injection and overlap detection of `ReplicaGroup`."""

import asyncio

import pytest

import opkit
from opkit.testing import NotSettled, Overlap, ReplicaGroup
from tests.support.internals import RealSleep
from tests.support.sizes import cases

WEBAPPS = ("example.com", "v1", "webapps")


def operator(function, **options):
    """Return a registry with one handler for WebApps."""
    registry = opkit.Registry()
    opkit.reconcile(*WEBAPPS, registry=registry, **options)(function)
    return registry


def copy_of(name, n):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"n": str(n)}}


async def copies(name, spec, cluster):
    """Write one ConfigMap per run."""
    await cluster.apply(copy_of(name, spec["n"]))


async def noop():
    """Do nothing."""


def let_lead(replica_group, leader):
    """Make one replica the leader, bypassing the election."""
    replica_group.advance(0)  # start the replicas first
    for replica in replica_group:
        if replica.is_running:
            (replica.operator.gain_lead if replica is leader else replica.operator.lose_lead)()


@pytest.fixture
def replica_group(replicas):
    """Return two replicas, of which the first leads and has reconciled one object."""
    replica_group = replicas(operator(copies), n=2)
    let_lead(replica_group, replica_group[0])
    replica_group.add("webapps", "shop", spec={"n": 1})
    replica_group.settle()
    return replica_group


SHOP = ("webapps", "shop")


def copied(replica_group):
    return replica_group.get("configmaps", "shop")["data"]["n"]


# Leadership.


def test_only_the_leader_reconciles_and_the_standby_caches(replica_group):
    assert copied(replica_group) == "1"
    assert replica_group.leader is replica_group[0]
    assert [len(replica.calls("copies")) for replica in replica_group] == [1, 0]
    assert replica_group[1].operator.knows("webapps", "shop", "default")


def test_calls_and_timeline_cover_all_replicas(replica_group):
    let_lead(replica_group, replica_group[1])
    replica_group.settle()
    assert [call.outcome for call in replica_group.calls(ref=SHOP)] == ["success", "success"]
    assert "pod-1  call copies for default/shop" in replica_group.timeline()


def test_joined_replica_gets_its_own_pod_and_can_lead(replica_group):
    joined = replica_group.join()
    let_lead(replica_group, joined)
    replica_group.settle()
    assert (len(replica_group), joined.name, len(joined.calls())) == (3, "pod-2", 1)


# Overlap detection.


def test_two_leaders_are_an_overlap(replica_group):
    """Their runs need not coincide in time."""
    replica_group[1].operator.gain_lead()
    with pytest.raises(Overlap, match=r"(?s)pod-1 runs copies for default/shop, while pod-0 may work on .*pod-0  call"):
        replica_group.settle()


def test_write_that_arrives_after_a_failover_is_an_overlap(replica_group):
    replica_group._network.latency = iter(
        [0.01, 0.01, 5.0, *[0.01] * 100]
    ).__next__  # two fast events, then a slow write
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.advance(0.1)
    replica_group[0].kill()
    let_lead(replica_group, replica_group[1])
    with pytest.raises(Overlap, match=r"pod-0 writes configmaps default/shop \(apply\), while pod-1 may work"):
        replica_group.advance(10)


def test_overlap_is_raised_once(replica_group):
    replica_group[1].operator.gain_lead()
    with pytest.raises(Overlap):
        replica_group.settle()
    replica_group[1].operator.lose_lead()
    replica_group.settle()


def test_any_replica_may_write_leases(replicas):

    @opkit.startup(registry=(registry := operator(noop)))
    async def announce():
        pass

    replica_group = replicas(registry, n=2)
    replica_group.advance(0.1)
    leases = replica_group._names.resource("leases")
    writes = [one.process.cluster.create(leases, {"metadata": {"name": one.name}}, "default") for one in replica_group]
    for replica, write in zip(replica_group, writes, strict=True):
        replica.loop.create_task(write)
    replica_group.settle()
    assert [replica_group.exists("leases", replica.name) for replica in replica_group] == [True, True]


def test_unreconciled_generation_is_detected(replica_group):
    replica_group.check_reconciled()
    replica_group[0].operator.lose_lead()
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.advance(10)
    assert list(replica_group._served.missing(replica_group.store, replica_group._plan)) == [
        "webapps default/shop is at generation 2, but controller copies last reconciled the object at generation 1"
    ]
    replica_group[1].operator.gain_lead()
    replica_group.check_reconciled()


# Faults of one replica.


def test_killed_replica_stops_but_its_sent_request_arrives(replica_group):
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.advance(0.015)
    assert replica_group[0].calls()[-1].outcome is None and copied(replica_group) == "1"
    replica_group[0].kill()
    replica_group.advance(1)
    assert copied(replica_group) == "2"
    assert not replica_group[0].is_running and replica_group.leader is None


def test_restart_keeps_the_pod_name_and_reconciles_again(replica_group):
    replica_group[0].restart()
    replica_group.settle()
    assert replica_group[0].name == "pod-0" and len(replica_group[0].calls()) == 2


def test_stop_waits_for_running_handlers(replicas):

    async def slow(cluster, name):
        await asyncio.sleep(10)
        await cluster.apply(copy_of(name, 1))

    replica_group = replicas(operator(slow), n=1)
    replica_group.add("webapps", "shop")
    replica_group.advance(1)
    replica_group[0].stop()
    replica_group.advance(5)
    assert replica_group[0].is_running
    replica_group.advance(10)
    assert not replica_group[0].is_running and copied(replica_group) == "1"


def test_paused_replica_runs_its_timers_late(replicas):
    seen = []

    async def sleeps():
        loop = asyncio.get_running_loop()
        await asyncio.sleep(1)
        seen.append(loop.time())
        await asyncio.sleep(1)
        seen.append(loop.time())

    replica_group = replicas(operator(sleeps), n=1)
    replica_group.add("webapps", "shop")
    replica_group.advance(0.5)
    replica_group[0].pause(60)
    replica_group.advance(59)
    assert seen == []
    replica_group.settle()
    assert seen == pytest.approx([60.5, 61.5])


def test_request_sent_before_a_pause_arrives(replica_group):
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.advance(0.015)
    replica_group[0].pause()
    replica_group.advance(1)
    assert copied(replica_group) == "2" and replica_group[0].calls()[-1].outcome is None
    replica_group[0].resume()
    replica_group.settle()
    assert replica_group[0].calls()[-1].outcome == "success"


@pytest.mark.parametrize(("rate", "runs"), [(1.0, 6), (2.0, 12), (0.5, 3)])
def test_timers_follow_the_replicas_clock_drift(replicas, rate, runs):

    async def again():
        return opkit.success(requeue_after=10)

    replica_group = replicas(operator(again), n=1)
    replica_group[0].drift(rate)
    replica_group.add("webapps", "shop")
    replica_group.advance(59)
    assert len(replica_group.calls()) == runs


def test_wall_clock_offset_survives_a_restart_and_spares_timers(replicas):
    seen = []

    async def reads_clock(now):
        seen.append(now.hour)
        return opkit.success(requeue_after=60)

    replica_group = replicas(operator(reads_clock), n=1)
    replica_group.add("webapps", "shop")
    replica_group.advance(1)
    replica_group[0].set_clock(7200)
    replica_group.advance(60)
    replica_group[0].restart()
    replica_group.advance(1)
    assert seen == [0, 2, 2]


def test_requests_held_by_a_partition_arrive_after_it(replica_group):
    """Watch events still reach the replica."""
    replica_group[0].cut(20, replies=False)
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.advance(19)
    assert len(replica_group[0].calls()) == 2 and copied(replica_group) == "1"
    replica_group.settle()
    assert copied(replica_group) == "2" and replica_group.now >= 20


def test_responses_held_by_a_partition_arrive_after_it(replica_group):
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.advance(0.015)
    replica_group[0].cut(requests=False)
    replica_group.advance(20)
    assert copied(replica_group) == "2" and replica_group[0].calls()[-1].outcome is None
    replica_group[0].heal()
    replica_group.settle()
    assert replica_group[0].calls()[-1].outcome == "success"


def test_cancelled_request_that_has_not_arrived_is_dropped(replicas):
    """The real client achieves this by closing the connection."""

    given_up = []

    async def hasty(name, cluster):
        try:
            async with asyncio.timeout(5):
                await cluster.apply(copy_of(name, 1))
        except TimeoutError:
            given_up.append(name)

    replica_group = replicas(operator(hasty), n=1)
    replica_group.add("webapps", "shop")
    replica_group.advance(0.035)
    replica_group[0].cut(20, replies=False)
    replica_group.settle()
    assert given_up == ["shop"]
    assert not replica_group.exists("configmaps", "shop")


def test_watch_catches_up_after_a_partition(replica_group):
    replica_group[0].cut(20)
    for n in (2, 3, 4):
        replica_group.modify(SHOP, {"spec": {"n": n}})
        replica_group.advance(1)
    replica_group.settle()
    assert copied(replica_group) == "4"


def test_silent_watch_is_restarted(replica_group):
    replica_group[1].cut(requests=False)
    replica_group.advance(200)
    replica_group.add("webapps", "other", spec={"n": 1})
    assert replica_group[1].operator.streams()[0].failures > 0
    replica_group[1].heal()
    replica_group.settle()
    assert replica_group[1].operator.knows("webapps", "other", "default")


# Faults that affect all replicas.


@pytest.mark.opkit_interleavings(cases(5))
def test_settle_waits_for_a_watch_request_that_got_no_response(replica_group):
    """The request is lost during a pause, so the change is seen only after the watch times out."""
    replica_group[0].cut(requests=True, replies=False)
    replica_group.api.down()
    replica_group.advance(2)  # the server has closed the watch, and the next request is held back
    replica_group[0].pause()
    replica_group.api.up()
    replica_group[0].heal()
    replica_group[0].resume()
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.check_reconciled()
    assert copied(replica_group) == "2"


@pytest.mark.opkit_interleavings(cases(5))
def test_replicas_recover_from_an_api_server_outage(replica_group):
    replica_group.api.down(40)
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.advance(39)
    assert copied(replica_group) == "1"
    replica_group.settle()
    assert copied(replica_group) == "2"


def test_lease_can_be_read_edited_and_deleted(replica_group):
    lease = replica_group.lease("mine")
    assert lease.holder == ""
    replica_group.add("leases", "mine", spec={"holderIdentity": "pod-0"})
    assert lease.holder == "pod-0"
    lease.edit(holderIdentity="me")
    assert lease.holder == "me"
    lease.delete()
    assert not replica_group.exists("leases", "mine")


def test_request_failures_can_be_injected(replica_group):
    replica_group.fail("apply", "configmaps").once(status=500)
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.settle()
    assert [call.outcome for call in replica_group.calls()[1:]] == ["failure", "success"] and copied(
        replica_group
    ) == "2"


# Time.


def history(seed):
    with ReplicaGroup(operator(copies), n=2, seed=seed) as replica_group:
        let_lead(replica_group, replica_group[0])
        for number in range(10):
            replica_group.add("webapps", f"shop-{number}", spec={"n": number})
        replica_group.settle()
        return replica_group.timeline()


@pytest.mark.full
def test_seed_determines_the_timeline():
    assert history(7) == history(7)
    assert len({history(seed) for seed in range(5)}) == 5


def test_drain_does_not_wait_for_timers(replicas):

    async def again():
        return opkit.success(requeue_after=10)

    replica_group = replicas(operator(again), n=1)
    replica_group.add("webapps", "shop")
    replica_group.drain()
    assert len(replica_group.calls()) == 1 and replica_group.now < 1


def test_settle_timeout_names_the_replica_with_pending_work(replicas):

    async def again():
        return opkit.success(requeue_after=10)

    replica_group = replicas(operator(again), n=1)
    replica_group.add("webapps", "shop")
    with pytest.raises(
        NotSettled, match=r"within 100 s of virtual time: replica pod-0 has a reconcile that is due in \d"
    ):
        replica_group.settle(within=100)


def test_settle_waits_for_a_leader(replica_group):
    replica_group[0].operator.lose_lead()
    with pytest.raises(NotSettled, match="there is no leader"):
        replica_group.settle(within=100)


def test_real_sleeps_fail_the_test(replicas):

    def sleeps():
        import time

        time.sleep(0.001)

    replica_group = replicas(operator(sleeps), n=1)
    replica_group.add("webapps", "shop")
    with pytest.raises(RealSleep, match="sleeps"):
        replica_group.settle()


def test_replica_group_works_inside_a_running_event_loop():

    async def test():
        with ReplicaGroup(operator(copies), n=1) as replica_group:
            replica_group.add("webapps", "shop", spec={"n": 1})
            replica_group.settle()
            return copied(replica_group)

    assert asyncio.run(test()) == "1"
