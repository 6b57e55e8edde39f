"""Test dispatching to several observers."""

import opkit
from opkit._core.reconcile.report import skipped
from opkit._runtime.observers.observer import GuardedObserver, Observers
from opkit.observer import Observer, Report, Write


class Warned(Observer):
    def __init__(self, calls):
        self.calls = calls

    def on_warning(self, uid, message):
        self.calls.append((self, uid, message))


class Bugs(Observer):
    def __init__(self, calls):
        self.calls = calls

    def on_bug(self, error):
        self.calls.append((self, error))


def test_observers_are_called_in_order_for_the_hooks_they_override():
    calls = []
    first, second, bugs = Warned(calls), Warned(calls), Bugs(calls)
    observers = Observers(first, second, bugs)
    observers.on_warning("u", "careful")
    assert calls == [(first, "u", "careful"), (second, "u", "careful")]
    calls.clear()
    observers.on_bug(error := OSError())
    assert calls == [(bugs, error)]


def test_wants_is_false_for_hooks_that_no_observer_overrides():
    observers = Observers(Observers(Bugs([])), Observer())
    assert observers.wants("on_bug") and not observers.wants("on_warning")
    assert not Observers().wants("on_bug")
    calls = []
    Observers(Observers(bugs := Bugs(calls))).on_bug(error := OSError())
    assert calls == [(bugs, error)]


def test_hooks_can_be_called_without_observers():
    one = Observers()
    one.on_event("u", "ADDED", "c", True, "")
    one.on_request("u", "c", frozenset(), "scheduled", 0.0, 1)
    one.on_run("u", "c", 1, frozenset(), Report("skipped"))
    one.on_next("u", "c", 1.0, frozenset(), 1)
    one.on_settled_write("u", Write("patch", None, "a", None, None, {}), True, "")
    one.on_run("u", "c", 1, frozenset(), skipped("gone"))
    assert not one.wants("on_run")


def test_operator_notifies_all_observers(registry, event_injector):
    seen = []

    class Runs(Observer):
        def on_run(self, uid, controller, attempt, triggers, report):
            seen.append((controller, str(report.outcome)))

    opkit.reconcile("example.com", "v1", "webapps", registry=registry)(lambda body: None)
    operator = opkit.Operator(registry=registry, observers=[Runs(), Bugs([])])
    assert operator._observer.wants("on_run") and operator._observer.wants("on_bug")
    operator._observer.on_run("u", "c", 1, frozenset(), skipped("gone"))
    assert seen == [("c", "skipped")]


class Failing(Observer):
    """Raise on every event."""

    calls = 0

    def on_event(self, *_):
        self.calls += 1
        raise ValueError("no")

    def on_next(self, *_):
        self.calls += 1


def test_failing_observer_is_logged_once_and_disabled(caplog):
    failing, runs = Failing(), []

    class Good(Observer):
        def on_event(self, uid, *_):
            runs.append(uid)

    observers = Observers(*map(GuardedObserver, (failing, Good())))
    for uid in "a", "b":
        observers.on_event(uid, "ADDED", "c", True, "")
        observers.on_next(uid, "c", 0.0, frozenset(), 1)
    assert failing.calls == 1 and runs == ["a", "b"]
    assert [record.message for record in caplog.records] == [
        "Observer Failing raised an exception and was disabled: no"
    ]
