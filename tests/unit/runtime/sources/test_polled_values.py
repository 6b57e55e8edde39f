"""Test when a polled value counts as changed since an object's last reconcile."""

import pytest

from opkit._core.timing.backoff import TokenBucket
from opkit._runtime.sources.polling import PolledValues


def at(seconds, number=0):
    return float(seconds), number


def ran(standing, seconds, number=0, **options):
    standing.note_run(at(seconds, number), **options)


def test_first_value_is_the_baseline_before_any_reconcile():
    one = PolledValues()
    assert [one.take(value, at(0)) for value in (1, 1, 2)] == [False, False, True]


def test_first_value_after_a_reconcile_is_the_baseline():
    one = PolledValues()
    one.take("wrong", at(0, 1))
    ran(one, 0, 2)
    assert not one.take("right", at(0, 3))
    assert not one.take("right", at(60))
    assert one.take("wrong", at(120))


def test_poll_started_before_the_reconcile_ended_is_not_the_baseline():
    one = PolledValues()
    ran(one, 10, 2)
    assert not one.take("before", at(10, 1))
    assert not one.take("left", at(10, 3))
    assert one.take("before", at(20))


def test_repeated_drift_is_detected_each_time():
    one = PolledValues()
    ran(one, 0, 1)
    one.take("right", at(0, 2))
    for minute in (60, 120, 180):
        assert one.take("wrong", at(minute, 0))
        ran(one, minute, 1)
        assert not one.take("right", at(minute, 2))


@pytest.mark.parametrize("value, is_news", [("right", False), ("wrong", True)])
def test_late_poll_is_compared_with_the_value_before_the_reconcile(value, is_news):
    one = PolledValues()
    one.take("right", at(0))
    ran(one, 10)
    assert one.take(value, at(30)) is is_news


def test_first_value_after_failed_polls_counts_as_changed():
    one = PolledValues()
    ran(one, 0, is_in_backoff=True)
    assert one.take(2, at(120))
    ran(one, 120, 1)
    assert not one.take(2, at(120, 2))
    one = PolledValues()
    ran(one, 0)
    one.note_failure()
    assert one.take(2, at(0.5))


def test_late_first_value_does_not_count_as_changed():
    """Otherwise queued polls at startup would reconcile every object twice."""
    one = PolledValues()
    ran(one, 0)
    assert not one.take(2, at(30))


def test_stored_value_is_a_copy():
    one, value = PolledValues(), [1]
    one.take(value, at(0))
    value.append(2)
    assert one.take(value, at(1))


def test_incomparable_value_counts_as_changed():

    class Odd:
        def __eq__(self, other):
            raise ValueError("no truth here")

        __hash__ = None

    one = PolledValues()
    one.take(Odd(), at(0))
    assert one.take(Odd(), at(1))


def test_extra_polls_are_rate_limited_after_a_burst_of_ten():
    allowance = TokenBucket(10, 6.0)
    for _ in range(10):
        assert allowance.wait(0.0) == 0.0
        allowance.take(0.0)
    assert allowance.wait(0.0) == pytest.approx(6.0)
    assert allowance.wait(3.0) == pytest.approx(3.0)
    allowance.take(6.0)
    assert allowance.wait(6.0) == pytest.approx(6.0)


def test_allowance_stays_between_zero_and_the_burst():
    allowance = TokenBucket(10, 6.0)
    for _ in range(15):
        allowance.take(0.0)
    assert allowance.wait(0.0) == pytest.approx(6.0)
    for _ in range(10):
        assert allowance.wait(6000.0) == 0.0
        allowance.take(6000.0)
    assert allowance.wait(6000.0) == pytest.approx(6.0)


def test_baseline_window_is_exactly_one_second():
    for seconds, is_news in ((1.0, False), (1.1, True)):
        one = PolledValues()
        one.take("right", at(0))
        ran(one, 10)
        assert one.take("wrong", at(10 + seconds, 1)) is is_news
