"""The coordinator: slot and lock together, fair turns, conflict strategies, the way back of an outcome."""

import asyncio
import collections
import dataclasses

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from opkit._core.config.settings import ConflictStrategy
from opkit._core.reconcile.triggers import Trigger
from opkit._core.timing.clock import LoopClock
from opkit._leaderelection.leader_state import LeaderState
from opkit._workqueue.coordinator import ControllerQueue, Coordinator
from opkit._workqueue.queue import Added, InMemoryQueue
from opkit._workqueue.requests import Request
from opkit.testing._virtual_time import VirtualLoop

MODIFIED = frozenset({Trigger.MODIFIED})
REQUEUE = frozenset({Trigger.REQUEUE})


@dataclasses.dataclass
class Workshop:
    """A coordinator with lanes whose runs take as long as a test says, and what happened in them."""

    loop: VirtualLoop
    coordinator: Coordinator
    lead: LeaderState
    takes: float = 1.0
    running: collections.Counter = dataclasses.field(default_factory=collections.Counter)
    most: int = 0
    doubled: list = dataclasses.field(default_factory=list)
    started: list = dataclasses.field(default_factory=list)
    ended: list = dataclasses.field(default_factory=list)
    outcome: object = None
    queues: dict = dataclasses.field(default_factory=dict)

    def lane(self, name, urgent=False, queue=InMemoryQueue):
        lane = ControllerQueue(name, queue(), lambda request: self.serve(name, request), urgent=urgent)
        self.coordinator.join(lane)
        self.queues[name] = lane
        return lane

    async def serve(self, name, request):
        key = request.key
        if self.running[key]:
            self.doubled.append(key)
        self.running[key] += 1
        self.most = max(self.most, sum(self.running.values()))
        self.started.append((self.loop.time(), name, key))
        try:
            await asyncio.sleep(self.takes(key) if callable(self.takes) else self.takes)
            return self.outcome(request) if self.outcome is not None else None
        finally:
            self.running[key] -= 1
            self.ended.append((self.loop.time(), name, key))

    def lose_lead(self):
        self.lead.lose()
        self.coordinator.suspend()

    def gain_lead(self):
        self.lead.gain()
        self.coordinator.wake()

    def add(self, lane, key, delay=0.0, triggers=MODIFIED):
        return self.coordinator.add(lane, Request(key, self.loop.time() + delay, triggers))


@pytest.fixture
def workshop(loop):
    shops = []

    def open_one(**options):
        shops.append(make(loop, **options))
        return shops[-1]

    yield open_one
    for shop in shops:
        shop.coordinator.close()  # else it begins anew whatever is cancelled at the end


def make(loop, limit=2, takes=1.0, clock=LoopClock, **options):
    lead = LeaderState()

    async def build():
        return Coordinator(clock=clock(), limit=limit, lead=lead, **options)

    task = loop.create_task(build())
    loop.run_now()
    return Workshop(loop, task.result(), lead, takes)


@pytest.mark.rule("5.2")
def test_no_two_runs_of_one_object(workshop):
    """The lock of an object is held for the whole run; what comes meanwhile runs right after."""
    shop = workshop(limit=4)
    lane = shop.lane("a")
    shop.add(lane, "x")
    shop.loop.run_until(0.5)
    shop.add(lane, "x")
    shop.loop.run_until(10)
    assert [at for at, _, _ in shop.started] == [0, 1] and not shop.doubled


def test_nothing_is_taken_from_a_queue_once_the_operator_leaves(workshop):
    """It waits where it is: taken and put back, it would be due again at once, and again."""
    room = workshop()
    lane = room.lane("a")
    room.add(lane, "x")
    room.lead.is_leaving = True
    room.loop.run_until(10)
    assert not room.started and len(lane.queue) == 1
    assert room.coordinator.statistics().most_running == 0


def test_controllers_of_one_resource_share_the_lock(workshop):
    """Two lanes with the same object take turns."""
    shop = workshop(limit=4)
    for name in "ab":
        shop.add(shop.lane(name), "x")
    shop.loop.run_until(10)
    assert [(at, name) for at, name, _ in shop.started] == [(0, "a"), (1, "b")]


def test_a_lane_that_joins_late_respects_the_locks(workshop):
    """What runs already is held in a lane that joins while it runs."""
    shop = workshop(limit=4)
    shop.add(shop.lane("a"), "x")
    shop.loop.run_until(0.5)
    shop.add(shop.lane("b"), "x")
    shop.loop.run_until(10)
    assert [(at, name) for at, name, _ in shop.started] == [(0, "a"), (1, "b")]


@pytest.mark.rule("5.1")
def test_the_budget_is_never_exceeded(workshop):
    """No more than the limit run at once, and the budget is used."""
    shop = workshop(limit=3)
    lane = shop.lane("a")
    for number in range(10):
        shop.add(lane, str(number))
    shop.loop.run_until(100)
    assert shop.most == 3 and len(shop.ended) == 10 and shop.loop.time() == 100
    assert shop.coordinator.statistics().most_running == 3


@pytest.mark.rule("3.8", "5.1")
def test_controllers_share_the_budget(workshop):
    """The limit is the resource's, not each controller's."""
    shop = workshop(limit=2)
    for name in "ab":
        lane = shop.lane(name)
        for number in range(5):
            shop.add(lane, f"{name}{number}")
    shop.loop.run_until(100)
    assert shop.most == 2 and len(shop.ended) == 10


@pytest.mark.rule("5.2")
def test_no_slot_is_held_by_one_who_waits(workshop):
    """A hot object with a long run does not cost the others anything but its own slot."""
    shop = workshop(limit=2, takes=lambda key: 100.0 if key == "hot" else 1.0)
    lane = shop.lane("a")
    for _ in range(1000):
        shop.add(lane, "hot")
    shop.loop.run_until(0.1)
    for number in range(10):
        shop.add(lane, "hot")
        shop.add(lane, str(number))
    shop.loop.run_until(50)
    assert sum(key != "hot" for _, _, key in shop.ended) == 10
    shop.loop.run_until(1000)
    assert sum(key == "hot" for _, _, key in shop.ended) == 2


@pytest.mark.rule("5.3")
def test_controllers_take_turns(workshop):
    """A controller with a long queue does not starve another with a short one."""
    shop = workshop(limit=1)
    busy, other = shop.lane("busy"), shop.lane("other")
    for number in range(10):
        shop.add(busy, f"b{number}")
    for number in range(3):
        shop.add(other, f"o{number}")
    shop.loop.run_until(100)
    assert [name for _, name, _ in shop.started[:6]] == ["busy", "other"] * 3


@pytest.mark.rule("5.3")
def test_an_urgent_lane_goes_first(workshop):
    """What is urgent is served before all that is not, but under the same lock."""
    shop = workshop(limit=1)
    lane, urgent = shop.lane("a"), shop.lane("urgent", urgent=True)
    for key in "xyz":
        shop.add(lane, key)
    shop.loop.run_until(0.5)
    for key in "xy":
        shop.add(urgent, key)
    shop.loop.run_until(10)
    assert [name for _, name, _ in shop.started] == ["a", "urgent", "urgent", "a", "a"]


@pytest.mark.rule("4.7")
def test_what_is_due_later_runs_later(workshop):
    """The timer is set for the earliest due time, and a new earlier one moves it."""
    shop = workshop()
    lane = shop.lane("a")
    shop.add(lane, "late", delay=50)
    shop.add(lane, "later", delay=60)
    shop.add(lane, "soon", delay=5)
    shop.loop.run_until(100)
    assert [(at, key) for at, _, key in shop.started] == [(5, "soon"), (50, "late"), (60, "later")]


def test_what_is_due_later_runs_in_time_though_others_run_before(workshop):
    """The timer that waits for it is kept as long as nothing is due earlier, and set anew when it has gone off."""
    shop = workshop(takes=0.1)
    lane = shop.lane("a")
    shop.add(lane, "later", delay=5)
    for number in range(4):
        shop.loop.run_until(number)
        shop.add(lane, f"at {number}")
    shop.add(lane, "last", delay=4)
    shop.loop.run_until(20)
    assert [(round(at, 3), key) for at, _, key in shop.started][-2:] == [(5, "later"), (7, "last")]


@pytest.mark.rule("5.4")
def test_wait_keeps_what_meets_a_run(workshop):
    """WAIT: merged, and run right after."""
    shop = workshop()
    lane = shop.lane("a")
    shop.add(lane, "x")
    shop.loop.run_until(0.5)
    assert shop.add(lane, "x") is Added.SCHEDULED
    assert shop.add(lane, "x") is Added.MERGED
    shop.loop.run_until(10)
    assert [at for at, _, _ in shop.started] == [0, 1]


@pytest.mark.rule("5.5")
def test_discard_drops_and_counts_what_meets_a_run(workshop):
    """DISCARD: it is gone, and statistics tell of it."""
    shop = workshop(conflict=ConflictStrategy.DISCARD)
    lane = shop.lane("a")
    shop.add(lane, "x")
    shop.loop.run_until(0.5)
    assert shop.add(lane, "x") is None
    shop.loop.run_until(10)
    assert len(shop.started) == 1 and shop.coordinator.statistics().discarded == 1


@pytest.mark.rule("5.6")
def test_requeue_after_delay_puts_back_what_meets_a_run(workshop):
    """REQUEUE_AFTER_DELAY: it comes back after the delay, counted from its arrival."""
    shop = workshop(conflict=ConflictStrategy.REQUEUE_AFTER_DELAY, requeue_delay=5.0)
    lane = shop.lane("a")
    shop.add(lane, "x")
    shop.loop.run_until(0.5)
    shop.add(lane, "x")
    shop.loop.run_until(20)
    assert [at for at, _, _ in shop.started] == [0, 5.5]


@pytest.mark.rule("5.7")
@pytest.mark.parametrize("conflict", list(ConflictStrategy))
def test_what_a_run_asks_for_is_always_kept(workshop, conflict):
    """The conflict strategy is for changes from outside; a requeue is no such thing."""
    shop = workshop(conflict=conflict)
    lane = shop.lane("a")
    shop.add(lane, "x")
    shop.loop.run_until(0.5)
    assert shop.add(lane, "x", triggers=REQUEUE) is Added.SCHEDULED
    shop.loop.run_until(20)
    assert [at for at, _, _ in shop.started] == [0, 1]


@pytest.mark.rule("5.7")
@pytest.mark.parametrize("conflict", list(ConflictStrategy))
def test_the_start_of_a_deletion_is_always_kept(workshop, conflict):
    """So is all that is in an urgent lane: it is not about what is being run."""
    shop = workshop(conflict=conflict)
    lane, urgent = shop.lane("a"), shop.lane("urgent", urgent=True)
    shop.add(lane, "x")
    shop.loop.run_until(0.5)
    assert shop.coordinator.add(lane, Request("x", shop.loop.time(), MODIFIED, afresh=True)) is Added.SCHEDULED
    assert shop.add(urgent, "x") is Added.SCHEDULED
    shop.loop.run_until(20)
    assert [(at, name) for at, name, _ in shop.started] == [(0, "a"), (1, "urgent"), (2, "a")]


@pytest.mark.rule("5.7")
@pytest.mark.parametrize("conflict", list(ConflictStrategy))
def test_the_conflict_strategy_does_not_touch_what_meets_no_run(workshop, conflict):
    """An object that only waits is merged as ever."""
    shop = workshop(conflict=conflict, limit=1)
    lane = shop.lane("a")
    shop.add(lane, "x")
    shop.add(lane, "y")
    shop.loop.run_until(0.5)
    assert shop.add(lane, "y") is Added.MERGED


def test_the_outcome_of_a_run_is_put_back(workshop):
    """What `serve` gives waits next, merged with what came during the run."""
    shop = workshop()
    lane = shop.lane("a")
    shop.outcome = lambda request: Request(request.key, shop.loop.time() + 10, REQUEUE)
    shop.add(lane, "x")
    shop.loop.run_until(30)
    assert [at for at, _, _ in shop.started] == [0, 11, 22]


@pytest.mark.rule("5.9")
def test_a_fault_of_the_runtime_loses_no_request(workshop, caplog):
    """A bug is reported, and the request is put back, but not at once."""
    bugs = []
    shop = workshop(on_bug=bugs.append)
    lane = shop.lane("a")

    def broken(request):
        if not bugs:
            raise ZeroDivisionError

    shop.outcome = broken
    shop.add(lane, "x")
    shop.loop.run_until(0.5)
    tasks = asyncio.all_tasks(shop.loop)
    shop.loop.run_until(100)
    assert [type(bug) for bug in bugs] == [ZeroDivisionError]
    assert len(shop.started) == 2 and shop.started[1][0] > 10
    assert [task.exception() for task in tasks] == [None], "told once, and not by asyncio too"
    assert "failed while processing x; this is a bug in opkit" in caplog.text


def test_what_is_to_end_the_process_ends_it(workshop):
    """It is no fault of the runtime's; yet nothing is left locked by it."""
    shop = workshop()

    def interrupted(request):
        raise KeyboardInterrupt

    shop.outcome = interrupted
    shop.add(shop.lane("a"), "x")
    with pytest.raises(KeyboardInterrupt):
        shop.loop.run_until(10)
    assert not shop.coordinator.is_running("x")


@pytest.mark.rule("4.9")
def test_closing_refuses_and_starts_nothing(workshop):
    """What runs goes on; nothing else begins."""
    shop = workshop(limit=1)
    lane = shop.lane("a")
    shop.add(lane, "x")
    shop.add(lane, "y")
    shop.loop.run_until(0.5)
    shop.coordinator.close()
    assert shop.add(lane, "z") is Added.REFUSED
    shop.loop.run_until(10)
    assert [key for _, _, key in shop.started] == ["x"] and len(shop.ended) == 1


def test_closing_leaves_no_timer_behind(workshop):
    """What is due later does not start any more."""
    shop = workshop()
    shop.add(shop.lane("a"), "later", delay=50)
    shop.loop.run_now()
    shop.coordinator.close()
    assert shop.loop.next_timer() is None


@pytest.mark.parametrize("grace, unfinished, ended", [(2.0, [], 1.0), (0.25, [("a", "x")], 0.25)], ids=["ends", "cut"])
def test_draining_waits_for_the_grace_and_then_cancels(workshop, grace, unfinished, ended):
    """What does not end within the grace is cancelled, and named."""
    shop = workshop()
    shop.add(shop.lane("a"), "x")
    shop.loop.run_now()
    shop.coordinator.close()
    drained = shop.loop.create_task(shop.coordinator.drain(grace))
    shop.loop.run_until(10)
    assert drained.result() == unfinished
    assert [at for at, _, _ in shop.ended] == [ended]


def test_it_is_idle_when_nothing_is_about_to_begin_either(workshop):
    """What was held up by a run, or waited for its slot, begins right after it."""
    shop = workshop(limit=1)
    lane = shop.lane("a")
    for key in "xyx":
        shop.add(lane, key)
        shop.loop.run_now()
    waited = shop.loop.create_task(shop.coordinator.wait_idle(10.0))
    shop.loop.run_until(2.5)
    assert not waited.done()
    shop.loop.run_until(3)
    assert waited.done()


def test_draining_where_nothing_has_ever_run_is_over_at_once(workshop):
    """Nothing is waited for."""
    shop = workshop()
    drained = shop.loop.create_task(shop.coordinator.drain(10.0))
    shop.loop.run_now()
    assert drained.result() == []


def test_draining_waits_for_the_last_run_of_all(workshop):
    """One that has ended is not the end of the others."""
    shop = workshop(takes=lambda key: {"short": 1.0, "long": 3.0}[key])
    lane = shop.lane("a")
    for key in ("short", "long"):
        shop.add(lane, key)
    shop.loop.run_now()
    shop.coordinator.close()
    drained = shop.loop.create_task(shop.coordinator.drain(10.0))
    shop.loop.run_until(2)
    assert not drained.done()
    shop.loop.run_until(3)
    assert drained.result() == [] and [at for at, _, _ in shop.ended] == [1, 3]


@pytest.mark.parametrize("takes, over", [(1.0, 2.0), (100.0, 4.0)], ids=["cleans-up", "goes-on"])
def test_a_run_that_is_cut_off_has_some_seconds_for_its_end(workshop, takes, over):
    """To clean up, but not to hold up the exit."""
    shop = workshop()
    lane = shop.lane("a")

    async def stubborn(request):
        try:
            await asyncio.sleep(1000)
        except asyncio.CancelledError:
            await asyncio.sleep(takes)

    lane.serve = stubborn
    shop.add(lane, "x")
    shop.loop.run_now()
    shop.coordinator.close()
    drained = shop.loop.create_task(shop.coordinator.drain(1.0))
    times = []
    drained.add_done_callback(lambda _: times.append(shop.loop.time()))
    shop.loop.run_until(50)
    assert times == [over]


@pytest.mark.rule("11.2")
def test_suspending_cancels_and_clears_until_it_is_resumed(workshop):
    """Another process leads: nothing runs, waits or is accepted; then again as before."""
    shop = workshop(limit=1)
    lane = shop.lane("a")
    shop.add(lane, "x")
    shop.add(lane, "y")
    shop.loop.run_until(0.5)
    shop.lose_lead()
    shop.loop.run_until(5)
    assert shop.add(lane, "z") is Added.REFUSED
    assert shop.coordinator.statistics().waiting == shop.coordinator.statistics().running == 0
    shop.gain_lead()
    shop.add(lane, "z")
    shop.loop.run_until(10)
    assert [key for _, _, key in shop.started] == ["x", "z"]


@pytest.mark.rule("11.4")
def test_what_a_queue_has_kept_meanwhile_runs_when_the_lead_is_back(workshop):
    """One that lasts may keep what is asked for: nobody has to ask again."""
    shop = workshop(limit=1)
    lane = shop.lane("a")
    lane.queue.clear = lambda: None
    shop.add(lane, "x", 10)
    shop.loop.run_now()
    shop.lose_lead()
    shop.loop.run_until(20)
    shop.gain_lead()
    shop.loop.run_until(30)
    assert shop.started == [(20, "a", "x")]


@pytest.mark.rule("11.3")
def test_a_run_that_is_cancelled_before_its_first_line_lets_go_of_its_object(workshop):
    """The lead is lost in the very turn of the loop in which it starts."""
    shop = workshop(limit=1)
    lane = shop.lane("a")
    shop.add(lane, "x")
    shop.loop.call_soon(shop.lose_lead)
    shop.loop.run_until(5)
    assert not shop.started and not shop.coordinator.is_running("x")
    shop.gain_lead()
    shop.add(lane, "x")
    shop.loop.run_until(10)
    assert shop.started == [(5, "a", "x")]


def test_a_run_is_being_cancelled_until_it_ends_and_the_next_one_of_its_object_is_not(workshop):
    """What a handler does to its own run later on is not the runtime's doing."""
    shop = workshop()
    lane = shop.lane("a")
    shop.add(lane, "x")
    shop.loop.run_until(0.5)
    assert shop.coordinator.is_running("x") and not shop.coordinator.is_cancelling("x")
    shop.lose_lead()
    assert shop.coordinator.is_cancelling("x")
    shop.loop.run_now()
    assert not shop.coordinator.is_running("x")
    shop.gain_lead()
    shop.add(lane, "x")
    shop.loop.run_now()
    assert shop.coordinator.is_running("x") and not shop.coordinator.is_cancelling("x")


histories = st.lists(
    st.tuples(
        st.sampled_from(["a", "b"]),  # the controller
        st.sampled_from("uvwxyz"),  # the object
        st.sampled_from([0.0, 0.0, 0.3, 2.0]),  # how long until the next event
        st.sampled_from([0.0, 0.0, 1.0, 3.0]),  # how long until this one is due
    ),
    max_size=60,
)


@pytest.mark.rule("5.9")
@settings(max_examples=60, deadline=None)
@given(histories, st.integers(1, 4), st.integers(0, 3), st.sampled_from(["requeue", "none"]))
def test_any_history_keeps_the_promises(history, limit, seed, outcome):
    """Never two runs of one object, never more than the budget, and each object runs after its last event."""
    loop = VirtualLoop(seed)
    shop = make(loop, limit=limit, takes=lambda key: 0.5 + "uvwxyz".index(key) / 3)
    queues = {name: shop.lane(name) for name in "ab"}
    requeued = collections.Counter()

    def again(request):
        requeued[request.key] += 1
        if outcome == "none" or requeued[request.key] > 3:
            return None
        return Request(request.key, loop.time() + 1, REQUEUE)

    shop.outcome = again
    last = {}
    for name, key, pause, delay in history:
        shop.add(queues[name], key, delay)
        last[name, key] = loop.time()
        loop.run_until(loop.time() + pause)
    loop.run_until(loop.time() + 1000)
    assert not shop.doubled
    assert shop.most <= limit
    runs = collections.defaultdict(list)
    for at, name, key in shop.started:
        runs[name, key].append(at)
    for which, at in last.items():
        assert runs[which] and runs[which][-1] >= at
    assert shop.coordinator.statistics().running == shop.coordinator.statistics().waiting == 0
    loop.close()


@pytest.mark.rule("4.7")
def test_a_timer_that_fires_too_early_is_set_again(workshop):
    """Loops may fire within their clock's resolution before the time: nothing is due yet, and nothing is lost."""

    class Early(LoopClock):
        def call_at(self, when, *args):
            return super().call_at(when - 0.25 if when - self.now() > 0.5 else when, *args)

    shop = workshop(clock=Early)
    shop.add(shop.lane("a"), "x", delay=10)
    shop.loop.run_until(100)
    assert shop.started == [(10, "a", "x")]


@pytest.mark.rule("4.7")
def test_the_timer_stays_while_nothing_moves_what_is_due_next(workshop):
    """Most runs end so: a timer for each of them would be most of what they cost."""
    times = []

    class Counting(LoopClock):
        def call_at(self, when, *args):
            times.append(when)
            return super().call_at(when, *args)

    shop = workshop(clock=Counting)
    lane = shop.lane("a")
    shop.add(lane, "later", delay=100)
    for number in range(20):
        shop.add(lane, "x")
        shop.loop.run_until(2 * number + 2)
    assert len(shop.ended) == 20 and times == [100]


def test_a_burst_of_requests_is_looked_at_once(workshop):
    """However many come in one turn of the loop."""
    asked = []

    class Counting(InMemoryQueue):
        def take(self, now):
            asked.append(now)
            return super().take(now)

    shop = workshop()
    lane = shop.lane("a", queue=Counting)
    for number in range(100):
        shop.add(lane, str(number), delay=5)
    shop.loop.run_until(4)
    assert asked == [0]


def test_a_queue_can_tell_of_what_has_come_to_it_by_itself(workshop):
    """One that is shared with others, for example."""

    class Shared(InMemoryQueue):
        def bind(self, wake):
            self.wake = wake

    shop = workshop()
    queue = shop.lane("a", queue=Shared).queue
    queue.add(Request("x", 0.0, MODIFIED))
    queue.wake()
    shop.loop.run_now()
    assert shop.started == [(0, "a", "x")]


def test_no_timer_is_left_while_the_budget_is_used_up(workshop):
    """Nothing can start before a run ends, and that end looks again."""
    shop = workshop(limit=1, takes=100.0)
    lane = shop.lane("a")
    shop.add(lane, "waits", delay=5)
    shop.loop.run_now()
    shop.add(lane, "runs")
    shop.loop.run_now()
    assert shop.loop.next_timer() == 100
    shop.loop.run_until(150)
    assert [(at, key) for at, _, key in shop.started] == [(0, "runs"), (100, "waits")]


def test_a_gate_that_is_opened_opens_no_other(workshop):
    """What waits behind another one goes on waiting."""
    shop = workshop()
    lane = shop.lane("a")
    shop.coordinator.set_gates(frozenset({"one", "two"}))
    for namespace in ("one", "two"):
        shop.coordinator.add(lane, behind(shop, namespace, namespace))
    shop.coordinator.set_gates(frozenset({"two"}))
    shop.loop.run_until(5)
    assert [key for _, _, key in shop.started] == ["one"]


def test_a_gate_for_everything_lets_nothing_through(workshop):
    """Whatever namespace it is of, and whether it ran before or not."""
    shop = workshop()
    lane = shop.lane("a")
    shop.add(lane, "ran")
    shop.loop.run_until(2)
    shop.coordinator.set_gates(frozenset({None}))
    shop.add(lane, "ran")
    shop.coordinator.add(lane, behind(shop, "new"))
    shop.loop.run_until(5)
    assert len(shop.started) == 1
    shop.coordinator.set_gates(frozenset())
    shop.loop.run_until(10)
    assert sorted((at, key) for at, _, key in shop.started[1:]) == [(5, "new"), (5, "ran")]


def behind(shop, key, namespace="ns"):
    """A request for an object of this namespace."""
    return Request(key, shop.loop.time(), MODIFIED, body={"metadata": {"namespace": namespace}})


def test_only_first_runs_wait_at_a_gate(workshop):
    """What ran when it came goes on; what waits starts when the gate of its namespace is opened."""
    shop = workshop(limit=4)
    lane = shop.lane("a")
    shop.coordinator.add(lane, behind(shop, "ran"))
    shop.loop.run_until(0.5)
    shop.coordinator.set_gates(frozenset({"ns"}))
    for request in (behind(shop, "ran"), behind(shop, "new"), behind(shop, "elsewhere", "other")):
        shop.coordinator.add(lane, request)
    shop.loop.run_until(5)
    assert [(at, key) for at, _, key in shop.started] == [(0, "ran"), (0.5, "elsewhere"), (1, "ran")]
    late = shop.lane("late")  # and is held for what waits, but not for what has run
    for key in ("ran", "new"):
        shop.add(late, key)
    shop.loop.run_until(8)
    assert [(at, name, key) for at, name, key in shop.started[3:]] == [(5, "late", "ran")]
    shop.coordinator.set_gates(frozenset())
    shop.loop.run_until(20)
    assert sorted((name, key) for _, name, key in shop.started[4:]) == [("a", "new"), ("late", "new")]
    assert shop.started[4][0] == 8
    shop.add(shop.lane("after all"), "new")
    shop.loop.run_until(30)
    assert shop.started[6:] == [(20, "after all", "new")]
