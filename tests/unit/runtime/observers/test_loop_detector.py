"""Test the detection of handlers that trigger themselves."""

import itertools
import sys

import pytest

from opkit._runtime.observers.loop_detector import LIMIT, WINDOW, LoopDetector


def body(generation=1, **status):
    return {"metadata": {"generation": generation}, "status": status}


class Time:
    """A manually advanced clock."""

    now = 0.0

    def __call__(self):
        return self.now


def test_only_recently_changed_fields_are_reported():
    clock = Time()
    loops = LoopDetector(clock)
    for number in range(500):
        clock.now += WINDOW / 2
        assert loops.note("u", body(**{f"old{number}": 1}), body()) is None
    trail = loops._trails["u"]
    assert sum(len(paths) for _, paths in trail.seen) <= 3
    reports = [loops.note("u", body(n=number), body(n=number - 1)) for number in range(1, LIMIT + 1)]
    (warned,) = [paths for paths in reports if paths]
    assert warned[0] == "status.n" and set(warned[1:]) <= {"status.old498", "status.old499"}


def test_hot_loop_uses_bounded_memory():
    clock = Time()
    loops = LoopDetector(clock)
    reports = [loops.note("u", body(n=number), body(n=number - 1)) for number in range(5000)]
    assert [paths for paths in reports if paths] == [["status.n"]]
    assert sys.getsizeof(loops._trails["u"].seen) < 5000


@pytest.mark.rule("7.12")
def test_changes_within_the_limit_are_not_reported():
    clock = Time()
    loops = LoopDetector(clock)
    for _ in range(5):
        assert not any(loops.note("u", body(n=number), body(n=number - 1)) for number in range(LIMIT))
        clock.now += WINDOW
    assert not any(loops.note("v", body(n=number), body(n=number - 1)) for number in range(LIMIT))
    assert loops.note("v", body(n=LIMIT), body(n=LIMIT - 1)) == ["status.n"]


def test_ongoing_loop_is_reported_once_a_minute():
    clock = Time()
    loops = LoopDetector(clock)
    reports = []
    for number in range(200):
        if loops.note("u", body(n=number), body(n=number - 1)):
            reports.append(clock.now)
        clock.now += 1
    assert [later - sooner for sooner, later in itertools.pairwise(reports)] == [WINDOW] * (len(reports) - 1)
    assert len(reports) == 4


def test_resource_version_and_managed_fields_are_not_reported():
    loops = LoopDetector(Time())

    def stamped(number):
        meta = {"generation": 1, "resourceVersion": str(number), "managedFields": [{"time": number}]}
        return {"metadata": meta, "status": {"n": number}}

    reports = [loops.note("u", stamped(number), stamped(number - 1)) for number in range(20)]
    assert [paths for paths in reports if paths] == [["status.n"]]


def test_spec_change_resets_the_count():
    loops = LoopDetector(Time())
    for generation in (1, 2):
        assert not any(loops.note("u", body(generation, n=n), body(generation, n=n - 1)) for n in range(LIMIT))


def test_repeated_spec_changes_are_not_a_loop():
    clock = Time()
    loops = LoopDetector(clock)
    assert not any(loops.note("u", body(number, n=number), body(number - 1)) for number in range(100))


def test_forget_releases_all_state():
    loops = LoopDetector(Time())
    for number in range(3):
        loops.note("u", body(n=number), body())
    loops.forget("u")
    assert not loops._trails and not loops._first
