"""Test the delete handler for objects that are deleted, leave the selector or return to it."""

import asyncio
import contextlib

import pytest

import opkit
from tests.unit.leaderelection.operators.test_ring import sharded

PRIMARY = ("example.com", "v1", "webs")
BOTH = pytest.mark.parametrize("strategy", ["per-controller", "shared"])


@pytest.fixture
def registry():
    return opkit.Registry()


class Story:
    """Run one controller for `on=yes` and a second one beside it, and record the handler calls."""

    def __init__(self, event_injector, registry, strategy="per-controller", conflict="wait", **options):
        self.handled = []
        self.fails = 0

        @opkit.reconcile(*PRIMARY, label_selector="on=yes", controller="premium", registry=registry, **options)
        async def run(name):
            self.handled.append("run")

        @opkit.reconcile(*PRIMARY, label_selector="other=yes", controller="beside", registry=registry)
        async def beside(name, memo):
            memo["beside"] = memo.get("beside", 0) + 1
            self.memo = memo

        @opkit.delete(*PRIMARY, controller="premium", registry=registry)
        async def bye(reason):
            self.handled.append(str(reason))
            if self.fails:
                self.fails -= 1
                raise OSError("down")

        settings = opkit.Settings()
        settings.watch.strategy = strategy
        settings.parallel.conflict = conflict
        self.op = event_injector(registry, settings)

    def add(self, **labels):
        web = self.op.add("webs", "a", labels={"on": "yes", **labels})
        self.op.settle()
        return web

    def label(self, web, value):
        self.op.modify(web, {"metadata": {"labels": {"on": value}}})
        self.op.drain()


@pytest.fixture
def story(event_injector, registry):
    return lambda *args, **options: Story(event_injector, registry, *args, **options)


@BOTH
@pytest.mark.parametrize("rounds", [1, 2, 3])
def test_leaving_again_during_the_delete_handler_calls_it_again(story, strategy, rounds):
    one = story(strategy)
    web = one.add()
    with one.op.pause("bye"):
        one.label(web, "no")
        for _ in range(rounds):
            one.label(web, "yes")
            one.label(web, "no")
    one.op.settle()
    assert one.handled == ["run", "LEFT_SELECTOR", "LEFT_SELECTOR"]


@BOTH
@pytest.mark.parametrize("fails", [1, 2, 3])
def test_delete_handler_is_not_retried_after_the_object_returns(story, strategy, fails):
    one = story(strategy)
    web = one.add()
    one.fails = fails
    one.label(web, "no")
    one.label(web, "yes")
    one.op.settle()
    assert one.handled[-1] == "run"


@BOTH
def test_return_cancels_a_pending_delete_handler(story, strategy):
    one = story(strategy)
    web = one.add(other="yes")
    one.handled.clear()
    with one.op.pause("beside"):
        one.op.trigger(web, controller="beside")
        one.label(web, "no")
        one.label(web, "yes")
    one.op.settle()
    assert one.handled == ["run"]


@pytest.mark.rule("9.4")
@pytest.mark.parametrize("status", [0, 403, 404, 429, 500, 503])
@pytest.mark.parametrize("times", [1, 3])
@pytest.mark.full(keep=4)
def test_existing_object_is_never_reported_as_deleted(story, status, times):
    one = story()
    web = one.add()
    one.op.fail("get", "webs").times(times, status=status)
    one.label(web, "no")
    one.op.settle()
    assert one.op.exists(web) and one.handled == ["run", "LEFT_SELECTOR"]


@pytest.mark.rule("9.4")
@pytest.mark.parametrize("times, reason", [(4, "LEFT_SELECTOR"), (5, "UNKNOWN")])
def test_existence_check_is_tried_five_times(story, times, reason):
    one = story()
    web = one.add()
    one.op.fail("get", "webs").times(times, status=500)
    one.label(web, "no")
    one.op.settle()
    assert one.handled == ["run", reason]


def test_existence_check_retries_do_not_count_as_handler_attempts(story):
    one = story()
    web = one.add()
    one.fails = 10
    one.op.fail("get", "webs").times(2, 500)
    one.label(web, "no")
    one.op.settle()
    assert one.handled == ["run", "LEFT_SELECTOR", "LEFT_SELECTOR", "LEFT_SELECTOR"]
    assert [call.attempt for call in one.op.calls("bye")] == [1, 2, 3]


@pytest.mark.rule("9.4")
def test_unfiltered_watch_needs_no_existence_check(event_injector, registry):
    handled = []

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def run():
        pass

    @opkit.delete(*PRIMARY, registry=registry)
    async def bye(reason):
        handled.append(str(reason))

    op = event_injector(registry)
    web = op.add("webs", "a")
    op.settle()
    op.fail("get", "webs").times(1000, status=500)
    op.delete(web)
    op.drain()
    assert handled == ["DELETED"]


@pytest.mark.rule("9.4")
def test_reason_is_unknown_without_get_permission(story, caplog):
    one = story()
    web = one.add()
    one.op.fail("get", "webs").times(1000, status=403)
    one.label(web, "no")
    one.op.settle()
    assert one.handled == ["run", "UNKNOWN"]
    assert "Cannot determine whether default/a was deleted or only left the selector of premium" in caplog.text


def test_reason_is_deleted_when_a_retried_existence_check_finds_nothing(story):
    one = story()
    web = one.add()
    one.op.fail("get", "webs").times(2, status=500)
    one.op.delete(web)
    one.op.settle()
    assert one.handled == ["run", "DELETED"]


@BOTH
def test_standby_does_not_call_the_delete_handler_after_becoming_leader(story, strategy):
    one = story(strategy)
    web = one.add()
    one.op.lose_leadership()
    one.label(web, "no")
    one.op.advance(10)
    one.op.gain_leadership()
    one.op.settle()
    assert one.handled == ["run"]
    served = next(iter(one.op._process.operator._watches))
    assert not any(web.uid in pending for pending in served.kind.pending_deletes)


def test_losing_leadership_during_the_delete_handler_leaves_no_state(story):
    one = story()
    web = one.add()
    with one.op.pause("bye"):
        one.label(web, "no")
        one.op.lose_leadership()
    one.op.gain_leadership()
    one.op.settle()
    served = next(iter(one.op._process.operator._watches))
    assert not any(web.uid in pending for pending in served.kind.pending_deletes)
    one.label(web, "yes")
    one.label(web, "no")
    one.op.settle()
    assert one.handled[-1] == "LEFT_SELECTOR"


def test_losing_leadership_cancels_delete_handler_retries(story):
    one = story()
    web = one.add()
    one.fails = 1
    one.label(web, "no")
    one.op.lose_leadership()
    served = next(iter(one.op._process.operator._watches))
    assert not any(web.uid in pending for pending in served.kind.pending_deletes)
    one.op.gain_leadership()
    one.op.settle()
    assert one.handled == ["run", "LEFT_SELECTOR"]


@pytest.mark.parametrize("conflict", ["wait", "discard", "requeue-after-delay"])
def test_no_conflict_strategy_drops_a_delete_handler_call(story, conflict):
    one = story(conflict=conflict)
    web = one.add(other="yes")
    with one.op.pause("beside"):
        one.op.trigger(web, controller="beside")
        one.op.drain()
        one.op.delete(web)
        one.op.drain()
    one.op.settle()
    assert one.handled == ["run", "DELETED"]


def test_memo_survives_while_another_controller_selects_the_object(story):
    one = story()
    web = one.add(other="yes")
    before = one.memo
    one.label(web, "no")
    one.op.settle()
    one.op.trigger(web, controller="beside")
    one.op.settle()
    assert one.memo is before and one.memo["beside"] == 2


@BOTH
def test_memo_is_kept_until_the_delete_handler_has_run(event_injector, registry, strategy):
    handled = []

    @opkit.reconcile(*PRIMARY, label_selector="on=yes", controller="premium", registry=registry)
    async def run(memo):
        memo["here"] = True

    @opkit.reconcile(*PRIMARY, label_selector="other=yes", controller="beside", registry=registry)
    async def beside():
        pass

    @opkit.delete(*PRIMARY, controller="premium", registry=registry)
    async def bye(memo):
        handled.append(dict(memo))

    settings = opkit.Settings()
    settings.watch.strategy = strategy
    op = event_injector(registry, settings)
    web = op.add("webs", "a", labels={"on": "yes", "other": "yes"})
    op.settle()
    op.delete(web)
    op.settle()
    assert handled == [{"here": True}]


def test_delete_handler_patch_is_sent_only_if_the_object_exists(event_injector, registry, caplog):

    @opkit.reconcile(*PRIMARY, label_selector="on=yes", registry=registry)
    async def reconcile():
        pass

    @opkit.delete(*PRIMARY, registry=registry)
    async def bye(patch):
        patch.status["left"] = True

    op = event_injector(registry)
    leaving, going = op.add("webs", "a", labels={"on": "yes"}), op.add("webs", "b", labels={"on": "yes"})
    op.settle()
    op.modify(leaving, {"metadata": {"labels": None}})
    op.delete(going)
    op.settle()
    assert op.get(leaving).status == {"left": True}
    assert caplog.text.count("was not sent, because the object is deleted") == 1


def test_return_during_the_existence_check_skips_the_delete_handler(story):
    one = story("per-controller")
    web = one.add()
    one.op.fail("get", "webs").delay(5)
    one.label(web, "no")
    one.op.advance(1)
    one.label(web, "yes")
    one.op.settle()
    assert one.op.now >= 5 and one.handled == ["run", "run"]


def test_existence_check_is_not_repeated_on_retries(story):
    one = story("per-controller")
    web = one.add()
    one.fails = 1
    one.label(web, "no")
    assert len(one.handled) == 2
    one.op.fail("get", "webs").times(100, status=500)
    one.op.settle()
    assert one.handled == ["run", *[str(opkit.DeleteReason.LEFT_SELECTOR)] * 2]


def test_unselected_recreated_object_does_not_change_the_reason_deleted(story):
    one = story("per-controller")
    web = one.add()
    one.op.delete(web)
    one.op.add("webs", "a", labels={"on": "no"})
    one.op.settle()
    assert one.handled == ["run", str(opkit.DeleteReason.DELETED)]


# Races between the delete handler and the object's return.


@pytest.fixture
def racing(event_injector, registry):
    """Return a factory for an operator with this delete handler, and an object that it has reconciled."""

    def make(bye):
        # With two controllers, the watch is unfiltered, so no existence check precedes the delete handler.
        for name in "on", "other":
            opkit.reconcile(*PRIMARY, label_selector=name, controller=name, registry=registry)(nothing)
        opkit.delete(*PRIMARY, controller="on", registry=registry)(bye)
        settings = opkit.Settings(retry=opkit.Retry(initial=10, factor=1, jitter=0))
        settings.watch.strategy = "shared"
        op = event_injector(registry, settings, seed=0)
        web = op.add("webs", "a", labels={"on": ""})
        op.settle()
        return op, web

    return make


async def nothing():
    pass


async def fail_slowly():
    await asyncio.sleep(1)
    raise OSError("down")


def select(op, web, is_selected):
    op.modify(web, {"metadata": {"labels": {"on": "" if is_selected else None}}})


def test_return_just_before_the_delete_handler_starts_skips_the_call(racing, registry):
    """Try each event loop iteration, because only one lies between dequeuing the call and starting it."""
    last_events = []

    async def bye():
        last_events.append([line["type"] for line in op.explain(web) if line["what"] == "event"][-1])

    @opkit.reconcile("example.com", "v1", "gadgets", registry=registry)
    async def race(spec):
        select(op, web, False)
        for _ in range(spec["iterations"]):
            await asyncio.sleep(0)
        select(op, web, True)

    op, web = racing(bye)
    for iterations in range(10):
        op.add("gadgets", f"race-{iterations}", spec={"iterations": iterations})
        op.settle()
    assert 0 < len(last_events) < 10, "the returns must fall on both sides of the call"
    assert set(last_events) == {"DELETED"}


@pytest.mark.parametrize(("returns_at", "idle_at"), [(0.5, 1), (5, 5)], ids=["during the call", "during the backoff"])
def test_return_leaves_no_retry_in_the_queue(racing, returns_at, idle_at):
    op, web = racing(fail_slowly)
    select(op, web, False)
    op.advance(returns_at)
    select(op, web, True)
    op.settle()
    assert op.now == idle_at and len(op.calls("fail_slowly")) == 1


def test_failure_after_a_return_is_neither_retried_nor_counted(racing):
    op, web = racing(fail_slowly)
    for is_selected, seconds in (False, 0.5), (True, 19.5), (False, 0.5), (True, 0), (False, 100):
        select(op, web, is_selected)
        op.advance(seconds)
    calls = [(call.at, call.attempt) for call in op.calls("fail_slowly")]
    assert calls == [(0, 1), (20, 1), (21, 1), (32, 2), (43, 3)]


def test_delete_handler_is_not_retried_after_its_shard_has_moved(replicas, registry):
    opkit.reconcile(*PRIMARY, label_selector="on", registry=registry)(nothing)

    @opkit.delete(*PRIMARY, registry=registry)
    async def bye():
        raise OSError("down")

    settings = sharded()
    settings.retry = opkit.Retry(initial=60, factor=1, jitter=0)
    group = replicas(registry, n=1, settings=settings, seed=0)
    webs = [group.add("webs", name, labels={"on": ""}) for name in "abcdef"]
    group.settle()
    for web in webs:
        select(group, web, False)
    group.advance(1)
    newcomer = group.join()
    group.advance(70)
    retried = {call.name for call in group.calls("bye") if call.attempt > 1}
    # The reconciles show which objects have moved.
    for web in webs:
        select(group, web, True)
    group.advance(1)
    moved = {call.name for call in newcomer.calls("nothing")}
    assert moved and retried
    assert retried == {web.name for web in webs} - moved


@pytest.mark.rule("11.3")
def test_result_of_a_delete_handler_that_outlasts_the_leadership_is_discarded(racing, caplog):
    async def bye(patch):
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(60)
        patch.status["left"] = True

    op, web = racing(bye)
    select(op, web, False)
    op.drain()
    caplog.clear()
    op.lose_leadership()
    op.advance(5)
    op.gain_leadership()
    op.settle()
    assert len(op.calls("bye")) == 1
    assert not op.get(web).status
    assert not [record.message for record in caplog.records if record.levelname in ("WARNING", "ERROR")]
