"""Test selectors, and several controllers for one resource, in a running operator."""

import pytest

import opkit
from opkit import ConflictStrategy, OnLeave, WatchStrategy
from tests.support.internals import SimulatedCluster

WIDGETS = ("example.com", "v1", "widgets")
BOTH = pytest.mark.parametrize("strategy", list(WatchStrategy), ids=str)


@pytest.fixture
def registry():
    return opkit.Registry()


def settings_for(strategy, **options):
    settings = opkit.Settings()
    settings.watch.strategy = strategy
    for name, value in options.items():
        group, _, field = name.partition("__")
        setattr(getattr(settings, group), field, value)
    return settings


@pytest.fixture
def seen(registry):
    """Declare two controllers with overlapping selectors, and return the log of their calls."""
    calls = []

    @opkit.reconcile(*WIDGETS, label_selector="managed=true", registry=registry)
    async def managed(name):
        calls.append(("managed", name))

    @opkit.reconcile(*WIDGETS, label_selector={"config": "yes"}, registry=registry)
    async def configured(name):
        calls.append(("configured", name))

    @opkit.delete(*WIDGETS, controller="managed", registry=registry)
    async def gone(name, reason):
        calls.append((str(reason), name))

    return calls


@BOTH
def test_each_controller_reconciles_only_objects_matching_its_selector(event_injector, registry, seen, strategy):
    op = event_injector(registry, settings_for(strategy))
    op.add("widgets", "both", labels={"managed": "true", "config": "yes"})
    op.add("widgets", "one", labels={"config": "yes"})
    op.add("widgets", "none")
    op.drain()
    assert sorted(seen) == [("configured", "both"), ("configured", "one"), ("managed", "both")]


@BOTH
def test_entering_a_selector_is_an_add_event(event_injector, registry, seen, strategy):
    op = event_injector(registry, settings_for(strategy))
    web = op.add("widgets", "a")
    op.drain()
    op.modify(web, {"metadata": {"labels": {"managed": "true"}}})
    op.drain()
    assert seen == [("managed", "a")]
    assert op.calls("managed")[0].trigger == {opkit.Trigger.ADDED}


@BOTH
def test_leaving_a_selector_calls_the_delete_handler_with_left_selector(event_injector, registry, seen, strategy):
    op = event_injector(registry, settings_for(strategy))
    web = op.add("widgets", "a", labels={"managed": "true"})
    op.drain()
    op.modify(web, {"metadata": {"labels": {"managed": "false"}}})
    op.drain()
    assert seen == [("managed", "a"), ("LEFT_SELECTOR", "a")]
    assert op.exists(web)


@BOTH
def test_deletion_of_a_selected_object_has_reason_deleted(event_injector, registry, seen, strategy):
    op = event_injector(registry, settings_for(strategy))
    web = op.add("widgets", "a", labels={"managed": "true"})
    op.drain()
    op.delete(web)
    op.drain()
    assert seen == [("managed", "a"), ("DELETED", "a")]


@BOTH
def test_selector_changes_are_detected_by_a_relist(event_injector, registry, seen, strategy):
    op = event_injector(registry, settings_for(strategy))
    left = op.add("widgets", "left", labels={"managed": "true"})
    entered = op.add("widgets", "entered")
    op.drain()
    seen.clear()
    op.watch("widgets").silence()
    op.modify(left, {"metadata": {"labels": {"managed": None}}})
    op.modify(entered, {"metadata": {"labels": {"managed": "true"}}})
    op.store.compact()
    op.settle()
    assert sorted(seen) == [("LEFT_SELECTOR", "left"), ("managed", "entered")]


@BOTH
def test_queued_request_is_dropped_when_the_object_leaves_the_selector(event_injector, registry, strategy):
    calls = []

    @opkit.reconcile(*WIDGETS, label_selector="managed", registry=registry)
    async def managed(name):
        calls.append(name)
        return opkit.success(requeue_after=10)

    @opkit.reconcile(*WIDGETS, label_selector="other", registry=registry)
    async def other(name):
        pass

    op = event_injector(registry, settings_for(strategy))
    web = op.add("widgets", "a", labels={"managed": "1"})
    op.drain()
    op.modify(web, {"metadata": {"labels": {"managed": None}}})
    op.advance(60)
    assert calls == ["a"]
    assert op.scheduled(web) == []


def test_shared_uses_one_watch_and_per_controller_one_for_each_selector(event_injector, registry, seen):
    counts = {}
    for strategy in WatchStrategy:
        op = event_injector(registry, settings_for(strategy))
        op.drain()
        counts[strategy] = len(list(op._faults.streams("widgets")))
    assert counts == {WatchStrategy.PER_CONTROLLER: 2, WatchStrategy.SHARED: 1}


@pytest.mark.parametrize(
    "strategy, controllers, policy, cleans, narrowed",
    [
        (WatchStrategy.PER_CONTROLLER, 1, OnLeave.DETACH, True, True),
        (WatchStrategy.PER_CONTROLLER, 2, OnLeave.DETACH, True, True),
        (WatchStrategy.PER_CONTROLLER, 1, OnLeave.KEEP, True, False),
        (WatchStrategy.PER_CONTROLLER, 1, OnLeave.KEEP, False, True),
        (WatchStrategy.SHARED, 1, OnLeave.DETACH, True, True),
        (WatchStrategy.SHARED, 2, OnLeave.DETACH, True, False),
    ],
)
def test_selector_is_server_side_unless_sharing_or_finalizers_prevent_it(
    event_injector, registry, strategy, controllers, policy, cleans, narrowed
):
    for number in range(controllers):

        @opkit.reconcile(*WIDGETS, label_selector=f"a{number}", controller=f"c{number}", registry=registry)
        async def reconcile():
            pass

    if cleans:

        @opkit.finalizer(*WIDGETS, registry=registry)
        async def clean():
            pass

    op = event_injector(registry, settings_for(strategy, finalizers__on_leave=policy))
    op.settle()
    (served,) = op._process.operator._watches
    assert {one[:2] for one in served.stores} == (
        {(f"a{n}", None) for n in range(controllers)} if narrowed else {(None, None)}
    )


def test_equal_selectors_share_a_watch(event_injector, registry):

    @opkit.reconcile(*WIDGETS, label_selector="a=1,b=2", registry=registry)
    async def one(name):
        pass

    @opkit.reconcile(*WIDGETS, label_selector={"b": "2", "a": "1"}, registry=registry)
    async def two(name):
        pass

    op = event_injector(registry)
    op.add("widgets", "x", labels={"a": "1", "b": "2"})
    op.drain()
    assert len(list(op._faults.streams("widgets"))) == 1
    assert {call.controller for call in op.calls()} == {"one", "two"}


def test_field_selector_has_its_own_watch_in_shared_mode(event_injector, registry, seen):

    @opkit.reconcile(*WIDGETS, field_selector="metadata.name=special", registry=registry)
    async def special(name):
        seen.append(("special", name))

    op = event_injector(registry, settings_for(WatchStrategy.SHARED))
    op.add("widgets", "special")
    op.add("widgets", "common", labels={"managed": "true"})
    op.drain()
    assert sorted(seen) == [("managed", "common"), ("special", "special")]
    assert len(list(op._faults.streams("widgets"))) == 2


@BOTH
def test_controllers_never_reconcile_one_object_concurrently(event_injector, registry, strategy):
    running = []
    most = []

    async def work(name):
        import asyncio

        running.append(name)
        most.append(len(running))
        await asyncio.sleep(1)
        running.remove(name)

    for number in range(3):
        opkit.reconcile(*WIDGETS, controller=f"c{number}", label_selector=f"!x{number}", registry=registry)(work)
    op = event_injector(registry, settings_for(strategy))
    op.add("widgets", "a")
    op.settle()
    assert len(most) == 3
    assert max(most) == 1


@BOTH
def test_controllers_retry_independently(event_injector, registry, strategy):

    @opkit.reconcile(*WIDGETS, label_selector="a", registry=registry)
    async def bad(name):
        raise ValueError("no")

    @opkit.reconcile(*WIDGETS, label_selector="b", registry=registry)
    async def good(name):
        pass

    op = event_injector(registry, settings_for(strategy))
    op.add("widgets", "x", labels={"a": "", "b": ""})
    op.advance(30)
    assert len(op.calls("good")) == 1
    assert [call.attempt for call in op.calls("bad")] == [1, 2, 3, 4, 5]


@BOTH
def test_write_by_one_controller_triggers_the_other(event_injector, registry, strategy):

    @opkit.reconcile(*WIDGETS, label_selector="a", strategy="by-resource-version", registry=registry)
    async def writer(spec, patch):
        if spec.get("write"):
            patch.metadata["annotations"] = {"written": "yes"}

    @opkit.reconcile(*WIDGETS, label_selector="b", strategy="by-resource-version", registry=registry)
    async def reader(annotations):
        pass

    op = event_injector(registry, settings_for(strategy))
    web = op.add("widgets", "x", labels={"a": "", "b": ""}, spec={})
    op.settle()
    with op.pause("writer"):  # let the reader process the change before the writer writes
        op.modify(web, {"spec": {"write": True}})
        op.drain()
    op.settle()
    assert len(op.calls("writer")) == 2
    assert "MODIFIED" in op.calls("reader")[-1].trigger
    assert op.filtered(web)[-1].controller == "writer"


def cleaning(registry, calls):
    @opkit.reconcile(*WIDGETS, label_selector="managed", registry=registry)
    async def managed(name):
        calls.append("reconcile")

    @opkit.reconcile(*WIDGETS, label_selector="other", registry=registry)
    async def other(name):
        calls.append("other")

    @opkit.finalizer(*WIDGETS, registry=registry)
    async def clean(name):
        calls.append("clean")


@BOTH
@pytest.mark.parametrize(
    ("policy", "expected_calls", "is_held"),
    [
        pytest.param("detach", ["reconcile"], False, id="detach"),
        pytest.param("finalize", ["reconcile", "clean"], False, id="finalize"),
        pytest.param("keep", ["reconcile"], True, id="keep"),
    ],
)
@pytest.mark.full(keep=2)
def test_on_leave_policy_applies_when_the_last_selector_stops_matching(
    event_injector, registry, strategy, policy, expected_calls, is_held
):
    calls = []
    cleaning(registry, calls)
    op = event_injector(registry, settings_for(strategy, finalizers__on_leave=OnLeave(policy)))
    web = op.add("widgets", "a", labels={"managed": ""})
    op.settle()
    assert op.get(web).metadata["finalizers"] == ["example.com/clean"]
    op.modify(web, {"metadata": {"labels": {"managed": None}}})
    op.settle()
    assert calls == expected_calls
    assert bool(op.get(web).metadata.get("finalizers")) is is_held
    op.delete(web)
    op.settle()
    assert not op.exists(web)
    assert calls == [*expected_calls, *(["clean"] if is_held else [])]


@BOTH
@pytest.mark.parametrize("policy", ["detach", "finalize"])
@pytest.mark.parametrize("conflict", ["wait", "discard", "requeue-after-delay"])
@pytest.mark.full(keep=4)
def test_selector_exit_during_a_reconcile_removes_the_finalizer(event_injector, registry, strategy, policy, conflict):
    calls = []

    @opkit.reconcile(*WIDGETS, label_selector="on=yes", registry=registry)
    async def reconcile(name):
        calls.append("reconcile")

    @opkit.finalizer(*WIDGETS, name="example.com/clean", registry=registry)
    async def clean(name):
        calls.append("clean")

    settings = settings_for(
        strategy, finalizers__on_leave=OnLeave(policy), parallel__conflict=ConflictStrategy(conflict)
    )
    op = event_injector(registry, settings)
    with op.pause("reconcile"):
        a = op.add("widgets", "a", labels={"on": "yes"})
        op.drain()
        op.modify(a, {"metadata": {"labels": {"on": "no"}}})
        op.drain()
    op.settle()
    assert not op.get(a).metadata.get("finalizers")
    assert calls == ["reconcile", *(["clean"] if policy == "finalize" else [])]


@BOTH
@pytest.mark.parametrize("policy", list(OnLeave), ids=str)
def test_deletion_of_a_never_selected_object_calls_no_handler(event_injector, registry, seen, strategy, policy):

    @opkit.finalizer(*WIDGETS, name="example.com/clean", registry=registry)
    async def clean():
        seen.append("clean")

    op = event_injector(registry, settings_for(strategy, finalizers__on_leave=policy))
    web = op.add("widgets", "a", metadata={"finalizers": ["other.com/theirs"]})
    op.settle()
    op.delete(web)
    op.settle()
    assert op.exists(web)
    op.modify(web, {"metadata": {"finalizers": None}})
    op.settle()
    assert not op.exists(web) and seen == []


@BOTH
def test_deletion_during_a_pending_detach_does_not_run_the_finalizer(event_injector, registry, strategy):
    calls = []
    cleaning(registry, calls)
    op = event_injector(registry, settings_for(strategy, finalizers__on_leave=OnLeave.DETACH))
    web = op.add("widgets", "a", labels={"managed": ""})
    op.settle()
    op.fail("patch", "widgets").times(3, status=500)
    op.modify(web, {"metadata": {"labels": {"managed": None}}})
    op.drain()
    op.delete(web)
    op.settle()
    assert not op.exists(web) and calls == ["reconcile"]


@BOTH
def test_selected_object_needs_no_selector_exit_check(event_injector, registry, strategy, caplog):
    cleaning(registry, [])
    op = event_injector(registry, settings_for(strategy))
    web = op.add("widgets", "a", labels={"managed": ""})
    op.settle()
    op.fail("get", "widgets").times(1000, status=500)
    op.modify(web, {"spec": {"n": 1}})
    op.modify(web, {"metadata": {"labels": {"x": "y"}}})
    op.settle()
    assert "Failed to remove the finalizers of unselected" not in caplog.text


@BOTH
def test_finalizers_stay_while_another_selector_matches(event_injector, registry, strategy):
    calls = []
    cleaning(registry, calls)
    op = event_injector(registry, settings_for(strategy))
    web = op.add("widgets", "a", labels={"managed": "", "other": ""})
    op.settle()
    op.modify(web, {"metadata": {"labels": {"managed": None}}})
    op.settle()
    assert op.get(web).metadata["finalizers"] == ["example.com/clean"]
    op.delete(web)
    op.settle()
    assert calls.count("clean") == 1
    assert not op.exists(web)


@pytest.mark.rule("8.12")
@BOTH
def test_selector_exit_during_downtime_is_handled_at_startup(event_injector, registry, strategy):
    calls = []
    cleaning(registry, calls)
    op = event_injector(registry, settings_for(strategy, finalizers__on_leave=OnLeave.DETACH))
    web = op.add("widgets", "a", labels={"managed": ""})
    op.settle()
    op.restart(kill=True)
    op.modify(web, {"metadata": {"labels": {"managed": None}}})
    op.settle()
    assert not op.get(web).metadata.get("finalizers")
    assert calls == ["reconcile"]


@pytest.mark.rule("8.12")
@BOTH
@pytest.mark.parametrize("narrowed", [True, False])
def test_selector_exit_sweep_runs_once_and_only_with_selectors(
    event_injector, registry, strategy, narrowed, monkeypatch
):
    lists = []
    original = SimulatedCluster.list

    async def counted(self, *args, **options):
        lists.append(args)
        return await original(self, *args, **options)

    monkeypatch.setattr(SimulatedCluster, "list", counted)
    cleaning(registry, [])
    if not narrowed:

        @opkit.reconcile(*WIDGETS, registry=registry)
        async def everything():
            pass

    op = event_injector(registry, settings_for(strategy, finalizers__on_leave=OnLeave.DETACH))
    op.settle()
    op.watch("widgets").expire()
    op.settle()
    assert len(lists) == narrowed


@BOTH
def test_finalizer_runs_once_with_several_controllers(event_injector, registry, strategy):
    calls = []
    cleaning(registry, calls)
    op = event_injector(registry, settings_for(strategy))
    web = op.add("widgets", "a", labels={"managed": "", "other": ""})
    op.settle()
    op.delete(web)
    op.settle()
    assert calls.count("clean") == 1
    assert not op.exists(web)


@pytest.fixture
def lagging(event_injector, registry):
    """Return an operator with two controllers on separate watches, and a function that pauses one watch."""

    @opkit.reconcile(*WIDGETS, registry=registry)
    async def plain(spec, patch):
        patch.status["plain"] = spec["n"]

    @opkit.reconcile(*WIDGETS, label_selector="managed=true", registry=registry)
    async def selected(spec, patch):
        patch.status["selected"] = spec["n"]

    op = event_injector(registry, settings_for(WatchStrategy.PER_CONTROLLER))

    def hold(position):
        op.drain()
        failure = op.watch("widgets")
        failure._streams = [failure._streams[position]]
        failure.hold()
        return failure

    return op, hold


@pytest.fixture(params=[0, 1])
def recreated(lagging, request):
    """Return the operator, a recreated object, and the paused watch that still caches its predecessor."""
    op, hold = lagging
    old = op.add("widgets", "w", spec={"n": 1}, labels={"managed": "true"})
    late = hold(request.param)
    op.delete(old)
    new = op.add("widgets", "w", spec={"n": 2}, labels={"managed": "true"})
    op.drain()
    return op, new, late


def test_patches_are_not_lost_when_watches_disagree_on_the_uid(recreated):
    op, new, late = recreated
    assert list(op.get(new).status.values()) == [2]
    late.release()
    op.drain()
    assert op.get(new).status == {"plain": 2, "selected": 2}


def test_patch_from_a_stale_watch_does_not_reach_the_recreated_object(recreated):
    op, new, late = recreated
    before = len(op.calls())
    op.trigger(new)
    op.drain()
    assert len(op.calls()) == before + 1  # the other controller finds that its object is gone
    assert 1 not in op.get(new).status.values()
    late.release()
    op.drain()
    assert op.get(new).status == {"plain": 2, "selected": 2}


@pytest.mark.parametrize("position", [0, 1])
def test_stale_watch_does_not_cause_a_needed_patch_to_be_skipped(lagging, position):
    op, hold = lagging
    web = op.add("widgets", "w", spec={"n": 1}, labels={"managed": "true"})
    late = hold(position)
    op.modify_status(web, {"plain": 0, "selected": 0})
    op.drain()
    op.trigger(web)
    op.drain()
    assert op.get(web).status == {"plain": 1, "selected": 1}
    late.release()
    op.drain()
    assert op.get(web).status == {"plain": 1, "selected": 1}


def test_leaving_a_field_selector_has_reason_left_selector(event_injector, registry):
    handled = []

    @opkit.reconcile("v1", "pods", field_selector="status.phase=Running", registry=registry)
    async def reconcile():
        pass

    @opkit.delete("v1", "pods", registry=registry)
    async def gone(reason):
        handled.append(str(reason))

    op = event_injector(registry)
    pod = op.add("pods", "a", spec={"containers": [{"name": "c", "image": "i"}]}, status={"phase": "Running"})
    op.settle()
    assert len(op.calls("reconcile")) == 1
    op.modify_status(pod, {"phase": "Succeeded"})
    op.settle()
    assert handled == [str(opkit.DeleteReason.LEFT_SELECTOR)]


@BOTH
@pytest.mark.parametrize("other", [None, "no", "yes"], ids=["alone", "no other matches", "another matches"])
def test_leaving_a_field_selector_removes_finalizers_unless_still_selected(event_injector, registry, strategy, other):

    @opkit.reconcile("v1", "pods", field_selector="status.phase=Running", registry=registry)
    async def running():
        pass

    if other:

        @opkit.reconcile("v1", "pods", label_selector="other=yes", registry=registry)
        async def labelled():
            pass

    @opkit.finalizer("v1", "pods", name="example.com/clean", registry=registry)
    async def clean():
        pass

    op = event_injector(registry, settings_for(strategy, finalizers__on_leave=OnLeave.DETACH))
    spec = {"containers": [{"name": "c", "image": "i"}]}
    pod = op.add("pods", "a", spec=spec, status={"phase": "Running"}, labels={"other": str(other)})
    op.settle()
    assert op.get(pod).metadata["finalizers"] == ["example.com/clean"]
    op.modify_status(pod, {"phase": "Succeeded"})
    op.settle()
    assert bool(op.get(pod).metadata.get("finalizers")) is (other == "yes")


@BOTH
def test_failing_finalizer_of_an_unselected_object_backs_off(event_injector, registry, strategy):

    @opkit.reconcile(*WIDGETS, label_selector="managed", registry=registry)
    async def managed():
        pass

    @opkit.finalizer(*WIDGETS, registry=registry)
    async def clean():
        raise OSError("down")

    settings = settings_for(strategy, finalizers__on_leave=OnLeave.FINALIZE)
    settings.retry = opkit.Retry(initial=1, factor=2, jitter=0)
    op = event_injector(registry, settings)
    web = op.add("widgets", "a", labels={"managed": ""})
    op.settle()
    start = op.now
    op.modify(web, {"metadata": {"labels": {"managed": None}}})
    op.advance(20)
    assert [call.at - start for call in op.calls("clean")] == [0, 1, 3, 7, 15]


def test_state_is_kept_while_another_watch_still_has_the_object(event_injector, registry):
    memos = []

    @opkit.reconcile(*WIDGETS, label_selector="managed", registry=registry)
    async def managed(memo):
        memo["by"] = "managed"

    @opkit.reconcile(*WIDGETS, label_selector="other", registry=registry)
    async def other(memo):
        memos.append(memo.get("by"))

    @opkit.delete(*WIDGETS, controller="managed", registry=registry)
    async def gone():
        pass

    @opkit.finalizer(*WIDGETS, registry=registry)
    async def clean():
        pass

    settings = settings_for(WatchStrategy.PER_CONTROLLER)
    settings.retry = opkit.Retry(initial=10, jitter=0)
    op = event_injector(registry, settings)
    web = op.add("widgets", "a", labels={"managed": "", "other": ""})
    op.settle()
    op.fail("patch", "widgets").times(2, status=500)
    op.delete(web)
    op.advance(1)
    assert op.exists(web) and len(op.calls("clean")) == 1
    op.modify(web, {"metadata": {"labels": {"managed": None}}})
    op.settle()
    assert not op.exists(web) and len(op.calls("clean")) == 1

    stays = op.add("widgets", "b", labels={"managed": "", "other": ""})
    op.settle()
    memos.clear()
    op.modify(stays, {"metadata": {"labels": {"managed": None}}})
    op.settle()
    assert op.calls("gone", stays)
    memos.clear()
    op.modify(stays, {"spec": {"n": 2}})
    op.settle()
    assert memos == ["managed"]


@BOTH
def test_unselected_object_cannot_be_triggered(event_injector, registry, seen, strategy):
    op = event_injector(registry, settings_for(strategy))
    op.add("widgets", "none")
    op.add("widgets", "one", labels={"managed": "true"})
    op.drain()
    assert op.trigger(("widgets", "one")) and not op.trigger(("widgets", "none"))


@BOTH
def test_delete_handler_is_called_only_for_controllers_that_selected_the_object(event_injector, registry, strategy):
    handled = []
    for name in "ab":

        def gone(name=name):
            handled.append(name)

        opkit.reconcile(*WIDGETS, controller=name, label_selector=f"on={name}", registry=registry)(lambda: None)
        opkit.delete(*WIDGETS, controller=name, registry=registry)(gone)

    @opkit.finalizer(*WIDGETS, name="example.com/clean", registry=registry)
    async def clean():
        pass

    op = event_injector(registry, settings_for(strategy, finalizers__on_leave=OnLeave.KEEP))
    web = op.add("widgets", "a", labels={"on": "a"})
    op.settle()
    op.delete(web)
    op.settle()
    assert handled == ["a"]


@BOTH
def test_unrelated_field_selector_does_not_affect_delete_handlers(event_injector, registry, strategy):
    handled = []

    def gone(reason):
        handled.append(str(reason))

    opkit.reconcile(*WIDGETS, controller="labels", label_selector="on=a", registry=registry)(lambda: None)
    opkit.delete(*WIDGETS, controller="labels", registry=registry)(gone)
    opkit.reconcile(*WIDGETS, controller="b", field_selector="metadata.name=b", registry=registry)(lambda: None)

    @opkit.finalizer(*WIDGETS, name="example.com/clean", registry=registry)
    async def clean():
        pass

    op = event_injector(registry, settings_for(strategy, finalizers__on_leave=OnLeave.KEEP))
    web = op.add("widgets", "a", labels={"on": "a"})
    op.settle()
    op.modify(web, {"metadata": {"labels": {"on": None}}})
    op.settle()
    op.delete(web)
    op.settle()
    assert handled == ["LEFT_SELECTOR", "DELETED"]
