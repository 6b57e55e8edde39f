"""Test single-leader election under process, network, API server and Lease failures."""

import asyncio

import pytest

import opkit
from opkit.errors import LeadershipLost, StartupError
from tests.support.internals import SimulatedCluster

WEBAPPS = ("example.com", "v1", "webapps")
SHOP = ("webapps", "shop")

# The default lease duration and renew deadline.
DURATION, DEADLINE = 15.0, 10.0


def single(**options):
    """Return leader election settings with the Lease name `op`."""
    settings = opkit.Settings()
    election = settings.leader_election
    election.mode, election.lease_name = "single", "op"
    for name, value in options.items():
        setattr(election, name, value)
    return settings


def operator(function, **options):
    """Return a registry with one handler for webapps."""
    registry = opkit.Registry()
    opkit.reconcile(*WEBAPPS, registry=registry, **options)(function)
    return registry


async def copies(name, spec, cluster):
    """Copy `spec.n` to a ConfigMap."""
    data = {"n": str(spec["n"])}
    await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data})


async def noop():
    """Succeed without doing anything."""


@pytest.fixture
def led(replicas):
    """Return a factory for a replica group with one object and an elected leader."""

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
    """Return a different replica."""
    return next(one for one in replica_group if one is not replica)


def until(replica_group, is_so, within=100.0, step=0.05):
    """Advance time until the condition holds, and return the seconds elapsed."""
    begin = replica_group.now
    while not is_so():
        assert replica_group.now - begin < within, f"not within {within:g} s\n{replica_group.timeline(40)}"
        replica_group.advance(step)
    return replica_group.now - begin


def runs(replica_group):
    """Return the number of handler calls per replica."""
    return {replica.name: len(replica.calls()) for replica in replica_group}


# Election.


def test_only_the_leader_reconciles_but_all_replicas_cache(led):
    replica_group = led(n=3)
    replica_group.settle()
    assert sorted(runs(replica_group).values()) == [0, 0, 1]
    assert all(replica.operator.knows("webapps", "shop", "default") for replica in replica_group)


def test_lease_records_a_unique_identity_and_an_increasing_fencing_token(led):
    replica_group = led()
    fencing_tokens, names = [], []
    for number in range(3):
        leader = replica_group.leader
        part, lease = leader.operator.leadership(), replica_group.get("leases", "op").spec
        assert part.identity == lease["holderIdentity"] and part.identity.startswith(f"{leader.name}_")
        assert lease["leaseTransitions"] == (number + 1 if number < 2 else 1)
        fencing_tokens.append(part.fencing_token)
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
    assert fencing_tokens == sorted(set(fencing_tokens)) and len(set(names)) == 3


def test_configured_identity_gets_a_unique_suffix(led):
    replica_group = led(settings=single(identity="the-one"))
    replica_group.settle()
    names = {replica.operator.leadership().identity for replica in replica_group}
    assert len(names) == 2 and all(name.startswith("the-one_") for name in names)
    assert sorted(runs(replica_group).values()) == [0, 1]


def test_missing_lease_is_created_by_one_replica_after_the_lease_duration(replicas):
    """A missing Lease may have been deleted while its holder is still running."""
    replica_group = replicas(operator(copies), n=3, settings=single())
    replica_group.add(*SHOP, spec={"n": 1})
    replica_group.settle()
    assert replica_group.now < DURATION + 1 and sorted(runs(replica_group).values()) == [0, 0, 1]


# Standbys.


def test_standby_neither_polls_nor_posts_events_nor_accepts_triggers(led):
    polled, registry = [], opkit.Registry()

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def posts(event):
        event("Seen", "It was seen.")

    @opkit.poll(of=WEBAPPS, interval=10, each=True, registry=registry)
    async def get_requests(name):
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


def test_standby_sends_no_lease_requests(led):
    replica_group = led()
    stats = other(replica_group, replica_group.leader).operator._internals.counters.lease
    before = sum(stats.renewals.counts), stats.get_requests
    replica_group.advance(300)
    assert (sum(stats.renewals.counts), stats.get_requests) == before


# Failover.


def test_graceful_shutdown_fails_over_immediately(led):
    replica_group = led()
    leader = replica_group.leader
    replica_group.settle()
    leader.stop()
    assert until(replica_group, lambda: replica_group.leader is other(replica_group, leader)) < 0.3
    change(replica_group, 2)
    replica_group.settle()
    assert copied(replica_group) == "2" and not leader.is_running


@pytest.mark.rule("11.8")
def test_leader_releases_the_lease_only_after_its_handlers_finish(led):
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
    until(replica_group, lambda: other(replica_group, leader).is_leader)
    ended, last = moments
    assert copied(replica_group) == "7" and ended > 20 and last == pytest.approx(ended + 2)
    assert last < replica_group.now < last + 0.3


@pytest.mark.rule("11.8")
def test_stopping_standby_does_not_acquire_the_lease(led):
    replica_group = led()
    leader = replica_group.leader
    standby = other(replica_group, leader)
    standby.stop()
    leader.kill()
    replica_group.advance(60)
    assert replica_group.leader is None and not standby.is_running


def test_killed_leader_is_replaced_when_its_lease_expires(led):
    replica_group = led(n=3)
    replica_group.settle()
    replica_group.leader.kill()
    assert DURATION - 2.5 < until(replica_group, lambda: replica_group.leader) < DURATION + 0.6


def test_restarted_container_regains_leadership_immediately(led):
    replica_group = led(n=3)
    leader = replica_group.leader
    replica_group.advance(30)
    leader.restart()
    assert until(replica_group, lambda: replica_group.leader) < 0.5
    assert replica_group.leader is leader


def test_only_the_pod_of_the_last_leader_resumes_at_once_after_all_are_killed(led):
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


@pytest.mark.full
@pytest.mark.parametrize(("duration", "deadline", "period"), [(3, 2, 0.5), (60, 40, 5)])
def test_lease_timings_are_configurable(led, duration, deadline, period):
    replica_group = led(settings=single(lease_duration=duration, renew_deadline=deadline, retry_period=period))
    replica_group.advance(duration)
    assert replica_group.get("leases", "op").spec["leaseDurationSeconds"] == duration
    leader = replica_group.leader
    leader.cut()
    assert deadline - 1.3 * period < until(replica_group, lambda: not leader.is_leader) < deadline + 0.1
    assert until(replica_group, lambda: replica_group.leader) < duration - deadline + 1


# Network partitions and outages.


@pytest.mark.rule("11.6")
def test_partitioned_leader_stops_at_the_renew_deadline(led):
    replica_group = led()
    replica_group.advance(30)
    leader = replica_group.leader
    leader.cut()
    begin = replica_group.now
    until(replica_group, lambda: not leader.is_leader)
    assert replica_group.now - begin < DEADLINE + 0.1 and replica_group.leader is None
    until(replica_group, lambda: replica_group.leader)
    assert DURATION - 3 < replica_group.now - begin < DURATION + 0.6
    leader.heal()
    replica_group.settle()
    assert replica_group.leader is not leader and leader.operator.leadership().state == "standby"


def test_requeues_stop_with_leadership(led):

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


def test_lost_renewal_responses_do_not_end_leadership(led):
    replica_group = led()
    replica_group.advance(30)
    leader = replica_group.leader
    fencing_token = leader.operator.leadership().fencing_token
    leader.cut(8, requests=False)
    replica_group.advance(60)
    assert leader.operator.leadership().fencing_token == fencing_token and runs(replica_group)[leader.name] == 1


@pytest.mark.parametrize("seconds", [3, 8, 12, 60])
@pytest.mark.full(keep=2)
def test_api_outage_restarts_no_process_and_repeats_no_reconcile(led, seconds):
    replica_group = led(n=3)
    replica_group.add("webapps", "other", spec={"n": 1})
    replica_group.settle()
    leader, process, fencing_token = (
        replica_group.leader,
        replica_group.leader.process,
        replica_group.leader.operator.leadership().fencing_token,
    )
    before = runs(replica_group)
    replica_group.api.down(seconds)
    replica_group.advance(seconds + 10)
    assert (replica_group.leader, leader.process, leader.operator.leadership().fencing_token) == (
        leader,
        process,
        fencing_token,
    )
    assert runs(replica_group) == before
    change(replica_group, 2)
    replica_group.settle()
    assert copied(replica_group) == "2" and runs(replica_group)[leader.name] == before[leader.name] + 1


@pytest.mark.full
def test_leader_is_elected_after_every_outage(led):
    replica_group = led()
    for number, seconds in enumerate([1, 14, 15, 16, 40, 300, 9, 11], 2):
        replica_group.api.down(seconds)
        change(replica_group, number)
        replica_group.settle()
        assert copied(replica_group) == str(number)


def test_slow_renewal_does_not_end_leadership(led):
    replica_group = led()
    leader = replica_group.leader
    fencing_token = leader.operator.leadership().fencing_token
    replica_group.fail("update", "leases").delay(3)
    replica_group.advance(120)
    assert replica_group.leader is leader and leader.operator.leadership().fencing_token == fencing_token


# Suspended leadership.


def test_interrupted_reconcile_keeps_its_attempt_number(led):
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


def test_pending_requeue_keeps_its_due_time(led):
    times = []

    async def dated():
        times.append(replica_group.now)
        return opkit.success(requeue_after=100)

    replica_group = led(operator(dated))
    replica_group.api.down(40)
    replica_group.advance(250)
    assert times == pytest.approx([times[0], times[0] + 100, times[0] + 200], abs=0.1)


def test_sync_handler_is_signaled_to_stop(led):
    ended = []

    def get_requests(stopping, cluster, name):
        while not stopping:
            try:
                cluster.get("webapps", name)
            except opkit.ApiError as error:
                ended.append((bool(stopping), error.reason))

    registry = operator(get_requests)
    replica_group = led(registry)
    replica_group.fail("get", "webapps").delay(1, n=1000)
    leader, process = replica_group.leader, replica_group.leader.process
    leader.cut(12)
    replica_group.advance(14)
    assert ended == [(True, "NotLeading")] and leader.process is process
    assert [str(call.outcome) for call in leader.calls()][:1] == ["cancelled"]
    for replica in replica_group:
        replica.kill()  # the handler loops for as long as its replica leads


def test_pending_write_of_a_thread_is_cancelled_on_leadership_loss(led):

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


def test_writes_are_rejected_while_leadership_is_suspended(led):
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


def test_pending_delete_handlers_run_when_leadership_resumes(led):
    deleted, registry = [], opkit.Registry()

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile():
        pass

    @opkit.delete(*WEBAPPS, registry=registry)
    async def gone(name):
        await asyncio.sleep(5)
        deleted.append(name)

    replica_group = led(registry)
    leader = replica_group.leader
    replica_group.add("webapps", "second", spec={"n": 1})
    replica_group.settle()
    replica_group.delete(SHOP)
    replica_group.advance(0.1)
    leader.cut(12)  # during the delete handler
    replica_group.advance(0.1)
    replica_group.delete(("webapps", "second"))  # observed only after the partition
    replica_group.settle()
    assert replica_group.leader is leader and sorted(deleted) == ["second", "shop"]


def test_process_with_a_stuck_handler_exits_before_failover(led):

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
    assert "status 70, because these handlers cannot be stopped: stubborn on default/shop" in replica_group.timeline()
    assert until(replica_group, lambda: replica_group.leader) > 0.5
    assert replica_group.leader is not leader and leader.is_running and leader.process is not process
    for replica in replica_group:
        replica.kill()  # end the stuck handlers


def test_embedded_operator_raises_leadership_lost_for_a_stuck_handler(event_injector):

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


# Process pauses and clock errors.


@pytest.mark.rule("11.6")
def test_resumed_former_leader_writes_nothing(led):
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


def test_resumed_former_leader_calls_no_handler(led):
    registry = operator(copies)
    opkit.finalizer(*WEBAPPS, registry=registry)(noop)
    replica_group = led(registry)
    first = replica_group.leader
    replica_group.settle()
    replica_group.modify(SHOP, {"metadata": {"finalizers": []}, "spec": {"n": 2}})
    until(replica_group, lambda: replica_group.get(*SHOP).metadata.get("finalizers"), step=0.002)
    calls = len(first.calls())
    first.pause()
    until(replica_group, lambda: other(replica_group, first).is_leader)
    replica_group.settle()
    first.resume()
    replica_group.advance(1)
    assert len(first.calls()) == calls
    replica_group.check_reconciled()


def test_resumed_former_leader_does_not_poll(led):
    get_requests, registry = [], operator(copies)

    @opkit.poll(of=WEBAPPS, interval=30, each=True, registry=registry)
    async def observe(name):
        get_requests.append(name)

    replica_group = led(registry)
    first = replica_group.leader
    first.pause()
    until(replica_group, lambda: other(replica_group, first).is_leader)
    replica_group.advance(31)
    count = len(get_requests)
    first.resume()
    replica_group.advance(1)
    assert count > 1 and len(get_requests) == count
    assert first.operator.leadership().state == "standby"


@pytest.mark.rule("11.6")
def test_wall_clock_skew_does_not_affect_the_election(led):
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
def test_clock_drift_causes_no_overlap(led):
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


# External changes to the Lease.


def test_deleted_lease_is_recreated_by_its_holder(led):
    replica_group = led(n=3)
    replica_group.settle()
    leader, fencing_token = replica_group.leader, replica_group.leader.operator.leadership().fencing_token
    replica_group.lease("op").delete()
    assert until(replica_group, lambda: replica_group.exists("leases", "op"), step=0.01) < 0.1
    assert until(replica_group, lambda: leader.is_leader, step=0.01) < 0.1
    replica_group.advance(60)
    assert leader.operator.leadership().fencing_token == fencing_token and sum(runs(replica_group).values()) == 1


def test_lease_deleted_during_a_partition_is_not_acquired_early(led):
    replica_group = led(n=3)
    replica_group.settle()
    leader = replica_group.leader
    leader.cut()
    replica_group.lease("op").delete()
    until(replica_group, lambda: replica_group.leader is not None and replica_group.leader is not leader)
    assert copied(replica_group) == "1"


def test_manually_set_holder_is_respected(led):
    replica_group = led()
    leader = replica_group.leader
    replica_group.lease("op").edit(holderIdentity="me")
    assert until(replica_group, lambda: not leader.is_leader, step=0.01) < 0.05
    assert until(replica_group, lambda: replica_group.leader) == pytest.approx(DURATION, abs=0.7)


@pytest.mark.full
def test_edited_lease_duration_ends_leadership_and_is_respected(led):
    replica_group = led()
    leader = replica_group.leader
    replica_group.lease("op").edit(leaseDurationSeconds=40)
    replica_group.advance(0.1)
    assert replica_group.leader is None
    assert until(replica_group, lambda: replica_group.leader) == pytest.approx(40, abs=1)
    assert replica_group.get("leases", "op").spec["leaseDurationSeconds"] == DURATION
    assert leader.is_running


def test_added_labels_and_annotations_are_preserved(led):
    replica_group = led()
    leader, fencing_token = replica_group.leader, replica_group.leader.operator.leadership().fencing_token
    for number in range(5):
        replica_group.modify(("leases", "op"), {"metadata": {"labels": {"a": str(number)}, "annotations": {"b": "c"}}})
        replica_group.advance(3)
    meta = replica_group.get("leases", "op").metadata
    assert leader.operator.leadership().fencing_token == fencing_token and (
        meta["labels"],
        meta["annotations"]["b"],
    ) == (
        {"a": "4"},
        "c",
    )


def test_foreign_holder_keeps_the_lease_while_it_renews(replicas, caplog):
    replica_group = replicas(operator(copies), settings=single())
    replica_group.add("leases", "op", spec={"holderIdentity": "stranger", "leaseDurationSeconds": 15})
    for number in range(20):
        replica_group.advance(5)
        replica_group.lease("op").edit(renewTime=f"2026-01-01T00:00:{number:02}.000000Z")
    assert replica_group.leader is None
    assert {replica.operator.leadership().holder for replica in replica_group} == {"stranger"}
    assert "stranger still holds the Lease, and that holder is not an opkit replica" in caplog.text
    until(replica_group, lambda: replica_group.leader, within=DURATION + 1)


def test_duplicate_replica_name_is_logged(led, caplog):
    replica_group = led(settings=single(identity="shop"))
    replica_group.advance(2 * DURATION + 1)
    holder = replica_group.leader.operator.leadership().identity
    assert f"{holder} still holds the Lease, and that holder has the same name as this replica, shop" in caplog.text


# RBAC.


@pytest.fixture
def rights(monkeypatch):
    """Return the set of Lease verbs that access reviews deny."""
    missing = set()

    async def review(cluster, resource, body, namespace=None, **options):
        if resource.plural != "selfsubjectaccessreviews":
            return await create(cluster, resource, body, namespace, **options)
        verb = body["spec"]["resourceAttributes"]["verb"]
        return {**body, "status": {"allowed": verb not in missing}}

    create = SimulatedCluster.create
    monkeypatch.setattr(SimulatedCluster, "create", review)
    return missing


def test_missing_rbac_permissions_abort_startup_with_the_rule_to_add(replicas, rights):
    rights |= {"create", "update"}
    replica_group = replicas(operator(copies), n=1, settings=single())
    rule = r"verbs: \[get, create, update, list, watch\]"
    with pytest.raises(
        StartupError, match=rf"lacks the RBAC permission to create, update the Lease default/op.*{rule}"
    ):
        replica_group.advance(1)


def test_revoked_rbac_permission_suspends_leadership(led, caplog):
    replica_group = led()
    leader, fencing_token = replica_group.leader, replica_group.leader.operator.leadership().fencing_token
    replica_group.fail("update", "leases").times(5, status=403)
    assert until(replica_group, lambda: not leader.is_leader) < DEADLINE + 0.1
    assert until(replica_group, lambda: leader.is_leader) < 5
    assert leader.operator.leadership().fencing_token == fencing_token
    assert caplog.text.count("rejects writes of the Lease default/op: 403") == 1
