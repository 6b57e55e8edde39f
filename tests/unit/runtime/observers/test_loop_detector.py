"""Which changes look like a handler that wakes itself up."""

import itertools
import sys

import pytest

from opkit._runtime.observers.loop_detector import LIMIT, WINDOW, LoopDetector


def body(generation=1, **status):
    return {"metadata": {"generation": generation}, "status": status}


class Time:
    """A clock that a test moves."""

    now = 0.0

    def __call__(self):
        return self.now


def test_only_what_changed_lately_is_named():
    """Keys that came and went hours ago are neither kept nor blamed."""
    clock = Time()
    loops = LoopDetector(clock)
    for number in range(500):
        clock.now += WINDOW / 2
        assert loops.note("u", body(**{f"old{number}": 1}), body()) is None
    trail = loops._trails["u"]
    assert sum(len(paths) for _, paths in trail.seen) <= 3
    told = [loops.note("u", body(n=number), body(n=number - 1)) for number in range(1, LIMIT + 1)]
    (warned,) = [paths for paths in told if paths]
    assert warned[0] == "status.n" and set(warned[1:]) <= {"status.old498", "status.old499"}


def test_a_hot_loop_is_not_kept_in_memory():
    """Thousands of changes within the window: the last of them tell enough."""
    clock = Time()
    loops = LoopDetector(clock)
    told = [loops.note("u", body(n=number), body(n=number - 1)) for number in range(5000)]
    assert [paths for paths in told if paths] == [["status.n"]]
    assert sys.getsizeof(loops._trails["u"].seen) < 5000


@pytest.mark.rule("7.12")
def test_what_is_still_a_coincidence_is_not_told():
    """So many changes within a minute, and the same again in the next ones."""
    clock = Time()
    loops = LoopDetector(clock)
    for _ in range(5):
        assert not any(loops.note("u", body(n=number), body(n=number - 1)) for number in range(LIMIT))
        clock.now += WINDOW
    assert not any(loops.note("v", body(n=number), body(n=number - 1)) for number in range(LIMIT))
    assert loops.note("v", body(n=LIMIT), body(n=LIMIT - 1)) == ["status.n"]


def test_a_loop_that_goes_on_is_told_once_a_minute():
    """As long as it does."""
    clock = Time()
    loops = LoopDetector(clock)
    told = []
    for number in range(200):
        if loops.note("u", body(n=number), body(n=number - 1)):
            told.append(clock.now)
        clock.now += 1
    assert [later - sooner for sooner, later in itertools.pairwise(told)] == [WINDOW] * (len(told) - 1)
    assert len(told) == 4


def test_stamps_that_every_write_changes_are_not_blamed():
    """They say nothing about what keeps changing."""
    loops = LoopDetector(Time())

    def stamped(number):
        meta = {"generation": 1, "resourceVersion": str(number), "managedFields": [{"time": number}]}
        return {"metadata": meta, "status": {"n": number}}

    told = [loops.note("u", stamped(number), stamped(number - 1)) for number in range(20)]
    assert [paths for paths in told if paths] == [["status.n"]]


def test_an_author_who_changes_the_spec_ends_what_was_counted():
    """What happens under the new generation is counted from its beginning."""
    loops = LoopDetector(Time())
    for generation in (1, 2):
        assert not any(loops.note("u", body(generation, n=n), body(generation, n=n - 1)) for n in range(LIMIT))


def test_a_new_generation_starts_afresh():
    """What the author of the object does is no loop."""
    clock = Time()
    loops = LoopDetector(clock)
    assert not any(loops.note("u", body(number, n=number), body(number - 1)) for number in range(100))


def test_nothing_is_kept_of_what_is_gone():
    """By its end, all is forgotten."""
    loops = LoopDetector(Time())
    for number in range(3):
        loops.note("u", body(n=number), body())
    loops.forget("u")
    assert not loops._trails and not loops._first
