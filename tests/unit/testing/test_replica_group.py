"""The town: each thing that can go wrong with a replica, and that nobody gets past the judge."""

import asyncio

import pytest

import opkit
from opkit.testing import ReplicaGroup
from opkit.testing._failures import NotSettled
from opkit.testing._replicas.group import Overlap
from opkit.testing._virtual_time import RealSleep

WEBAPPS = ("example.com", "v1", "webapps")


def operator(function, **options):
    """An operator of webapps with one handler."""
    registry = opkit.Registry()
    opkit.reconcile(*WEBAPPS, registry=registry, **options)(function)
    return registry


def copy_of(name, n):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"n": str(n)}}


async def copies(name, spec, cluster):
    """One write for each run."""
    await cluster.apply(copy_of(name, spec["n"]))


async def noop():
    """Content with everything."""


def let_lead(replica_group, leader):
    """Somebody else decides who works."""
    replica_group.advance(0)  # who has not started can't be told
    for replica in replica_group:
        if replica.is_running:
            (replica.operator.gain_lead if replica is leader else replica.operator.lose_lead)()


@pytest.fixture
def replica_group(replicas):
    """Two replicas; the first one leads, and has one object."""
    replica_group = replicas(operator(copies), n=2)
    let_lead(replica_group, replica_group[0])
    replica_group.add("webapps", "shop", spec={"n": 1})
    replica_group.settle()
    return replica_group


SHOP = ("webapps", "shop")


def copied(replica_group):
    return replica_group.get("configmaps", "shop")["data"]["n"]


# Who works.


def test_the_leader_works_alone(replica_group):
    """The others know all objects, and do nothing."""
    assert copied(replica_group) == "1"
    assert replica_group.leader is replica_group[0]
    assert [len(replica.calls("copies")) for replica in replica_group] == [1, 0]
    assert replica_group[1].operator.knows("webapps", "shop", "default")


def test_calls_are_those_of_all(replica_group):
    """In order, with who made them in the timeline."""
    let_lead(replica_group, replica_group[1])
    replica_group.settle()
    assert [call.outcome for call in replica_group.calls(ref=SHOP)] == ["success", "success"]
    assert "pod-1  call copies for default/shop" in replica_group.timeline()


def test_another_one_joins(replica_group):
    """It has a pod of its own, and comes to know everything."""
    joined = replica_group.join()
    let_lead(replica_group, joined)
    replica_group.settle()
    assert (len(replica_group), joined.name, len(joined.calls())) == (3, "pod-2", 1)


# The judge.


def test_two_leaders_are_an_overlap(replica_group):
    """Whether they do the same at the same moment or not."""
    replica_group[1].operator.gain_lead()
    with pytest.raises(Overlap, match=r"(?s)pod-1 runs copies for default/shop, while pod-0 may work on .*pod-0  call"):
        replica_group.settle()


def test_a_write_that_arrives_too_late_is_an_overlap(replica_group):
    """Its sender was right when it sent it, and is not any more."""
    replica_group._network.latency = iter(
        [0.01, 0.01, 5.0, *[0.01] * 100]
    ).__next__  # both hear of it; the write is slow
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.advance(0.1)
    replica_group[0].kill()
    let_lead(replica_group, replica_group[1])
    with pytest.raises(Overlap, match=r"pod-0 writes configmaps default/shop \(apply\), while pod-1 may work"):
        replica_group.advance(10)


def test_an_overlap_is_told_once(replica_group):
    """A test that expects it goes on."""
    replica_group[1].operator.gain_lead()
    with pytest.raises(Overlap):
        replica_group.settle()
    replica_group[1].operator.lose_lead()
    replica_group.settle()


def test_leases_and_events_are_free(replicas):
    """Everybody has to write them at any time."""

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


def test_what_nobody_reconciles_is_found(replica_group):
    """An object that has changed since its last run, or has had none."""
    replica_group.check_served()
    replica_group[0].operator.lose_lead()
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.advance(10)
    assert list(replica_group._served.missing(replica_group.store, replica_group._plan)) == [
        "webapps default/shop is at generation 2, last reconciled by copies at generation 1"
    ]
    replica_group[1].operator.gain_lead()
    replica_group.check_served()


# What goes wrong with a replica.


def test_a_killed_replica_does_nothing_any_more(replica_group):
    """But what it has sent arrives, though nobody waits for the answer."""
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.advance(0.015)
    assert replica_group[0].calls()[-1].outcome is None and copied(replica_group) == "1"
    replica_group[0].kill()
    replica_group.advance(1)
    assert copied(replica_group) == "2"
    assert not replica_group[0].is_running and replica_group.leader is None


def test_a_restart_begins_anew_in_the_same_pod(replica_group):
    """It lists everything, and reconciles it."""
    replica_group[0].restart()
    replica_group.settle()
    assert replica_group[0].name == "pod-0" and len(replica_group[0].calls()) == 2


def test_a_replica_stops_in_order(replicas):
    """Its runs end first."""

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


def test_nothing_runs_in_a_pause(replicas):
    """Afterwards everything that became due is late at once, and the clock shows it."""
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


def test_what_was_sent_before_a_pause_arrives(replica_group):
    """A process can't take back what has left it."""
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.advance(0.015)
    replica_group[0].pause()
    replica_group.advance(1)
    assert copied(replica_group) == "2" and replica_group[0].calls()[-1].outcome is None
    replica_group[0].resume()
    replica_group.settle()
    assert replica_group[0].calls()[-1].outcome == "success"


@pytest.mark.parametrize(("rate", "runs"), [(1.0, 6), (2.0, 12), (0.5, 3)])
def test_clocks_run_at_rates_of_their_own(replicas, rate, runs):
    """Its timers follow them."""

    async def again():
        return opkit.success(requeue_after=10)

    replica_group = replicas(operator(again), n=1)
    replica_group[0].drift(rate)
    replica_group.add("webapps", "shop")
    replica_group.advance(59)
    assert len(replica_group.calls()) == runs


def test_the_time_of_day_is_set(replicas):
    """For one replica, its next process included; its timers take no notice."""
    seen = []

    async def looks(now):
        seen.append(now.hour)
        return opkit.success(requeue_after=60)

    replica_group = replicas(operator(looks), n=1)
    replica_group.add("webapps", "shop")
    replica_group.advance(1)
    replica_group[0].set_clock(7200)
    replica_group.advance(60)
    replica_group[0].restart()
    replica_group.advance(1)
    assert seen == [0, 2, 2]


def test_requests_that_are_cut_off_arrive_later(replica_group):
    """What the replica is told still comes."""
    replica_group[0].cut(20, replies=False)
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.advance(19)
    assert len(replica_group[0].calls()) == 2 and copied(replica_group) == "1"
    replica_group.settle()
    assert copied(replica_group) == "2" and replica_group.now >= 20


def test_replies_that_are_cut_off_arrive_later(replica_group):
    """What was asked for is done, and the replica does not know."""
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.advance(0.015)
    replica_group[0].cut(requests=False)
    replica_group.advance(20)
    assert copied(replica_group) == "2" and replica_group[0].calls()[-1].outcome is None
    replica_group[0].heal()
    replica_group.settle()
    assert replica_group[0].calls()[-1].outcome == "success"


def test_a_request_that_is_given_up_is_taken_back(replicas):
    """As the real client does it, by closing the connection; what is there already is done."""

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


def test_watches_go_on_after_a_cut(replica_group):
    """What they have missed comes in its order."""
    replica_group[0].cut(20)
    for n in (2, 3, 4):
        replica_group.modify(SHOP, {"spec": {"n": n}})
        replica_group.advance(1)
    replica_group.settle()
    assert copied(replica_group) == "4"


def test_a_silent_watch_is_begun_again(replica_group):
    """After so many seconds without a bookmark the connection counts as dead."""
    replica_group[1].cut(requests=False)
    replica_group.advance(200)
    replica_group.add("webapps", "other", spec={"n": 1})
    assert replica_group[1].operator.streams()[0].failures > 0
    replica_group[1].heal()
    replica_group.settle()
    assert replica_group[1].operator.knows("webapps", "other", "default")


# What goes wrong with everybody.


@pytest.mark.opkit_interleavings(5)
def test_settle_waits_for_a_watch_that_was_never_answered(replica_group):
    """Asked for in a cut, and lost in a pause: what changes meanwhile is heard of once its patience has ended."""
    replica_group[0].cut(requests=True, replies=False)
    replica_group.api.down()
    replica_group.advance(2)  # the server has closed the watch, and its successor does not arrive
    replica_group[0].pause()
    replica_group.api.up()
    replica_group[0].heal()
    replica_group[0].resume()
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.check_served()
    assert copied(replica_group) == "2"


@pytest.mark.opkit_interleavings(5)
def test_the_api_server_can_be_down(replica_group):
    """Requests fail or hang, watches end; afterwards all goes on."""
    replica_group.api.down(40)
    replica_group.modify(SHOP, {"spec": {"n": 2}})
    replica_group.advance(39)
    assert copied(replica_group) == "1"
    replica_group.settle()
    assert copied(replica_group) == "2"


def test_leases_are_changed_by_hand(replica_group):
    """With or without a holder."""
    lease = replica_group.lease("mine")
    assert lease.holder == ""
    replica_group.add("leases", "mine", spec={"holderIdentity": "pod-0"})
    assert lease.holder == "pod-0"
    lease.edit(holderIdentity="me")
    assert lease.holder == "me"
    lease.delete()
    assert not replica_group.exists("leases", "mine")


def test_requests_fail_on_demand(replica_group):
    """As with the event injector."""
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


def test_a_seed_makes_one_history():
    """Each its own."""
    assert history(7) == history(7)
    assert len({history(seed) for seed in range(5)}) == 5


def test_drain_waits_for_no_timer(replicas):
    """Only for what is under way."""

    async def again():
        return opkit.success(requeue_after=10)

    replica_group = replicas(operator(again), n=1)
    replica_group.add("webapps", "shop")
    replica_group.drain()
    assert len(replica_group.calls()) == 1 and replica_group.now < 1


def test_settle_says_who_has_something_left(replicas):
    """And raises, if that does not end."""

    async def again():
        return opkit.success(requeue_after=10)

    replica_group = replicas(operator(again), n=1)
    replica_group.add("webapps", "shop")
    with pytest.raises(NotSettled, match=r"within 100 s of virtual time: pod-0 has a run that is due in \d"):
        replica_group.settle(within=100)


def test_settle_waits_for_a_leader(replica_group):
    """Without one nothing is at rest."""
    replica_group[0].operator.lose_lead()
    with pytest.raises(NotSettled, match="there is no leader"):
        replica_group.settle(within=100)


def test_real_sleeps_fail_the_test(replicas):
    """As with the event injector."""

    def sleeps():
        import time

        time.sleep(0.001)

    replica_group = replicas(operator(sleeps), n=1)
    replica_group.add("webapps", "shop")
    with pytest.raises(RealSleep, match="sleeps"):
        replica_group.settle()


def test_a_town_works_in_a_running_loop():
    """As in tests that are async themselves."""

    async def test():
        with ReplicaGroup(operator(copies), n=1) as replica_group:
            replica_group.add("webapps", "shop", spec={"n": 1})
            replica_group.settle()
            return copied(replica_group)

    assert asyncio.run(test()) == "1"
