"""One replica of several works: what becomes of that when processes, networks, servers and Leases fail."""

import asyncio

import pytest

import opkit
from opkit._apiserver.cluster import SimulatedCluster
from opkit.errors import LeadershipLost, StartupError

WEBAPPS = ("example.com", "v1", "webapps")
SHOP = ("webapps", "shop")

# What a Lease promises, and for how long its holder works without renewing it.
DURATION, DEADLINE = 15.0, 10.0


def single(**options):
    """Settings for an election by the Lease `op`."""
    settings = opkit.Settings()
    election = settings.leader_election
    election.mode, election.lease_name = "single", "op"
    for name, value in options.items():
        setattr(election, name, value)
    return settings


def operator(function, **options):
    """An operator of webapps with one handler."""
    registry = opkit.Registry()
    opkit.reconcile(*WEBAPPS, registry=registry, **options)(function)
    return registry


async def copies(name, spec, cluster):
    """One write for each run."""
    data = {"n": str(spec["n"])}
    await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data})


async def noop():
    """Content with everything."""


@pytest.fixture
def led(replicas):
    """A town with one object whose Lease was free, so that somebody leads at once: `town = led(registry)`."""

    def make(registry=None, n=2, settings=None):
        replica_group = replicas(registry or operator(copies), n=n, settings=settings or single())
        replica_group.add("leases", "op")
        replica_group.add(*SHOP, spec={"n": 1})
        replica_group.advance(1)
        assert replica_group.leader is not None
        return replica_group

    return make


def change(replica_group, n):
    replica_group.modify(SHOP, {"spec": {"n": n}})


def copied(replica_group):
    return replica_group.get("configmaps", "shop")["data"]["n"]


def other(replica_group, replica):
    """Somebody else."""
    return next(one for one in replica_group if one is not replica)


def until(replica_group, is_so, within=100.0, step=0.05):
    """The seconds until something is so."""
    begin = replica_group.now
    while not is_so():
        assert replica_group.now - begin < within, f"not within {within:g} s\n{replica_group.timeline(40)}"
        replica_group.advance(step)
    return replica_group.now - begin


def runs(replica_group):
    """Who has run how often."""
    return {replica.name: len(replica.calls()) for replica in replica_group}


# Who works.


@pytest.mark.rule("11.1")
def test_one_works_and_the_others_know_everything(led):
    """They have listed it, and run nothing."""
    replica_group = led(n=3)
    replica_group.settle()
    assert sorted(runs(replica_group).values()) == [0, 0, 1]
    assert all(replica.operator.knows("webapps", "shop", "default") for replica in replica_group)


def test_the_lease_names_process_and_term(led):
    """With something that no other process has; each term counts, and its number rises, by a deletion too."""
    replica_group = led()
    terms, names = [], []
    for number in range(3):
        leader = replica_group.leader
        part, lease = leader.operator.leadership(), replica_group.get("leases", "op").spec
        assert part.identity == lease["holderIdentity"] and part.identity.startswith(f"{leader.name}_")
        assert lease["leaseTransitions"] == (number + 1 if number < 2 else 1)
        terms.append(part.term)
        names.append(part.identity)
        leader.stop()
        until(replica_group, lambda leader=leader: not leader.is_running)
        leader.restart()
        if number == 1:
            replica_group.settle()
            for replica in replica_group:
                replica.kill()
            replica_group.lease("op").delete()
            for replica in replica_group:
                replica.restart()
        replica_group.settle()
    assert terms == sorted(set(terms)) and len(set(names)) == 3


def test_a_given_name_is_made_unique_too(led):
    """Two replicas that were given one name are still two."""
    replica_group = led(settings=single(identity="the-one"))
    replica_group.settle()
    names = {replica.operator.leadership().identity for replica in replica_group}
    assert len(names) == 2 and all(name.startswith("the-one_") for name in names)
    assert sorted(runs(replica_group).values()) == [0, 1]


def test_a_new_lease_is_made_by_one(replicas):
    """Nobody can know whether it was there a moment ago, so it takes as long as after a crash."""
    replica_group = replicas(operator(copies), n=3, settings=single())
    replica_group.add(*SHOP, spec={"n": 1})
    replica_group.settle()
    assert replica_group.now < DURATION + 1 and sorted(runs(replica_group).values()) == [0, 0, 1]


# Standing by.


def test_a_standby_neither_polls_nor_posts_nor_triggers(led):
    """It would do it a second time."""
    polled, registry = [], opkit.Registry()

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def tells(event):
        event("Seen", "It was seen.")

    @opkit.poll(of=WEBAPPS, interval=10, each=True, registry=registry)
    async def looks(name):
        polled.append(asyncio.get_running_loop())

    replica_group = led(registry, n=3)
    replica_group.advance(35)
    leader = replica_group.leader
    assert len(polled) >= 4 and set(polled) == {leader.loop}
    for replica in replica_group:
        replica.loop.call_soon(replica.operator.trigger, "webapps", "shop", "default")
    replica_group.settle()
    assert runs(replica_group) == {replica.name: 2 * (replica is leader) for replica in replica_group}
    assert [event["count"] for event in replica_group.list("events")] == [2]


def test_a_standby_writes_nothing_into_the_lease(led):
    """It watches, and only the leader renews."""
    replica_group = led()
    stats = other(replica_group, replica_group.leader).operator._internals.counters.lease
    before = sum(stats.renewals.counts), stats.looks
    replica_group.advance(300)
    assert (sum(stats.renewals.counts), stats.looks) == before


# Changes of the leader.


def test_a_leader_that_stops_is_followed_at_once(led):
    """As in each rolling upgrade: its Lease is given back, and nobody has to wait for its end."""
    replica_group = led()
    leader = replica_group.leader
    replica_group.settle()
    leader.stop()
    assert until(replica_group, lambda: replica_group.leader is other(replica_group, leader)) < 0.3
    change(replica_group, 2)
    replica_group.settle()
    assert copied(replica_group) == "2" and not leader.is_running


@pytest.mark.rule("11.8")
def test_a_leader_that_stops_works_to_the_end_and_lets_go_then(led):
    """It renews the Lease for as long as runs and shutdown handlers take, and writes until then."""
    moments, registry = [], opkit.Registry()

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def slow(name, cluster):
        await asyncio.sleep(20)
        await copies(name, {"n": 7}, cluster)
        moments.append(replica_group.now)

    @opkit.shutdown(registry=registry)
    async def last_words():
        await asyncio.sleep(2)
        moments.append(replica_group.now)

    replica_group = led(registry)
    leader = replica_group.leader
    leader.stop()
    until(replica_group, lambda: other(replica_group, leader).leads)
    ended, last = moments
    assert copied(replica_group) == "7" and ended > 20 and last == pytest.approx(ended + 2)
    assert last < replica_group.now < last + 0.3


@pytest.mark.rule("11.8")
def test_who_stops_takes_nothing_any_more(led):
    """Though the Lease becomes free while its runs end."""
    replica_group = led()
    leader = replica_group.leader
    standby = other(replica_group, leader)
    standby.stop()
    leader.kill()
    replica_group.advance(60)
    assert replica_group.leader is None and not standby.is_running


def test_a_leader_that_is_killed_is_followed_at_the_end_of_its_lease(led):
    """By one, within half a second."""
    replica_group = led(n=3)
    replica_group.settle()
    replica_group.leader.kill()
    assert DURATION - 2.5 < until(replica_group, lambda: replica_group.leader) < DURATION + 0.6


@pytest.mark.rule("11.15")
def test_a_container_that_is_started_again_leads_at_once(led):
    """Nobody else can be in its pod, so its predecessor is dead."""
    replica_group = led(n=3)
    leader = replica_group.leader
    replica_group.advance(30)
    leader.restart()
    assert until(replica_group, lambda: replica_group.leader) < 0.5
    assert replica_group.leader is leader


def test_all_are_killed_at_once(led):
    """Who comes back first in the pod of the last leader leads; any other has to wait."""
    replica_group = led(n=3)
    leader = replica_group.leader
    for replica in replica_group:
        replica.kill()
    for replica in replica_group:
        if replica is not leader:
            replica.restart()
    replica_group.advance(10)
    assert replica_group.leader is None
    leader.restart()
    assert until(replica_group, lambda: replica_group.leader) < 0.5 and replica_group.leader is leader


@pytest.mark.parametrize(("duration", "deadline", "period"), [(3, 2, 0.5), (60, 40, 5)])
def test_the_times_can_be_set(led, duration, deadline, period):
    """All of them."""
    replica_group = led(settings=single(lease_duration=duration, renew_deadline=deadline, retry_period=period))
    replica_group.advance(duration)
    assert replica_group.get("leases", "op").spec["leaseDurationSeconds"] == duration
    leader = replica_group.leader
    leader.cut()
    assert deadline - 1.3 * period < until(replica_group, lambda: not leader.leads) < deadline + 0.1
    assert until(replica_group, lambda: replica_group.leader) < duration - deadline + 1


# The leader is cut off.


@pytest.mark.rule("11.6")
def test_a_leader_that_hears_nothing_stops_by_its_own_clock(led):
    """Nobody has to tell it, and the others wait for longer."""
    replica_group = led()
    replica_group.advance(30)
    leader = replica_group.leader
    leader.cut()
    begin = replica_group.now
    until(replica_group, lambda: not leader.leads)
    assert replica_group.now - begin < DEADLINE + 0.1 and replica_group.leader is None
    until(replica_group, lambda: replica_group.leader)
    assert DURATION - 3 < replica_group.now - begin < DURATION + 0.6
    leader.heal()
    replica_group.settle()
    assert replica_group.leader is not leader and leader.operator.leadership().state == "standby"


def test_requeues_of_a_former_leader_end_with_its_lead(led):
    """After a partition there is one who works, and never both or none."""

    async def again(name, spec, cluster):
        await copies(name, spec, cluster)
        return opkit.success(requeue_after=1)

    replica_group = led(operator(again))
    leader = replica_group.leader
    leader.cut(40)
    replica_group.advance(60)
    count, follower = runs(replica_group), replica_group.leader
    replica_group.advance(60)
    assert follower is not leader and runs(replica_group)[leader.name] == count[leader.name]
    assert runs(replica_group)[follower.name] >= count[follower.name] + 58


def test_answers_that_are_lost_cost_no_lead(led):
    """The Lease shows a renewal of ours that nobody has answered: so nobody else can have led."""
    replica_group = led()
    replica_group.advance(30)
    leader = replica_group.leader
    term = leader.operator.leadership().term
    leader.cut(8, requests=False)
    replica_group.advance(60)
    assert leader.operator.leadership().term == term and runs(replica_group)[leader.name] == 1


@pytest.mark.rule("11.7")
@pytest.mark.parametrize("seconds", [3, 8, 12, 60])
def test_an_outage_of_the_api_ends_no_process_and_repeats_no_run(led, seconds):
    """The same leader goes on: nobody can have led without a server."""
    replica_group = led(n=3)
    replica_group.add("webapps", "other", spec={"n": 1})
    replica_group.settle()
    leader, process, term = (
        replica_group.leader,
        replica_group.leader.process,
        replica_group.leader.operator.leadership().term,
    )
    before = runs(replica_group)
    replica_group.api.down(seconds)
    replica_group.advance(seconds + 10)
    assert (replica_group.leader, leader.process, leader.operator.leadership().term) == (leader, process, term)
    assert runs(replica_group) == before
    change(replica_group, 2)
    replica_group.settle()
    assert copied(replica_group) == "2" and runs(replica_group)[leader.name] == before[leader.name] + 1


@pytest.mark.rule("11.12")
def test_somebody_leads_again_after_each_outage(led):
    """However long, and however many."""
    replica_group = led()
    for number, seconds in enumerate([1, 14, 15, 16, 40, 300, 9, 11], 2):
        replica_group.api.down(seconds)
        change(replica_group, number)
        replica_group.settle()
        assert copied(replica_group) == str(number)


def test_a_renewal_that_is_answered_late_costs_nothing(led):
    """Somebody's webhook may hold up each of them for seconds."""
    replica_group = led()
    leader = replica_group.leader
    term = leader.operator.leadership().term
    replica_group.fail("update", "leases").delay(3)
    replica_group.advance(120)
    assert replica_group.leader is leader and leader.operator.leadership().term == term


# While the lead is in doubt.


@pytest.mark.rule("11.7")
def test_an_interrupted_run_goes_on_with_its_attempt(led):
    """It has not failed: it was opkit that cancelled it."""
    attempts = []

    async def slow(attempt):
        attempts.append(attempt)
        if attempt < 3:
            raise opkit.TemporaryError("not yet", delay=0.1)
        await asyncio.sleep(20)

    replica_group = led(operator(slow))
    replica_group.advance(5)
    assert attempts == [1, 2, 3]
    leader = replica_group.leader
    replica_group.api.down(20)
    replica_group.advance(19)
    assert [str(call.outcome) for call in leader.calls()] == ["failure", "failure", "cancelled"]
    replica_group.settle()
    assert attempts == [1, 2, 3, 3] and str(leader.calls()[-1].outcome) == "success"
    assert runs(replica_group) == {leader.name: 4, other(replica_group, leader).name: 0}


@pytest.mark.rule("11.7")
def test_what_waits_keeps_its_time(led):
    """A date that an author has asked for is no reason to run earlier, or never."""
    times = []

    async def dated():
        times.append(replica_group.now)
        return opkit.success(requeue_after=100)

    replica_group = led(operator(dated))
    replica_group.api.down(40)
    replica_group.advance(250)
    assert times == pytest.approx([times[0], times[0] + 100, times[0] + 200], abs=0.1)


@pytest.mark.rule("11.13")
def test_a_thread_is_told_to_stop(led):
    """Nothing can cancel it, so it is asked; and a read that will not be answered does not hold it up."""
    ended = []

    def looks(stopping, cluster, name):
        while not stopping:
            try:
                cluster.get("webapps", name)
            except opkit.ApiError as error:
                ended.append((bool(stopping), error.reason))

    registry = operator(looks)
    replica_group = led(registry)
    replica_group.fail("get", "webapps").delay(1, n=1000)
    leader, process = replica_group.leader, replica_group.leader.process
    leader.cut(12)
    replica_group.advance(14)
    assert ended == [(True, "NotLeading")] and leader.process is process
    assert [str(call.outcome) for call in leader.calls()][:1] == ["cancelled"]
    for replica in replica_group:
        replica.kill()  # it would go on for as long as it may


def test_a_write_of_a_thread_is_taken_back_with_the_lead(led):
    """It waits for its answer, and would arrive when the network is whole again and somebody else leads."""

    def writes(name, spec, cluster):
        data = {"n": str(spec["n"])}
        cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data})

    replica_group = led(operator(writes))
    leader, process = replica_group.leader, replica_group.leader.process
    leader.cut(40, replies=False)
    change(replica_group, 2)
    replica_group.advance(5)
    assert leader.calls()[-1].outcome is None and copied(replica_group) == "1"
    replica_group.settle()
    assert (
        copied(replica_group) == "2"
        and replica_group.leader is other(replica_group, leader)
        and leader.process is process
    )


def test_nothing_is_written_while_in_doubt(led):
    """What goes on although it was cancelled learns that it may try again later."""
    refused = []

    async def stubborn(name, spec, cluster):
        if refused:
            return
        try:
            await asyncio.sleep(100)
        except asyncio.CancelledError:
            try:
                await copies(name, spec, cluster)
            except opkit.ApiError as error:
                refused.append((error.status, replica_group.now))
            raise

    replica_group = led(operator(stubborn))
    replica_group.api.down(13)
    replica_group.settle()
    assert [status for status, _ in refused] == [0] and not replica_group.exists("configmaps", "shop")


def test_a_delete_handler_that_was_owed_is_called_after_the_doubt(led):
    """The object is gone, and nobody else will ever tell."""
    told, registry = [], opkit.Registry()

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile():
        pass

    @opkit.delete(*WEBAPPS, registry=registry)
    async def gone(name):
        await asyncio.sleep(5)
        told.append(name)

    replica_group = led(registry)
    leader = replica_group.leader
    replica_group.add("webapps", "second", spec={"n": 1})
    replica_group.settle()
    replica_group.delete(SHOP)
    replica_group.advance(0.1)
    leader.cut(12)  # in the middle of it
    replica_group.advance(0.1)
    replica_group.delete(("webapps", "second"))  # told only afterwards
    replica_group.settle()
    assert replica_group.leader is leader and sorted(told) == ["second", "shop"]


@pytest.mark.rule("11.13")
def test_what_does_not_end_is_ended_before_another_begins(led):
    """Its process leaves, and is started again as a standby."""

    async def stubborn():
        for _ in range(3):
            try:
                await asyncio.sleep(1000)
            except asyncio.CancelledError:
                continue

    replica_group = led(operator(stubborn))
    replica_group.advance(10)
    leader, process = replica_group.leader, replica_group.leader.process
    leader.cut()
    until(replica_group, lambda: process.has_ended)
    assert replica_group.leader is None
    assert "leaves with the status 70, since this does not end: stubborn on default/shop" in replica_group.timeline()
    assert until(replica_group, lambda: replica_group.leader) > 0.5
    assert replica_group.leader is not leader and leader.is_running and leader.process is not process
    for replica in replica_group:
        replica.kill()  # so that nothing stubborn is left


@pytest.mark.rule("11.13")
def test_who_embeds_an_operator_is_told_of_what_does_not_end(event_injector):
    """At once: `run` raises, before another replica begins."""

    async def stubborn():
        for _ in range(3):
            try:
                await asyncio.sleep(100)
            except asyncio.CancelledError:
                continue

    op = event_injector(operator(stubborn), single())
    op.add("leases", "op")
    op.add(*SHOP)
    op.advance(1)
    op.fail("update", "leases").unreachable(100)
    with pytest.raises(LeadershipLost, match="may take over, but this one is still running stubborn on default/shop"):
        op.advance(DURATION)
    assert op.now < DURATION + 2.5


# The process stands still, or its clocks are wrong.


@pytest.mark.rule("11.6")
def test_a_leader_that_wakes_writes_nothing(led):
    """The clock says it before anybody else could."""
    refused = []

    async def slow(name, spec, cluster):
        await asyncio.sleep(5)
        try:
            await copies(name, spec, cluster)
        except opkit.ApiError as error:
            refused.append(error)
            raise

    replica_group = led(operator(slow))
    leader = replica_group.leader
    leader.pause(60)
    replica_group.advance(40)
    assert copied(replica_group) == "1" and replica_group.leader is other(replica_group, leader)
    replica_group.settle()
    assert replica_group.leader is not leader and leader.operator.leadership().state == "standby"
    assert len(leader.calls()) == 1 and str(leader.calls()[0].outcome) != "success"


def test_a_leader_that_wakes_calls_nobody(led):
    """Its run had begun, and waited for the answer to its finalizer: the handler is somebody else's to call by now."""
    registry = operator(copies)
    opkit.finalizer(*WEBAPPS, registry=registry)(noop)
    replica_group = led(registry)
    first = replica_group.leader
    replica_group.settle()
    replica_group.modify(SHOP, {"metadata": {"finalizers": []}, "spec": {"n": 2}})
    until(replica_group, lambda: replica_group.get(*SHOP).metadata.get("finalizers"), step=0.002)
    calls = len(first.calls())
    first.pause()
    until(replica_group, lambda: other(replica_group, first).leads)
    replica_group.settle()
    first.resume()
    replica_group.advance(1)
    assert len(first.calls()) == calls
    replica_group.check_served()


def test_a_leader_that_wakes_polls_nothing(led):
    """What was due while it stood still is somebody else's too."""
    looks, registry = [], operator(copies)

    @opkit.poll(of=WEBAPPS, interval=30, each=True, registry=registry)
    async def look(name):
        looks.append(name)

    replica_group = led(registry)
    first = replica_group.leader
    first.pause()
    until(replica_group, lambda: other(replica_group, first).leads)
    replica_group.advance(31)
    count = len(looks)
    first.resume()
    replica_group.advance(1)
    assert count > 1 and len(looks) == count
    assert first.operator.leadership().state == "standby"


@pytest.mark.rule("11.6")
def test_the_time_of_day_does_not_matter(led):
    """Whoever is two hours ahead or behind."""
    replica_group = led(n=3)
    leader, standbys = replica_group.leader, [one for one in replica_group if one is not replica_group.leader]
    for replica, seconds in zip([leader, *standbys], [-7200, 7200, 3600], strict=True):
        replica.set_clock(seconds)
    replica_group.advance(120)
    assert replica_group.leader is leader and leader.operator.leadership().since > 100
    leader.set_clock(7200)
    replica_group.advance(120)
    assert replica_group.leader is leader and sum(runs(replica_group).values()) == 1


@pytest.mark.rule("11.6")
def test_clocks_may_run_at_other_rates(led):
    """A slow leader still stops before a fast standby begins."""
    replica_group = led()
    leader = replica_group.leader
    leader.drift(0.86)
    other(replica_group, leader).drift(1.2)
    change(replica_group, 2)
    leader.cut(40)
    for n in range(3, 60):
        replica_group.advance(0.7)
        change(replica_group, n)
    replica_group.settle()
    assert copied(replica_group) == "59"


# Somebody has the Lease in hand.


@pytest.mark.rule("11.16")
def test_a_lease_that_is_deleted_is_made_anew_by_its_holder(led):
    """In a moment, and nothing is run again."""
    replica_group = led(n=3)
    replica_group.settle()
    leader, term = replica_group.leader, replica_group.leader.operator.leadership().term
    replica_group.lease("op").delete()
    assert until(replica_group, lambda: replica_group.exists("leases", "op"), step=0.01) < 0.1
    assert until(replica_group, lambda: leader.leads, step=0.01) < 0.1
    replica_group.advance(60)
    assert leader.operator.leadership().term == term and sum(runs(replica_group).values()) == 1


def test_a_lease_that_vanishes_with_its_holder_is_not_free(led):
    """Who has seen a holder waits for as long as that may live."""
    replica_group = led(n=3)
    replica_group.settle()
    leader = replica_group.leader
    leader.cut()
    replica_group.lease("op").delete()
    until(replica_group, lambda: replica_group.leader is not None and replica_group.leader is not leader)
    assert copied(replica_group) == "1"


@pytest.mark.rule("11.16")
def test_another_holder_by_hand_is_respected(led):
    """At once, and for as long as the Lease says."""
    replica_group = led()
    leader = replica_group.leader
    replica_group.lease("op").edit(holderIdentity="me")
    assert until(replica_group, lambda: not leader.leads, step=0.01) < 0.05
    assert until(replica_group, lambda: replica_group.leader) == pytest.approx(DURATION, abs=0.7)


def test_another_duration_by_hand_is_that_of_the_others(led):
    """The holder can't know what they have made of it, and lets go."""
    replica_group = led()
    leader = replica_group.leader
    replica_group.lease("op").edit(leaseDurationSeconds=40)
    replica_group.advance(0.1)
    assert replica_group.leader is None
    assert until(replica_group, lambda: replica_group.leader) == pytest.approx(40, abs=1)
    assert replica_group.get("leases", "op").spec["leaseDurationSeconds"] == DURATION
    assert leader.is_running


def test_labels_by_hand_do_no_harm(led):
    """And are kept, as all that others have written there."""
    replica_group = led()
    leader, term = replica_group.leader, replica_group.leader.operator.leadership().term
    for number in range(5):
        replica_group.modify(("leases", "op"), {"metadata": {"labels": {"a": str(number)}, "annotations": {"b": "c"}}})
        replica_group.advance(3)
    meta = replica_group.get("leases", "op").metadata
    assert leader.operator.leadership().term == term and (meta["labels"], meta["annotations"]["b"]) == ({"a": "4"}, "c")


def test_a_stranger_with_the_same_lease_keeps_it(replicas, caplog):
    """As long as it renews: then nobody of ours works, and people are told who does."""
    replica_group = replicas(operator(copies), settings=single())
    replica_group.add("leases", "op", spec={"holderIdentity": "stranger", "leaseDurationSeconds": 15})
    for number in range(20):
        replica_group.advance(5)
        replica_group.lease("op").edit(renewTime=f"2026-01-01T00:00:{number:02}.000000Z")
    assert replica_group.leader is None
    assert {replica.operator.leadership().holder for replica in replica_group} == {"stranger"}
    assert "stranger still holds the Lease, and is not an opkit replica" in caplog.text
    until(replica_group, lambda: replica_group.leader, within=DURATION + 1)


def test_two_replicas_of_one_name_are_told_apart_and_warned_of(led, caplog):
    """Only one works. Whoever looks at the Lease could not tell which."""
    replica_group = led(settings=single(identity="shop"))
    replica_group.advance(2 * DURATION + 1)
    holder = replica_group.leader.operator.leadership().identity
    assert f"{holder} still holds the Lease, and has the same name as this replica, shop" in caplog.text


# Rights.


@pytest.fixture
def rights(monkeypatch):
    """Verbs that nobody has for Leases, as the server's reviews tell it."""
    missing = set()

    async def review(cluster, resource, body, namespace=None, **options):
        if resource.plural != "selfsubjectaccessreviews":
            return await create(cluster, resource, body, namespace, **options)
        verb = body["spec"]["resourceAttributes"]["verb"]
        return {**body, "status": {"allowed": verb not in missing}}

    create = SimulatedCluster.create
    monkeypatch.setattr(SimulatedCluster, "create", review)
    return missing


@pytest.mark.rule("11.17")
def test_missing_rights_end_the_start_with_the_rule_to_add(replicas, rights):
    """Nobody wants to learn of them when the leader has died."""
    rights |= {"create", "update"}
    replica_group = replicas(operator(copies), n=1, settings=single())
    rule = r"verbs: \[get, create, update, list, watch\]"
    with pytest.raises(
        StartupError, match=rf"lacks the RBAC permission to create, update the Lease default/op.*{rule}"
    ):
        replica_group.advance(1)


def test_rights_that_are_taken_away_stop_the_work(led, caplog):
    """The Lease can't be renewed; when they are back, the same leader goes on. That is told once."""
    replica_group = led()
    leader, term = replica_group.leader, replica_group.leader.operator.leadership().term
    replica_group.fail("update", "leases").times(5, status=403)
    assert until(replica_group, lambda: not leader.leads) < DEADLINE + 0.1
    assert until(replica_group, lambda: leader.leads) < 5
    assert leader.operator.leadership().term == term
    assert caplog.text.count("rejects writes of the Lease default/op: 403") == 1
