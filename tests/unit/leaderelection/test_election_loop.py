"""Test which Lease requests the election loop sends, and when."""

import asyncio
import contextlib
import datetime
import itertools
import random

import pytest

from opkit._core.api.protocol import EventType
from opkit._leaderelection.election_loop import ElectionLoop, LeaseClient, review_permissions
from opkit._leaderelection.elector import ElectionState, ElectionTimings
from opkit._leaderelection.lease_lock import LeaseLock
from opkit.errors import ApiError, StartupError
from opkit.testing._operator.process import VirtualClock
from tests.support.internals import ClusterStore, SimulatedCluster, VirtualLoop

TIMES = ElectionTimings()
START = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)


class Server(SimulatedCluster):
    """Record the time and verb of each request."""

    def __init__(self, store, now):
        super().__init__(store)
        self.now = now
        self.asked = []
        self.ends_watches = False

    async def watch(self, scope, **options):
        async with contextlib.aclosing(super().watch(scope, **options)) as batches:
            async for batch in batches:
                yield batch
                if self.ends_watches and isinstance(batch, list) and batch[0][0] != EventType.LISTED:
                    return

    async def _request(self, request, execute):
        self.asked.append((self.now(), request.verb))
        return await super()._request(request, execute)

    def times(self, *verbs, since=0.0):
        """Return the times of the requests with these verbs."""
        return [at for at, verb in self.asked if verb in verbs and at >= since]


class Field:
    """Run election loops against a simulated server in virtual time."""

    def __init__(self):
        self.loop = VirtualLoop()
        self.clock = VirtualClock(self.loop, START)
        store = ClusterStore(self.clock.wall, random.Random(0))
        self.server = Server(store, self.loop.time)
        self.leases = store.endpoint("coordination.k8s.io", "v1", "leases")
        self.reported = {}
        self.stop_deadlines = []

    def enter(self, identity="a", **options):
        """Start an election loop for a new candidate."""
        reported = self.reported[identity] = []

        async def make():
            lock = LeaseLock("op", "default", identity, times=TIMES, random=random.Random(identity))
            return ElectionLoop(
                lock,
                LeaseClient(self.server, "default", field_selector="metadata.name=op"),
                times=TIMES,
                clock=self.clock,
                random=random.Random(identity),
                announce=lambda status: reported.append((self.loop.time(), status)),
                on_stop_deadline=lambda: self.stop_deadlines.append(self.loop.time()),
                **options,
            )

        made = self.loop.create_task(make())
        self.loop.run_now()
        campaign = made.result()
        campaign.running = self.loop.create_task(campaign.run())
        self.loop.run_now()
        return campaign

    def states(self, identity="a"):
        """Return the announced states without consecutive duplicates."""
        states = [status.state for _, status in self.reported[identity]]
        return [state for number, state in enumerate(states) if number == 0 or state is not states[number - 1]]

    def advance(self, seconds):
        self.loop.run_until(self.loop.time() + seconds)

    def put(self, **spec):
        self.server.store.create(self.leases, {"metadata": {"name": "op"}, "spec": spec}, "default")

    def lease(self):
        return self.leases.decode(self.server.store.get(self.leases, "op", "default"))


@pytest.fixture
def field():
    """Yield an election with a free Lease."""
    field = Field()
    field.put()
    yield field
    while tasks := asyncio.all_tasks(field.loop):
        for task in tasks:
            task.cancel()
        field.loop.run_now()
    field.loop.close()


def gaps(times):
    return [after - before for before, after in itertools.pairwise(times)]


def test_free_lease_is_acquired_and_renewed_once_per_period(field):
    field.enter()
    field.advance(60)
    assert field.states() == [ElectionState.STANDBY, ElectionState.LEADING]
    writes = field.server.times("update")
    assert all(TIMES.period <= gap <= TIMES.period * 1.2 for gap in gaps(writes)) and len(set(gaps(writes))) > 10
    assert field.server.times("get") == [] and len(field.server.times("list")) == 1


@pytest.mark.parametrize("status", [0, 429, 500])
def test_failing_server_is_retried_once_per_period(field, status, caplog):
    caplog.set_level("INFO")
    field.enter()
    field.advance(5)
    field.server.faults.fail("*").times(25, status=status)
    begin = field.loop.time()
    field.server.faults.watch().disconnect()
    field.advance(60)
    asked = field.server.times("update", "get", since=begin)
    assert all(gap >= TIMES.period for gap in gaps(asked)) and len(asked) >= 25
    assert len(field.server.times("list", "watch", since=begin)) <= 3
    assert field.states() == [
        ElectionState.STANDBY,
        ElectionState.LEADING,
        ElectionState.SUSPECT,
        ElectionState.LEADING,
    ]
    reported = [record.message for record in caplog.records if "the Leases in" in record.message]
    assert len(reported) == 2 and "retrying every 2 s" in reported[0] and "has recovered" in reported[1]


def test_standby_does_not_take_over_after_a_shared_outage(field):
    field.enter("a")
    field.advance(1)
    field.enter("b")
    field.advance(5)
    field.server.faults.fail("*").times(60)
    field.server.faults.watch().disconnect()
    begin = field.loop.time()
    field.advance(100)
    assert field.states("b") == [ElectionState.STANDBY] and field.states("a")[-1] is ElectionState.LEADING
    assert all(gap >= TIMES.period for gap in gaps(field.server.times("get", since=begin)))


def test_lost_races_and_deleted_leases_are_not_logged(field, caplog):
    for identity in "abcd":
        field.enter(identity)
    field.advance(5)
    field.server.store.delete(field.leases, "op", "default")
    field.advance(30)
    assert sum(field.states(identity)[-1] is ElectionState.LEADING for identity in "abcd") == 1
    assert not caplog.records


@pytest.mark.full
def test_lease_is_polled_without_watch_permission(field, caplog):
    field.server.faults.fail("list", "leases").times(10, status=403)
    leader = field.enter("a")
    field.advance(5)
    assert field.states("a") == [ElectionState.STANDBY, ElectionState.LEADING]
    field.enter("b")
    begin = field.loop.time()
    field.advance(1000)
    reads = field.server.times("get", since=begin + 0.1)
    assert len(reads) > 400 and all(gap >= TIMES.period for gap in gaps(reads))
    assert caplog.text.count("; polling them instead: 403") == 2
    leader.act(lambda elector, now: elector.release())
    field.advance(TIMES.period * 1.2 + 0.1)
    assert field.states("b") == [ElectionState.STANDBY, ElectionState.LEADING]


def test_watch_is_retried_after_permission_is_granted(field):
    field.server.faults.fail("list", "leases").times(1, status=403)
    field.enter()
    field.advance(400)
    begin = field.loop.time()
    field.advance(100)
    assert field.server.times("get", since=begin) == [] and len(field.server.times("watch")) == 1


def test_ended_watch_resumes_without_a_relist(field):
    field.server.ends_watches = True
    field.enter()
    field.advance(100)
    watches = field.server.times("watch")
    assert len(field.server.times("list")) == 1 and len(watches) > 10
    assert all(gap >= TIMES.period for gap in gaps(watches))
    assert field.states() == [ElectionState.STANDBY, ElectionState.LEADING]


def test_expired_resource_version_causes_a_relist(field):
    field.enter("a")
    field.advance(1)
    field.enter("b")
    field.advance(5)
    lists = len(field.server.times("list"))
    field.server.faults.watch("leases").expire()
    field.advance(20)
    assert len(field.server.times("list")) == lists + 2
    assert field.states("a") == [ElectionState.STANDBY, ElectionState.LEADING] and field.states("b") == [
        ElectionState.STANDBY
    ]


def test_timed_out_renewal_is_confirmed_by_the_watch(field):
    field.enter()
    field.advance(5)
    field.server.faults.fail("update", "leases").delay(TIMES.timeout + 1)
    field.advance(30)
    assert field.states() == [ElectionState.STANDBY, ElectionState.LEADING]


def test_leader_without_renewals_is_suspended_at_the_deadline(field):
    """The last call comes one second before the Lease expires."""
    field.enter()
    field.advance(5)
    renewed = field.server.times("update")[-1]
    field.server.faults.fail("*").unreachable(1000)
    field.advance(30)
    moment, status = field.reported["a"][-1]
    assert status.state is ElectionState.SUSPECT and moment == pytest.approx(renewed + TIMES.deadline)
    assert field.stop_deadlines == [pytest.approx(renewed + TIMES.duration - 1)]


def test_recovered_leader_has_no_stop_deadline(field):
    field.enter()
    field.advance(5)
    field.server.faults.fail("*").unreachable(5)
    field.advance(60)
    assert ElectionState.SUSPECT in field.states() and field.stop_deadlines == []


def test_unresponsive_operator_does_not_renew(field):
    is_alive = True
    field.enter(is_alive=lambda: is_alive)
    field.advance(5)
    is_alive = False
    renewed = field.server.times("update")[-1]
    field.advance(30)
    assert field.reported["a"][-1][0] == pytest.approx(renewed + TIMES.deadline)
    assert field.states()[-1] is ElectionState.SUSPECT and field.stop_deadlines == [
        pytest.approx(renewed + TIMES.duration - 1)
    ]
    assert field.server.times("update")[-1] == renewed
    is_alive = True
    field.advance(3)
    assert field.states()[-1] is ElectionState.LEADING


def test_loop_ends_after_releasing_the_lease(field):
    campaign = field.enter()
    field.advance(5)
    campaign.act(lambda elector, now: elector.leave())
    campaign.act(lambda elector, now: elector.release())
    field.advance(0.1)
    assert campaign.running.done() and campaign.running.exception() is None
    assert not field.lease()["spec"]["holderIdentity"] and field.states()[-1] is ElectionState.STOPPED
    assert not asyncio.all_tasks(field.loop)


@pytest.mark.rule("11.8")
def test_failed_release_does_not_block_shutdown(field):
    campaign = field.enter()
    field.advance(5)
    field.server.faults.fail("*").delay(100, 1000)
    campaign.act(lambda elector, now: elector.release())
    field.advance(4)
    assert campaign.running.done() and field.lease()["spec"]["holderIdentity"] == "a"


# RBAC.


class Reviews:
    """Respond to SelfSubjectAccessReviews."""

    def __init__(self, missing=(), error=None):
        self.missing, self.error, self.asked = missing, error, []

    async def create(self, resource, body, namespace=None):
        self.asked.append(asked := body["spec"]["resourceAttributes"])
        if self.error is not None:
            raise self.error
        return {**body, "status": {"allowed": asked["verb"] not in self.missing}}


NEEDED = ("get", "create", "update")


def reviewed(server):
    asyncio.run(review_permissions(server, "op", "ns", NEEDED))
    return [(one["verb"], one.get("name")) for one in server.asked]


def test_access_review_names_the_lease_except_for_create():
    """RBAC cannot restrict `create` by name."""
    assert reviewed(Reviews()) == [("get", "op"), ("create", None), ("update", "op")]


def test_missing_permission_error_includes_the_rule_to_add():
    rule = r"\{apiGroups: \[coordination.k8s.io\], resources: \[leases\], verbs: \[get, create, update, list, watch\]\}"
    with pytest.raises(
        StartupError,
        match=rf"RBAC permission to update the Lease ns/op; add this rule to a Role in the namespace ns: {rule}",
    ):
        reviewed(Reviews(["update"]))


@pytest.mark.parametrize("status", [403, 404])
def test_unavailable_access_review_is_skipped(status):
    assert len(reviewed(Reviews(error=ApiError.of(status)))) == 3


def test_unreachable_server_fails_the_access_review():
    with pytest.raises(ApiError):
        reviewed(Reviews(error=ApiError.of(0)))
