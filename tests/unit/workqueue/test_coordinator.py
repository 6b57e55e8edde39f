"""Test the coordinator: concurrency limit, per-object locks, fairness and conflict strategies."""

import asyncio
import collections
import dataclasses

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from opkit import ConflictStrategy, Trigger
from opkit._core.timing.clock import LoopClock
from opkit._leaderelection.leader_state import LeaderState
from opkit._workqueue.coordinator import ControllerQueue, Coordinator
from opkit.queue import Added, InMemoryQueue, Request
from tests.support.internals import VirtualLoop
from tests.support.sizes import cases

MODIFIED = frozenset({Trigger.MODIFIED})
REQUEUE = frozenset({Trigger.REQUEUE})


@dataclasses.dataclass
class Workshop:
    """Drive a coordinator with runs of configurable length, and record them."""

    loop: VirtualLoop
    coordinator: Coordinator
    leader_state: LeaderState
    takes: float = 1.0
    running: collections.Counter = dataclasses.field(default_factory=collections.Counter)
    most: int = 0
    doubled: list = dataclasses.field(default_factory=list)
    started: list = dataclasses.field(default_factory=list)
    ended: list = dataclasses.field(default_factory=list)
    outcome: object = None
    queues: dict = dataclasses.field(default_factory=dict)

    def controller(self, name, urgent=False, queue=InMemoryQueue):
        controller = ControllerQueue(name, queue(), lambda request: self.serve(name, request), urgent=urgent)
        self.coordinator.join(controller)
        self.queues[name] = controller
        return controller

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
        self.leader_state.lose()
        self.coordinator.suspend()

    def gain_lead(self):
        self.leader_state.gain()
        self.coordinator.wake()

    def add(self, controller, key, delay=0.0, triggers=MODIFIED):
        return self.coordinator.add(controller, Request(key, self.loop.time() + delay, triggers))


@pytest.fixture
def workshop(loop):
    shops = []

    def open_one(**options):
        shops.append(make(loop, **options))
        return shops[-1]

    yield open_one
    for shop in shops:
        shop.coordinator.close()  # otherwise it restarts the runs that teardown cancels


def make(loop, limit=2, takes=1.0, clock=LoopClock, **options):
    leader_state = LeaderState()

    async def build():
        return Coordinator(clock=clock(), limit=limit, leader_state=leader_state, **options)

    task = loop.create_task(build())
    loop.run_now()
    return Workshop(loop, task.result(), leader_state, takes)


def test_runs_of_one_object_never_overlap(workshop):
    shop = workshop(limit=4)
    controller = shop.controller("a")
    shop.add(controller, "x")
    shop.loop.run_until(0.5)
    shop.add(controller, "x")
    shop.loop.run_until(10)
    assert [at for at, _, _ in shop.started] == [0, 1] and not shop.doubled


def test_nothing_is_dequeued_during_shutdown(workshop):
    """Dequeuing and requeueing a due request would busy-loop."""
    shop = workshop()
    controller = shop.controller("a")
    shop.add(controller, "x")
    shop.leader_state.is_leaving = True
    shop.loop.run_until(10)
    assert not shop.started and len(controller.queue) == 1
    assert shop.coordinator.statistics().most_running == 0


def test_controllers_of_one_resource_share_the_lock(workshop):
    shop = workshop(limit=4)
    for name in "ab":
        shop.add(shop.controller(name), "x")
    shop.loop.run_until(10)
    assert [(at, name) for at, name, _ in shop.started] == [(0, "a"), (1, "b")]


def test_queue_that_joins_late_respects_held_locks(workshop):
    shop = workshop(limit=4)
    shop.add(shop.controller("a"), "x")
    shop.loop.run_until(0.5)
    shop.add(shop.controller("b"), "x")
    shop.loop.run_until(10)
    assert [(at, name) for at, name, _ in shop.started] == [(0, "a"), (1, "b")]


def test_concurrency_limit_is_reached_but_never_exceeded(workshop):
    shop = workshop(limit=3)
    controller = shop.controller("a")
    for number in range(10):
        shop.add(controller, str(number))
    shop.loop.run_until(100)
    assert shop.most == 3 and len(shop.ended) == 10 and shop.loop.time() == 100
    assert shop.coordinator.statistics().most_running == 3


def test_controllers_share_the_concurrency_limit(workshop):
    shop = workshop(limit=2)
    for name in "ab":
        controller = shop.controller(name)
        for number in range(5):
            shop.add(controller, f"{name}{number}")
    shop.loop.run_until(100)
    assert shop.most == 2 and len(shop.ended) == 10


def test_request_for_a_locked_object_uses_no_slot(workshop):
    shop = workshop(limit=2, takes=lambda key: 100.0 if key == "hot" else 1.0)
    controller = shop.controller("a")
    for _ in range(1000):
        shop.add(controller, "hot")
    shop.loop.run_until(0.1)
    for number in range(10):
        shop.add(controller, "hot")
        shop.add(controller, str(number))
    shop.loop.run_until(50)
    assert sum(key != "hot" for _, _, key in shop.ended) == 10
    shop.loop.run_until(1000)
    assert sum(key == "hot" for _, _, key in shop.ended) == 2


def test_controllers_are_served_round_robin(workshop):
    shop = workshop(limit=1)
    busy, other = shop.controller("busy"), shop.controller("other")
    for number in range(10):
        shop.add(busy, f"b{number}")
    for number in range(3):
        shop.add(other, f"o{number}")
    shop.loop.run_until(100)
    assert [name for _, name, _ in shop.started[:6]] == ["busy", "other"] * 3


def test_urgent_queue_is_served_first(workshop):
    shop = workshop(limit=1)
    controller, urgent = shop.controller("a"), shop.controller("urgent", urgent=True)
    for key in "xyz":
        shop.add(controller, key)
    shop.loop.run_until(0.5)
    for key in "xy":
        shop.add(urgent, key)
    shop.loop.run_until(10)
    assert [name for _, name, _ in shop.started] == ["a", "urgent", "urgent", "a", "a"]


def test_requests_run_in_order_of_due_time(workshop):
    shop = workshop()
    controller = shop.controller("a")
    shop.add(controller, "late", delay=50)
    shop.add(controller, "later", delay=60)
    shop.add(controller, "soon", delay=5)
    shop.loop.run_until(100)
    assert [(at, key) for at, _, key in shop.started] == [(5, "soon"), (50, "late"), (60, "later")]


def test_delayed_request_runs_on_time_despite_earlier_runs(workshop):
    shop = workshop(takes=0.1)
    controller = shop.controller("a")
    shop.add(controller, "later", delay=5)
    for number in range(4):
        shop.loop.run_until(number)
        shop.add(controller, f"at {number}")
    shop.add(controller, "last", delay=4)
    shop.loop.run_until(20)
    assert [(round(at, 3), key) for at, _, key in shop.started][-2:] == [(5, "later"), (7, "last")]


def test_wait_merges_requests_that_arrive_during_a_run(workshop):
    shop = workshop()
    controller = shop.controller("a")
    shop.add(controller, "x")
    shop.loop.run_until(0.5)
    assert shop.add(controller, "x") is Added.SCHEDULED
    assert shop.add(controller, "x") is Added.MERGED
    shop.loop.run_until(10)
    assert [at for at, _, _ in shop.started] == [0, 1]


def test_discard_drops_and_counts_requests_that_arrive_during_a_run(workshop):
    shop = workshop(conflict=ConflictStrategy.DISCARD)
    controller = shop.controller("a")
    shop.add(controller, "x")
    shop.loop.run_until(0.5)
    assert shop.add(controller, "x") is None
    shop.loop.run_until(10)
    assert len(shop.started) == 1 and shop.coordinator.statistics().discarded == 1


def test_requeue_after_delay_postpones_requests_that_arrive_during_a_run(workshop):
    shop = workshop(conflict=ConflictStrategy.REQUEUE_AFTER_DELAY, requeue_delay=5.0)
    controller = shop.controller("a")
    shop.add(controller, "x")
    shop.loop.run_until(0.5)
    shop.add(controller, "x")
    shop.loop.run_until(20)
    assert [at for at, _, _ in shop.started] == [0, 5.5]


@pytest.mark.parametrize("conflict", list(ConflictStrategy))
def test_requeue_is_kept_under_every_conflict_strategy(workshop, conflict):
    shop = workshop(conflict=conflict)
    controller = shop.controller("a")
    shop.add(controller, "x")
    shop.loop.run_until(0.5)
    assert shop.add(controller, "x", triggers=REQUEUE) is Added.SCHEDULED
    shop.loop.run_until(20)
    assert [at for at, _, _ in shop.started] == [0, 1]


@pytest.mark.parametrize("conflict", list(ConflictStrategy))
def test_deletion_and_urgent_requests_are_kept_under_every_conflict_strategy(workshop, conflict):
    shop = workshop(conflict=conflict)
    controller, urgent = shop.controller("a"), shop.controller("urgent", urgent=True)
    shop.add(controller, "x")
    shop.loop.run_until(0.5)
    assert (
        shop.coordinator.add(controller, Request("x", shop.loop.time(), MODIFIED, reset_backoff=True))
        is Added.SCHEDULED
    )
    assert shop.add(urgent, "x") is Added.SCHEDULED
    shop.loop.run_until(20)
    assert [(at, name) for at, name, _ in shop.started] == [(0, "a"), (1, "urgent"), (2, "a")]


@pytest.mark.parametrize("conflict", list(ConflictStrategy))
def test_conflict_strategy_does_not_apply_to_queued_objects(workshop, conflict):
    shop = workshop(conflict=conflict, limit=1)
    controller = shop.controller("a")
    shop.add(controller, "x")
    shop.add(controller, "y")
    shop.loop.run_until(0.5)
    assert shop.add(controller, "y") is Added.MERGED


def test_request_returned_by_a_run_is_enqueued(workshop):
    shop = workshop()
    controller = shop.controller("a")
    shop.outcome = lambda request: Request(request.key, shop.loop.time() + 10, REQUEUE)
    shop.add(controller, "x")
    shop.loop.run_until(30)
    assert [at for at, _, _ in shop.started] == [0, 11, 22]


@pytest.mark.rule("5.9")
def test_internal_error_is_reported_and_the_request_is_retried_later(workshop, caplog):
    bugs = []
    shop = workshop(on_bug=bugs.append)
    controller = shop.controller("a")

    def broken(request):
        if not bugs:
            raise ZeroDivisionError

    shop.outcome = broken
    shop.add(controller, "x")
    shop.loop.run_until(0.5)
    tasks = asyncio.all_tasks(shop.loop)
    shop.loop.run_until(100)
    assert [type(bug) for bug in bugs] == [ZeroDivisionError]
    assert len(shop.started) == 2 and shop.started[1][0] > 10
    assert [task.exception() for task in tasks] == [None], "logged once, and not by asyncio too"
    assert "failed while processing x; this is a bug in opkit" in caplog.text


def test_keyboard_interrupt_propagates_and_releases_the_lock(workshop):
    shop, tasks = workshop(), []

    def interrupted(request):
        tasks.append(asyncio.current_task())
        raise KeyboardInterrupt

    shop.outcome = interrupted
    shop.add(shop.controller("a"), "x")
    with pytest.raises(KeyboardInterrupt):
        shop.loop.run_until(10)
    assert not shop.coordinator.is_running("x")
    # An unretrieved exception would be logged by the garbage collector, in the middle of another test.
    assert isinstance(tasks[0].exception(), KeyboardInterrupt)


def test_close_rejects_requests_and_starts_no_runs(workshop):
    shop = workshop(limit=1)
    controller = shop.controller("a")
    shop.add(controller, "x")
    shop.add(controller, "y")
    shop.loop.run_until(0.5)
    shop.coordinator.close()
    assert shop.add(controller, "z") is Added.REFUSED
    shop.loop.run_until(10)
    assert [key for _, _, key in shop.started] == ["x"] and len(shop.ended) == 1


def test_close_cancels_the_timer(workshop):
    shop = workshop()
    shop.add(shop.controller("a"), "later", delay=50)
    shop.loop.run_now()
    shop.coordinator.close()
    assert shop.loop.next_timer() is None


@pytest.mark.parametrize("grace, unfinished, ended", [(2.0, [], 1.0), (0.25, [("a", "x")], 0.25)], ids=["ends", "cut"])
def test_drain_cancels_runs_after_the_grace_period(workshop, grace, unfinished, ended):
    shop = workshop()
    shop.add(shop.controller("a"), "x")
    shop.loop.run_now()
    shop.coordinator.close()
    drained = shop.loop.create_task(shop.coordinator.drain(grace))
    shop.loop.run_until(10)
    assert drained.result() == unfinished
    assert [at for at, _, _ in shop.ended] == [ended]


def test_wait_idle_includes_runs_that_are_about_to_start(workshop):
    shop = workshop(limit=1)
    controller = shop.controller("a")
    for key in "xyx":
        shop.add(controller, key)
        shop.loop.run_now()
    waited = shop.loop.create_task(shop.coordinator.wait_idle(10.0))
    shop.loop.run_until(2.5)
    assert not waited.done()
    shop.loop.run_until(3)
    assert waited.done()


def test_drain_without_runs_returns_immediately(workshop):
    shop = workshop()
    drained = shop.loop.create_task(shop.coordinator.drain(10.0))
    shop.loop.run_now()
    assert drained.result() == []


def test_drain_waits_for_all_runs(workshop):
    shop = workshop(takes=lambda key: {"short": 1.0, "long": 3.0}[key])
    controller = shop.controller("a")
    for key in ("short", "long"):
        shop.add(controller, key)
    shop.loop.run_now()
    shop.coordinator.close()
    drained = shop.loop.create_task(shop.coordinator.drain(10.0))
    shop.loop.run_until(2)
    assert not drained.done()
    shop.loop.run_until(3)
    assert drained.result() == [] and [at for at, _, _ in shop.ended] == [1, 3]


@pytest.mark.parametrize("takes, over", [(1.0, 2.0), (100.0, 4.0)], ids=["cleans-up", "goes-on"])
def test_cancelled_run_gets_limited_time_to_clean_up(workshop, takes, over):
    shop = workshop()
    controller = shop.controller("a")

    async def stubborn(request):
        try:
            await asyncio.sleep(1000)
        except asyncio.CancelledError:
            await asyncio.sleep(takes)

    controller.serve = stubborn
    shop.add(controller, "x")
    shop.loop.run_now()
    shop.coordinator.close()
    drained = shop.loop.create_task(shop.coordinator.drain(1.0))
    times = []
    drained.add_done_callback(lambda _: times.append(shop.loop.time()))
    shop.loop.run_until(50)
    assert times == [over]


def test_suspend_cancels_runs_and_clears_the_queue(workshop):
    shop = workshop(limit=1)
    controller = shop.controller("a")
    shop.add(controller, "x")
    shop.add(controller, "y")
    shop.loop.run_until(0.5)
    shop.lose_lead()
    shop.loop.run_until(5)
    assert shop.add(controller, "z") is Added.REFUSED
    assert shop.coordinator.statistics().waiting == shop.coordinator.statistics().running == 0
    shop.gain_lead()
    shop.add(controller, "z")
    shop.loop.run_until(10)
    assert [key for _, _, key in shop.started] == ["x", "z"]


@pytest.mark.rule("11.4")
def test_requests_kept_by_a_persistent_queue_run_when_leadership_returns(workshop):
    shop = workshop(limit=1)
    controller = shop.controller("a")
    controller.queue.clear = lambda: None
    shop.add(controller, "x", 10)
    shop.loop.run_now()
    shop.lose_lead()
    shop.loop.run_until(20)
    shop.gain_lead()
    shop.loop.run_until(30)
    assert shop.started == [(20, "a", "x")]


@pytest.mark.rule("11.3")
def test_run_cancelled_before_it_starts_releases_its_lock(workshop):
    shop = workshop(limit=1)
    controller = shop.controller("a")
    shop.add(controller, "x")
    shop.loop.call_soon(shop.lose_lead)
    shop.loop.run_until(5)
    assert not shop.started and not shop.coordinator.is_running("x")
    shop.gain_lead()
    shop.add(controller, "x")
    shop.loop.run_until(10)
    assert shop.started == [(5, "a", "x")]


def test_cancelling_flag_does_not_carry_over_to_the_next_run(workshop):
    shop = workshop()
    controller = shop.controller("a")
    shop.add(controller, "x")
    shop.loop.run_until(0.5)
    assert shop.coordinator.is_running("x") and not shop.coordinator.is_cancelling("x")
    shop.lose_lead()
    assert shop.coordinator.is_cancelling("x")
    shop.loop.run_now()
    assert not shop.coordinator.is_running("x")
    shop.gain_lead()
    shop.add(controller, "x")
    shop.loop.run_now()
    assert shop.coordinator.is_running("x") and not shop.coordinator.is_cancelling("x")


histories = st.lists(
    st.tuples(
        st.sampled_from(["a", "b"]),  # the controller
        st.sampled_from("uvwxyz"),  # the object
        st.sampled_from([0.0, 0.0, 0.3, 2.0]),  # seconds until the next event
        st.sampled_from([0.0, 0.0, 1.0, 3.0]),  # seconds until this request is due
    ),
    max_size=60,
)


@pytest.mark.rule("5.9")
@settings(max_examples=cases(60))
@given(histories, st.integers(1, 4), st.integers(0, 3), st.sampled_from(["requeue", "none"]))
def test_invariants_hold_for_any_request_sequence(history, limit, seed, outcome):
    """Runs never overlap or exceed the limit, and each object runs after its last event."""
    loop = VirtualLoop(seed)
    shop = make(loop, limit=limit, takes=lambda key: 0.5 + "uvwxyz".index(key) / 3)
    queues = {name: shop.controller(name) for name in "ab"}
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


def test_timer_that_fires_early_is_rescheduled(workshop):
    """Event loops may fire early by up to their clock resolution."""

    class Early(LoopClock):
        def call_at(self, when, *args):
            return super().call_at(when - 0.25 if when - self.now() > 0.5 else when, *args)

    shop = workshop(clock=Early)
    shop.add(shop.controller("a"), "x", delay=10)
    shop.loop.run_until(100)
    assert shop.started == [(10, "a", "x")]


def test_timer_is_reused_while_the_next_due_time_is_unchanged(workshop):
    times = []

    class Counting(LoopClock):
        def call_at(self, when, *args):
            times.append(when)
            return super().call_at(when, *args)

    shop = workshop(clock=Counting)
    controller = shop.controller("a")
    shop.add(controller, "later", delay=100)
    for number in range(20):
        shop.add(controller, "x")
        shop.loop.run_until(2 * number + 2)
    assert len(shop.ended) == 20 and times == [100]


def test_burst_of_requests_causes_one_queue_scan(workshop):
    asked = []

    class Counting(InMemoryQueue):
        def take(self, now):
            asked.append(now)
            return super().take(now)

    shop = workshop()
    controller = shop.controller("a", queue=Counting)
    for number in range(100):
        shop.add(controller, str(number), delay=5)
    shop.loop.run_until(4)
    assert asked == [0]


def test_queue_can_wake_the_coordinator(workshop):

    class Shared(InMemoryQueue):
        def bind(self, wake):
            self.wake = wake

    shop = workshop()
    queue = shop.controller("a", queue=Shared).queue
    queue.add(Request("x", 0.0, MODIFIED))
    queue.wake()
    shop.loop.run_now()
    assert shop.started == [(0, "a", "x")]


def test_no_timer_is_set_while_at_the_concurrency_limit(workshop):
    shop = workshop(limit=1, takes=100.0)
    controller = shop.controller("a")
    shop.add(controller, "waits", delay=5)
    shop.loop.run_now()
    shop.add(controller, "runs")
    shop.loop.run_now()
    assert shop.loop.next_timer() == 100
    shop.loop.run_until(150)
    assert [(at, key) for at, _, key in shop.started] == [(0, "runs"), (100, "waits")]


def test_opening_one_gate_leaves_the_others_closed(workshop):
    shop = workshop()
    controller = shop.controller("a")
    shop.coordinator.set_gate("one", is_closed=True)
    shop.coordinator.set_gate("two", is_closed=True)
    for namespace in ("one", "two"):
        shop.coordinator.add(controller, behind(shop, namespace, namespace))
    shop.coordinator.set_gate("one", is_closed=False)
    shop.loop.run_until(5)
    assert [key for _, _, key in shop.started] == ["one"]


def test_cluster_wide_gate_blocks_every_request(workshop):
    shop = workshop()
    controller = shop.controller("a")
    shop.add(controller, "ran")
    shop.loop.run_until(2)
    shop.coordinator.set_gate(None, is_closed=True)
    shop.add(controller, "ran")
    shop.coordinator.add(controller, behind(shop, "new"))
    shop.loop.run_until(5)
    assert len(shop.started) == 1
    shop.coordinator.set_gate(None, is_closed=False)
    shop.loop.run_until(10)
    assert sorted((at, key) for at, _, key in shop.started[1:]) == [(5, "new"), (5, "ran")]


def behind(shop, key, namespace="ns"):
    """Return a request for an object in this namespace."""
    return Request(key, shop.loop.time(), MODIFIED, body={"metadata": {"namespace": namespace}})


def test_only_first_runs_wait_at_a_gate(workshop):
    shop = workshop(limit=4)
    controller = shop.controller("a")
    shop.coordinator.add(controller, behind(shop, "ran"))
    shop.loop.run_until(0.5)
    shop.coordinator.set_gate("ns", is_closed=True)
    for request in (behind(shop, "ran"), behind(shop, "new"), behind(shop, "elsewhere", "other")):
        shop.coordinator.add(controller, request)
    shop.loop.run_until(5)
    assert [(at, key) for at, _, key in shop.started] == [(0, "ran"), (0.5, "elsewhere"), (1, "ran")]
    late = shop.controller("late")  # a late queue is blocked only for objects that have not run
    for key in ("ran", "new"):
        shop.add(late, key)
    shop.loop.run_until(8)
    assert [(at, name, key) for at, name, key in shop.started[3:]] == [(5, "late", "ran")]
    shop.coordinator.set_gate("ns", is_closed=False)
    shop.loop.run_until(20)
    assert sorted((name, key) for _, name, key in shop.started[4:]) == [("a", "new"), ("late", "new")]
    assert shop.started[4][0] == 8
    shop.add(shop.controller("after all"), "new")
    shop.loop.run_until(30)
    assert shop.started[6:] == [(20, "after all", "new")]
