"""Observers: several as one, each told of what it looks at."""

import opkit
from opkit._core.reconcile.report import Report, skipped
from opkit._runtime.observers.observer import GuardedObserver, Observer, Observers, Write


class Warned(Observer):
    def __init__(self, told):
        self.told = told

    def on_warning(self, uid, message):
        self.told.append((self, uid, message))


class Bugs(Observer):
    def __init__(self, told):
        self.told = told

    def on_bug(self, error):
        self.told.append((self, error))


def test_each_is_told_of_what_it_looks_at_in_order():
    """And of nothing else."""
    told = []
    first, second, bugs = Warned(told), Warned(told), Bugs(told)
    observers = Observers(first, second, bugs)
    observers.on_warning("u", "look")
    assert told == [(first, "u", "look"), (second, "u", "look")]
    told.clear()
    observers.on_bug(error := OSError())
    assert told == [(bugs, error)]


def test_what_nobody_looks_at_is_not_wanted():
    """So that it need not be made; several within several are asked through."""
    observers = Observers(Observers(Bugs([])), Observer())
    assert observers.wants("on_bug") and not observers.wants("on_warning")
    assert not Observers().wants("on_bug")
    told = []
    Observers(Observers(bugs := Bugs(told))).on_bug(error := OSError())
    assert told == [(bugs, error)]


def test_whoever_looks_at_nothing_is_told_all_the_same():
    """Nothing comes of it."""
    one = Observers()
    one.on_event("u", "ADDED", "c", True, "")
    one.on_request("u", "c", frozenset(), "scheduled", 0.0, 1)
    one.on_run("u", "c", 1, frozenset(), Report("skipped"))
    one.on_next("u", "c", 1.0, frozenset(), 1)
    one.on_settled_write("u", Write("patch", None, "a", None, None, {}), True, "")
    one.on_run("u", "c", 1, frozenset(), skipped("gone"))
    assert not one.wants("on_run")


def test_an_operator_tells_all_of_its_observers(registry, event_injector):
    """The journal, the recorder of a test, and the author's own."""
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
    """It can't stand events."""

    told = 0

    def on_event(self, *_):
        self.told += 1
        raise ValueError("no")

    def on_next(self, *_):
        self.told += 1


def test_an_observer_that_fails_is_told_nothing_any_more(caplog):
    """It is logged once, and no run notices."""
    failing, runs = Failing(), []

    class Good(Observer):
        def on_event(self, uid, *_):
            runs.append(uid)

    observers = Observers(*map(GuardedObserver, (failing, Good())))
    for uid in "a", "b":
        observers.on_event(uid, "ADDED", "c", True, "")
        observers.on_next(uid, "c", 0.0, frozenset(), 1)
    assert failing.told == 1 and runs == ["a", "b"]
    assert [record.message for record in caplog.records] == [
        "Observer Failing raised an exception and was disabled: no"
    ]
