"""The town: each thing that can go wrong with a replica, and that nobody gets past the judge."""

import asyncio

import pytest

import opkit
from opkit.testing import Town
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


def let_lead(town, leader):
    """Somebody else decides who works."""
    town.advance(0)  # who has not started can't be told
    for replica in town:
        if replica.is_running:
            (replica.operator.gain_lead if replica is leader else replica.operator.lose_lead)()


@pytest.fixture
def town(replicas):
    """Two replicas; the first one leads, and has one object."""
    town = replicas(operator(copies), n=2)
    let_lead(town, town[0])
    town.add("webapps", "shop", spec={"n": 1})
    town.settle()
    return town


SHOP = ("webapps", "shop")


def copied(town):
    return town.get("configmaps", "shop")["data"]["n"]


# Who works.


def test_the_leader_works_alone(town):
    """The others know all objects, and do nothing."""
    assert copied(town) == "1"
    assert town.leader is town[0]
    assert [len(replica.calls("copies")) for replica in town] == [1, 0]
    assert town[1].operator.knows("webapps", "shop", "default")


def test_calls_are_those_of_all(town):
    """In order, with who made them in the timeline."""
    let_lead(town, town[1])
    town.settle()
    assert [call.outcome for call in town.calls(ref=SHOP)] == ["success", "success"]
    assert "pod-1  call copies for default/shop" in town.timeline()


def test_another_one_joins(town):
    """It has a pod of its own, and comes to know everything."""
    joined = town.join()
    let_lead(town, joined)
    town.settle()
    assert (len(town), joined.name, len(joined.calls())) == (3, "pod-2", 1)


# The judge.


def test_two_leaders_are_an_overlap(town):
    """Whether they do the same at the same moment or not."""
    town[1].operator.gain_lead()
    with pytest.raises(Overlap, match=r"(?s)pod-1 runs copies for default/shop, while pod-0 may work on .*pod-0  call"):
        town.settle()


def test_a_write_that_arrives_too_late_is_an_overlap(town):
    """Its sender was right when it sent it, and is not any more."""
    town._network.latency = iter([0.01, 0.01, 5.0, *[0.01] * 100]).__next__  # both hear of it; the write is slow
    town.modify(SHOP, {"spec": {"n": 2}})
    town.advance(0.1)
    town[0].kill()
    let_lead(town, town[1])
    with pytest.raises(Overlap, match=r"pod-0 writes configmaps default/shop \(apply\), while pod-1 may work"):
        town.advance(10)


def test_an_overlap_is_told_once(town):
    """A test that expects it goes on."""
    town[1].operator.gain_lead()
    with pytest.raises(Overlap):
        town.settle()
    town[1].operator.lose_lead()
    town.settle()


def test_leases_and_events_are_free(replicas):
    """Everybody has to write them at any time."""

    @opkit.startup(registry=(registry := operator(noop)))
    async def announce():
        pass

    town = replicas(registry, n=2)
    town.advance(0.1)
    leases = town._names.resource("leases")
    writes = [one.process.cluster.create(leases, {"metadata": {"name": one.name}}, "default") for one in town]
    for replica, write in zip(town, writes, strict=True):
        replica.loop.create_task(write)
    town.settle()
    assert [town.exists("leases", replica.name) for replica in town] == [True, True]


def test_what_nobody_reconciles_is_found(town):
    """An object that has changed since its last run, or has had none."""
    town.check_served()
    town[0].operator.lose_lead()
    town.modify(SHOP, {"spec": {"n": 2}})
    town.advance(10)
    assert list(town._served.missing(town.store, town._plan)) == [
        "webapps default/shop is at generation 2, last reconciled by copies at generation 1"
    ]
    town[1].operator.gain_lead()
    town.check_served()


# What goes wrong with a replica.


def test_a_killed_replica_does_nothing_any_more(town):
    """But what it has sent arrives, though nobody waits for the answer."""
    town.modify(SHOP, {"spec": {"n": 2}})
    town.advance(0.015)
    assert town[0].calls()[-1].outcome is None and copied(town) == "1"
    town[0].kill()
    town.advance(1)
    assert copied(town) == "2"
    assert not town[0].is_running and town.leader is None


def test_a_restart_begins_anew_in_the_same_pod(town):
    """It lists everything, and reconciles it."""
    town[0].restart()
    town.settle()
    assert town[0].name == "pod-0" and len(town[0].calls()) == 2


def test_a_replica_stops_in_order(replicas):
    """Its runs end first."""

    async def slow(cluster, name):
        await asyncio.sleep(10)
        await cluster.apply(copy_of(name, 1))

    town = replicas(operator(slow), n=1)
    town.add("webapps", "shop")
    town.advance(1)
    town[0].stop()
    town.advance(5)
    assert town[0].is_running
    town.advance(10)
    assert not town[0].is_running and copied(town) == "1"


def test_nothing_runs_in_a_pause(replicas):
    """Afterwards everything that became due is late at once, and the clock shows it."""
    seen = []

    async def sleeps():
        loop = asyncio.get_running_loop()
        await asyncio.sleep(1)
        seen.append(loop.time())
        await asyncio.sleep(1)
        seen.append(loop.time())

    town = replicas(operator(sleeps), n=1)
    town.add("webapps", "shop")
    town.advance(0.5)
    town[0].pause(60)
    town.advance(59)
    assert seen == []
    town.settle()
    assert seen == pytest.approx([60.5, 61.5])


def test_what_was_sent_before_a_pause_arrives(town):
    """A process can't take back what has left it."""
    town.modify(SHOP, {"spec": {"n": 2}})
    town.advance(0.015)
    town[0].pause()
    town.advance(1)
    assert copied(town) == "2" and town[0].calls()[-1].outcome is None
    town[0].resume()
    town.settle()
    assert town[0].calls()[-1].outcome == "success"


@pytest.mark.parametrize(("rate", "runs"), [(1.0, 6), (2.0, 12), (0.5, 3)])
def test_clocks_run_at_rates_of_their_own(replicas, rate, runs):
    """Its timers follow them."""

    async def again():
        return opkit.success(requeue_after=10)

    town = replicas(operator(again), n=1)
    town[0].drift(rate)
    town.add("webapps", "shop")
    town.advance(59)
    assert len(town.calls()) == runs


def test_the_time_of_day_is_set(replicas):
    """For one replica, its next process included; its timers take no notice."""
    seen = []

    async def looks(now):
        seen.append(now.hour)
        return opkit.success(requeue_after=60)

    town = replicas(operator(looks), n=1)
    town.add("webapps", "shop")
    town.advance(1)
    town[0].set_clock(7200)
    town.advance(60)
    town[0].restart()
    town.advance(1)
    assert seen == [0, 2, 2]


def test_requests_that_are_cut_off_arrive_later(town):
    """What the replica is told still comes."""
    town[0].cut(20, replies=False)
    town.modify(SHOP, {"spec": {"n": 2}})
    town.advance(19)
    assert len(town[0].calls()) == 2 and copied(town) == "1"
    town.settle()
    assert copied(town) == "2" and town.now >= 20


def test_replies_that_are_cut_off_arrive_later(town):
    """What was asked for is done, and the replica does not know."""
    town.modify(SHOP, {"spec": {"n": 2}})
    town.advance(0.015)
    town[0].cut(requests=False)
    town.advance(20)
    assert copied(town) == "2" and town[0].calls()[-1].outcome is None
    town[0].heal()
    town.settle()
    assert town[0].calls()[-1].outcome == "success"


def test_a_request_that_is_given_up_is_taken_back(replicas):
    """As the real client does it, by closing the connection; what is there already is done."""

    given_up = []

    async def hasty(name, cluster):
        try:
            async with asyncio.timeout(5):
                await cluster.apply(copy_of(name, 1))
        except TimeoutError:
            given_up.append(name)

    town = replicas(operator(hasty), n=1)
    town.add("webapps", "shop")
    town.advance(0.035)
    town[0].cut(20, replies=False)
    town.settle()
    assert given_up == ["shop"]
    assert not town.exists("configmaps", "shop")


def test_watches_go_on_after_a_cut(town):
    """What they have missed comes in its order."""
    town[0].cut(20)
    for n in (2, 3, 4):
        town.modify(SHOP, {"spec": {"n": n}})
        town.advance(1)
    town.settle()
    assert copied(town) == "4"


def test_a_silent_watch_is_begun_again(town):
    """After so many seconds without a bookmark the connection counts as dead."""
    town[1].cut(requests=False)
    town.advance(200)
    town.add("webapps", "other", spec={"n": 1})
    assert town[1].operator.streams()[0].failures > 0
    town[1].heal()
    town.settle()
    assert town[1].operator.knows("webapps", "other", "default")


# What goes wrong with everybody.


@pytest.mark.opkit_interleavings(5)
def test_settle_waits_for_a_watch_that_was_never_answered(town):
    """Asked for in a cut, and lost in a pause: what changes meanwhile is heard of once its patience has ended."""
    town[0].cut(requests=True, replies=False)
    town.api.down()
    town.advance(2)  # the server has closed the watch, and its successor does not arrive
    town[0].pause()
    town.api.up()
    town[0].heal()
    town[0].resume()
    town.modify(SHOP, {"spec": {"n": 2}})
    town.check_served()
    assert copied(town) == "2"


@pytest.mark.opkit_interleavings(5)
def test_the_api_server_can_be_down(town):
    """Requests fail or hang, watches end; afterwards all goes on."""
    town.api.down(40)
    town.modify(SHOP, {"spec": {"n": 2}})
    town.advance(39)
    assert copied(town) == "1"
    town.settle()
    assert copied(town) == "2"


def test_leases_are_changed_by_hand(town):
    """With or without a holder."""
    lease = town.lease("mine")
    assert lease.holder == ""
    town.add("leases", "mine", spec={"holderIdentity": "pod-0"})
    assert lease.holder == "pod-0"
    lease.edit(holderIdentity="me")
    assert lease.holder == "me"
    lease.delete()
    assert not town.exists("leases", "mine")


def test_requests_fail_on_demand(town):
    """As with the event injector."""
    town.fail("apply", "configmaps").once(status=500)
    town.modify(SHOP, {"spec": {"n": 2}})
    town.settle()
    assert [call.outcome for call in town.calls()[1:]] == ["failure", "success"] and copied(town) == "2"


# Time.


def history(seed):
    with Town(operator(copies), n=2, seed=seed) as town:
        let_lead(town, town[0])
        for number in range(10):
            town.add("webapps", f"shop-{number}", spec={"n": number})
        town.settle()
        return town.timeline()


def test_a_seed_makes_one_history():
    """Each its own."""
    assert history(7) == history(7)
    assert len({history(seed) for seed in range(5)}) == 5


def test_drain_waits_for_no_timer(replicas):
    """Only for what is under way."""

    async def again():
        return opkit.success(requeue_after=10)

    town = replicas(operator(again), n=1)
    town.add("webapps", "shop")
    town.drain()
    assert len(town.calls()) == 1 and town.now < 1


def test_settle_says_who_has_something_left(replicas):
    """And raises, if that does not end."""

    async def again():
        return opkit.success(requeue_after=10)

    town = replicas(operator(again), n=1)
    town.add("webapps", "shop")
    with pytest.raises(NotSettled, match=r"within 100 s of virtual time: pod-0 has a run that is due in \d"):
        town.settle(within=100)


def test_settle_waits_for_a_leader(town):
    """Without one nothing is at rest."""
    town[0].operator.lose_lead()
    with pytest.raises(NotSettled, match="nobody leads"):
        town.settle(within=100)


def test_real_sleeps_fail_the_test(replicas):
    """As with the event injector."""

    def sleeps():
        import time

        time.sleep(0.001)

    town = replicas(operator(sleeps), n=1)
    town.add("webapps", "shop")
    with pytest.raises(RealSleep, match="sleeps"):
        town.settle()


def test_a_town_works_in_a_running_loop():
    """As in tests that are async themselves."""

    async def test():
        with Town(operator(copies), n=1) as town:
            town.add("webapps", "shop", spec={"n": 1})
            town.settle()
            return copied(town)

    assert asyncio.run(test()) == "1"
