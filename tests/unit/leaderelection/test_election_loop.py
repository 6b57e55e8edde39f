"""The campaign: what is sent for a Lease, and when, whatever the API server makes of it."""

import asyncio
import contextlib
import datetime
import itertools
import random

import pytest

from opkit._apiserver.cluster import SimulatedCluster
from opkit._apiserver.store import Store
from opkit._core.api.protocol import EventType
from opkit._leaderelection.election_loop import ElectionLoop, LeaseClient
from opkit._leaderelection.elector import ElectionState, Times
from opkit._leaderelection.lease_lock import LeaseLock
from opkit._leaderelection.permissions import review
from opkit.errors import ApiError, StartupError
from opkit.testing._process import VirtualClock
from opkit.testing._virtual_time import VirtualLoop

TIMES = Times()
START = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)


class Server(SimulatedCluster):
    """Writes down what is asked for, and when."""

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

    async def _request(self, verb, resource, subresource, request):
        self.asked.append((self.now(), verb))
        return await super()._request(verb, resource, subresource, request)

    def times(self, *verbs, since=0.0):
        """When one of these was asked for."""
        return [at for at, verb in self.asked if verb in verbs and at >= since]


class Field:
    """A loop in virtual time, a server, and those who campaign there."""

    def __init__(self):
        self.loop = VirtualLoop()
        self.clock = VirtualClock(self.loop, START)
        store = Store(self.clock.wall, random.Random(0))
        self.server = Server(store, self.loop.time)
        self.leases = store.endpoint("coordination.k8s.io", "v1", "leases")
        self.told = {}
        self.last_calls = []

    def enter(self, identity="a", **options):
        """One more who wants the Lease."""
        told = self.told[identity] = []

        async def make():
            keeper = LeaseLock("op", "default", identity, times=TIMES, random=random.Random(identity))
            return ElectionLoop(
                keeper,
                LeaseClient(self.server, "default", field_selector="metadata.name=op"),
                times=TIMES,
                clock=self.clock,
                random=random.Random(identity),
                announce=lambda status: told.append((self.loop.time(), status)),
                last_call=lambda: self.last_calls.append(self.loop.time()),
                **options,
            )

        made = self.loop.create_task(make())
        self.loop.run_now()
        campaign = made.result()
        campaign.running = self.loop.create_task(campaign.run())
        self.loop.run_now()
        return campaign

    def states(self, identity="a"):
        """What was announced, without repetitions."""
        states = [status.state for _, status in self.told[identity]]
        return [state for number, state in enumerate(states) if number == 0 or state is not states[number - 1]]

    def advance(self, seconds):
        self.loop.run_until(self.loop.time() + seconds)

    def put(self, **spec):
        self.server.store.create(self.leases, {"metadata": {"name": "op"}, "spec": spec}, "default")

    def lease(self):
        return self.leases.decode(self.server.store.get(self.leases, "op", "default"))


@pytest.fixture
def field():
    """With a Lease that is free."""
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


def test_a_free_lease_is_taken_and_renewed_once_a_period(field):
    """By one request each, and never two replicas at the same moments."""
    field.enter()
    field.advance(60)
    assert field.states() == [ElectionState.STANDBY, ElectionState.LEADING]
    writes = field.server.times("update")
    assert all(TIMES.period <= gap <= TIMES.period * 1.2 for gap in gaps(writes)) and len(set(gaps(writes))) > 10
    assert field.server.times("get") == [] and len(field.server.times("list")) == 1


@pytest.mark.rule("11.12")
@pytest.mark.parametrize("status", [0, 429, 500])
def test_a_server_that_fails_is_asked_once_a_period(field, status, caplog):
    """It has trouble enough. People are told once, and once more when it is over."""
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
    told = [record.message for record in caplog.records if "the Leases in" in record.message]
    assert len(told) == 2 and "retrying every 2 s" in told[0] and "has recovered" in told[1]


@pytest.mark.rule("11.12")
def test_who_stands_by_asks_as_rarely(field):
    """And looks at the Lease before it takes it: its holder was as blind."""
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


def test_refusals_that_belong_to_an_election_are_no_trouble(field, caplog):
    """Somebody was faster, or the Lease is gone."""
    for identity in "abcd":
        field.enter(identity)
    field.advance(5)
    field.server.store.delete(field.leases, "op", "default")
    field.advance(30)
    assert sum(field.states(identity)[-1] is ElectionState.LEADING for identity in "abcd") == 1
    assert not caplog.records


def test_without_the_right_to_watch_the_lease_is_read(field, caplog):
    """Once a period, which is as good, and a little later."""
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


def test_the_right_to_watch_may_come_later(field):
    """It is tried again after some minutes."""
    field.server.faults.fail("list", "leases").times(1, status=403)
    field.enter()
    field.advance(400)
    begin = field.loop.time()
    field.advance(100)
    assert field.server.times("get", since=begin) == [] and len(field.server.times("watch")) == 1


def test_a_watch_that_ends_goes_on_where_it_was(field):
    """Servers end each after some minutes, or at once if they are busy: nothing is listed again for that."""
    field.server.ends_watches = True
    field.enter()
    field.advance(100)
    watches = field.server.times("watch")
    assert len(field.server.times("list")) == 1 and len(watches) > 10
    assert all(gap >= TIMES.period for gap in gaps(watches))
    assert field.states() == [ElectionState.STANDBY, ElectionState.LEADING]


def test_a_watch_whose_version_is_forgotten_begins_with_a_list(field):
    """What has happened in between is in that."""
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


def test_an_answer_that_is_too_late_counts_as_lost(field):
    """What the Lease shows is what counts: the write was carried out."""
    field.enter()
    field.advance(5)
    field.server.faults.fail("update", "leases").delay(TIMES.timeout + 1)
    field.advance(30)
    assert field.states() == [ElectionState.STANDBY, ElectionState.LEADING]


def test_a_holder_without_renewals_is_in_doubt_by_the_clock(field):
    """Nothing has to happen for that. The last call comes a second before the end of the Lease."""
    field.enter()
    field.advance(5)
    renewed = field.server.times("update")[-1]
    field.server.faults.fail("*").unreachable(1000)
    field.advance(30)
    moment, status = field.told["a"][-1]
    assert status.state is ElectionState.SUSPECT and moment == pytest.approx(renewed + TIMES.deadline)
    assert field.last_calls == [pytest.approx(renewed + TIMES.duration - 1)]


def test_who_is_sure_again_gets_no_last_call(field):
    """It may work on."""
    field.enter()
    field.advance(5)
    field.server.faults.fail("*").unreachable(5)
    field.advance(60)
    assert ElectionState.SUSPECT in field.states() and field.last_calls == []


def test_an_operator_that_does_not_turn_is_not_renewed(field):
    """Somebody else has to lead then."""
    is_alive = True
    field.enter(is_alive=lambda: is_alive)
    field.advance(5)
    is_alive = False
    renewed = field.server.times("update")[-1]
    field.advance(30)
    assert field.told["a"][-1][0] == pytest.approx(renewed + TIMES.deadline)
    assert field.states()[-1] is ElectionState.SUSPECT and field.last_calls == [
        pytest.approx(renewed + TIMES.duration - 1)
    ]
    assert field.server.times("update")[-1] == renewed
    is_alive = True
    field.advance(3)
    assert field.states()[-1] is ElectionState.LEADING


def test_a_campaign_ends_when_the_lease_is_given_back(field):
    """Which is written, and leaves nothing running."""
    campaign = field.enter()
    field.advance(5)
    campaign.act(lambda elector, now: elector.leave())
    campaign.act(lambda elector, now: elector.release())
    field.advance(0.1)
    assert campaign.running.done() and campaign.running.exception() is None
    assert not field.lease()["spec"]["holderIdentity"] and field.states()[-1] is ElectionState.STOPPED
    assert not asyncio.all_tasks(field.loop)


@pytest.mark.rule("11.8")
def test_a_lease_that_can_not_be_given_back_holds_up_nobody(field):
    """Three tries of a second."""
    campaign = field.enter()
    field.advance(5)
    field.server.faults.fail("*").delay(100, 1000)
    campaign.act(lambda elector, now: elector.release())
    field.advance(4)
    assert campaign.running.done() and field.lease()["spec"]["holderIdentity"] == "a"


# Rights.


class Reviews:
    """A server that answers reviews."""

    def __init__(self, missing=(), error=None):
        self.missing, self.error, self.asked = missing, error, []

    async def create(self, resource, body, namespace=None):
        self.asked.append(asked := body["spec"]["resourceAttributes"])
        if self.error is not None:
            raise self.error
        return {**body, "status": {"allowed": asked["verb"] not in self.missing}}


NEEDED = ("get", "create", "update")


def reviewed(server):
    asyncio.run(review(server, "op", "ns", NEEDED))
    return [(one["verb"], one.get("name")) for one in server.asked]


def test_each_right_is_reviewed_for_the_one_lease():
    """But creating, which no rule can allow for a name."""
    assert reviewed(Reviews()) == [("get", "op"), ("create", None), ("update", "op")]


def test_what_is_missing_is_told_with_the_rule_to_add():
    """As it stands in a Role."""
    rule = r"\{apiGroups: \[coordination.k8s.io\], resources: \[leases\], verbs: \[get, create, update, list, watch\]\}"
    with pytest.raises(
        StartupError,
        match=rf"RBAC permission to update the Lease ns/op; add this rule to a Role in the namespace ns: {rule}",
    ):
        reviewed(Reviews(["update"]))


@pytest.mark.parametrize("status", [403, 404])
def test_who_may_not_ask_finds_out_by_trying(status):
    """Some clusters have no reviews."""
    assert len(reviewed(Reviews(error=ApiError.of(status)))) == 3


def test_no_answer_is_no_refusal():
    """The caller asks again."""
    with pytest.raises(ApiError):
        reviewed(Reviews(error=ApiError.of(0)))
