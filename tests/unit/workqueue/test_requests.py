"""Test merging two requests for the same object."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from opkit import Trigger
from opkit._workqueue.requests import CHANGES
from opkit.queue import Request, merge

ADDED, MODIFIED, RESYNC, REQUEUE, RETRY, MANUAL = (
    Trigger.ADDED,
    Trigger.MODIFIED,
    Trigger.RESYNC,
    Trigger.REQUEUE,
    Trigger.RETRY,
    Trigger.MANUAL,
)


def request(due, *triggers, **fields):
    return Request("a", float(due), frozenset(triggers), **fields)


def merged(waiting, arriving):
    """Return the merged request and whether it became due earlier."""
    return waiting, merge(waiting, arriving)


def both_ways(one, other):
    """Yield the result of merging two requests in each order."""
    yield merged(one(), other())[0]
    yield merged(other(), one())[0]


@pytest.mark.parametrize("first, second, due, earlier", [(5, 2, 2, True), (2, 5, 2, False), (2, 2, 2, False)])
def test_the_earlier_due_time_wins(first, second, due, earlier):
    request_, moved = merged(request(first, MODIFIED), request(second, MODIFIED))
    assert (request_.due, moved) == (due, earlier)


def test_triggers_are_the_union():
    assert merged(request(0, ADDED), request(0, MODIFIED, REQUEUE))[0].triggers == {ADDED, MODIFIED, REQUEUE}


def test_resync_trigger_is_dropped_when_merged_with_another():
    assert merged(request(100, RESYNC), request(0, MODIFIED))[0].triggers == {MODIFIED}
    assert merged(request(100, RESYNC), request(50, RESYNC))[0].triggers == {RESYNC}


def test_latest_body_is_kept():
    request_ = merged(request(0, ADDED, body={"v": 1}), request(0, MODIFIED, body={"v": 2}))[0]
    assert request_.body == {"v": 2}
    assert merged(request_, request(0, REQUEUE))[0].body == {"v": 2}


def test_attempts_are_kept_without_a_new_generation():
    for left in both_ways(
        lambda: request(10, RETRY, attempt=4, generation=2), lambda: request(0, MODIFIED, generation=2)
    ):
        assert left.attempt == 4


def test_new_generation_resets_attempts_and_backoff():
    for left in both_ways(
        lambda: request(300, RETRY, attempt=4, generation=2, conflicts=2),
        lambda: request(0, MODIFIED, generation=3),
    ):
        assert (left.attempt, left.due, left.conflicts, left.retry_due, left.generation) == (1, 0, 0, None, 3)


def test_requeue_with_another_generation_keeps_the_attempts():
    for left in both_ways(
        lambda: request(300, RETRY, attempt=4, generation=2), lambda: request(5, REQUEUE, generation=3)
    ):
        assert (left.attempt, left.due, left.retry_due) == (4, 5, 300)


def test_requeue_does_not_reset_exhausted_attempts():
    for left in both_ways(
        lambda: request(0, MODIFIED, attempt=6, generation=1), lambda: request(50, REQUEUE, generation=2)
    ):
        assert (left.attempt, left.due, left.retry_due) == (6, 0, None)


def test_event_advances_a_retry_once():
    for left in both_ways(
        lambda: request(100, RETRY, attempt=2, generation=1), lambda: request(5, MODIFIED, generation=1)
    ):
        assert (left.due, left.attempt, left.retry_due, left.backoff_shortened) == (5, 2, 100, True)


def test_further_events_wait_for_the_retry():
    for left in both_ways(
        lambda: request(100, RETRY, attempt=2, generation=1, backoff_shortened=True),
        lambda: request(5, MODIFIED, generation=1),
    ):
        assert (left.due, left.attempt) == (100, 2)


@pytest.mark.parametrize("wish", [REQUEUE, MANUAL])
def test_requeue_and_manual_trigger_always_advance_a_retry(wish):
    left = merged(request(100, RETRY, attempt=2, backoff_shortened=True), request(5, wish))[0]
    assert (left.due, left.attempt) == (5, 2)


def test_an_event_after_the_retry_is_due_changes_nothing():
    left = merged(request(100, RETRY, attempt=2, generation=1), request(120, MODIFIED, generation=1))[0]
    assert (left.due, left.backoff_shortened) == (100, False)


def test_manual_trigger_resets_exhausted_attempts():
    for left in both_ways(lambda: request(36_000, RESYNC, attempt=6), lambda: request(0, MANUAL)):
        assert (left.attempt, left.due) == (1, 0)


@pytest.mark.parametrize("trigger, attempt", [(MODIFIED, 1), (REQUEUE, 6), (RESYNC, 6)])
def test_change_resets_exhausted_attempts_for_kinds_without_generation(trigger, attempt):
    for left in both_ways(lambda: request(36_000, RESYNC, attempt=6), lambda: request(0, trigger)):
        assert (left.attempt, left.due) == (attempt, 0)


def test_event_with_the_same_generation_keeps_exhausted_attempts():
    left = merged(request(36_000, RESYNC, attempt=6, generation=1), request(0, MODIFIED, generation=1))[0]
    assert (left.attempt, left.due) == (6, 0)


requests = st.builds(
    lambda due, triggers, attempt, generation: Request(
        "a", due, triggers, attempt=attempt if RETRY in triggers else 1, generation=generation
    ),
    st.integers(0, 100).map(float),
    st.sampled_from([frozenset({trigger}) for trigger in Trigger]),
    st.integers(1, 5),
    st.sampled_from([None, 1, 2, 3]),
)


@given(requests, requests)
def test_merged_due_time_lies_between_both(one, other):
    first, second = one.due, other.due
    merge(one, other)
    assert min(first, second) <= one.due <= max(first, second)


@given(st.lists(requests, min_size=2, max_size=6))
def test_earliest_due_time_wins_except_for_events_during_backoff(several):
    waiting, *rest = several
    for arriving in rest:
        before = min(waiting.due, arriving.due)
        event_in_backoff = (waiting.in_backoff != arriving.in_backoff) and (
            (arriving if waiting.in_backoff else waiting).triggers <= CHANGES
        )
        merge(waiting, arriving)
        if not event_in_backoff:
            assert waiting.due == before
        waiting.backoff_shortened = waiting.backoff_shortened and waiting.in_backoff


@given(requests, requests)
def test_generation_comes_from_the_latest_change(one, other):
    before, change = one.generation, not other.triggers.isdisjoint(CHANGES)
    merge(one, other)
    newest = other.generation if before is None or (change and other.generation is not None) else before
    assert one.generation == newest


def test_known_generation_is_kept_over_none():
    for left in both_ways(lambda: request(0, MODIFIED), lambda: request(0, REQUEUE, generation=2)):
        assert left.generation == 2


@pytest.mark.parametrize("generation", [1, 3, 4])
def test_any_different_generation_resets_the_attempts(generation):
    """It can decrease after etcd is restored from a backup."""
    for left in both_ways(
        lambda: request(300, RETRY, attempt=4, generation=2), lambda: request(0, MODIFIED, generation=generation)
    ):
        assert (left.attempt, left.due) == (1, 0)


def test_start_of_a_deletion_skips_the_backoff():
    for left in both_ways(
        lambda: request(300, RETRY, attempt=4, backoff_shortened=True, retry_due=300.0),
        lambda: request(0, MODIFIED, Trigger.FINALIZER, reset_backoff=True),
    ):
        assert (left.attempt, left.due, left.backoff_shortened, left.retry_due) == (1, 0, False, None)


def test_throttling_backoff_is_also_advanced_only_once():
    for left in both_ways(
        lambda: request(60, RETRY, backoff_shortened=True, generation=1), lambda: request(1, MODIFIED, generation=1)
    ):
        assert left.due == 60


def test_new_generation_skips_a_throttling_backoff():
    for left in both_ways(
        lambda: request(60, RETRY, backoff_shortened=True, generation=1), lambda: request(1, MODIFIED, generation=2)
    ):
        assert (left.due, left.backoff_shortened, left.retry_due) == (1, False, None)


def test_deletion_still_resets_attempts_after_later_changes():
    for changes in both_ways(lambda: request(0, MODIFIED, reset_backoff=True), lambda: request(0, MODIFIED)):
        left, _ = merged(changes, request(300, RETRY, attempt=4))
        assert (left.attempt, left.due) == (1, 0)


def test_conflict_count_survives_a_merge():
    for left in both_ways(
        lambda: request(10, RETRY, conflicts=2, generation=1), lambda: request(0, MODIFIED, generation=1)
    ):
        assert left.conflicts == 2


def test_manual_trigger_does_not_use_up_the_early_run():
    for left in both_ways(lambda: request(100, RETRY, attempt=3), lambda: request(10, MANUAL)):
        assert (left.due, left.retry_due, left.backoff_shortened) == (10, 100, False)


@pytest.mark.parametrize("generations", [(2, None), (None, 2)], ids=["change-has-none", "failed-has-none"])
def test_missing_generation_does_not_count_as_a_new_one(generations):
    failed, change = generations
    for left in both_ways(
        lambda: request(100, RETRY, attempt=3, generation=failed), lambda: request(0, MODIFIED, generation=change)
    ):
        assert (left.attempt, left.retry_due, left.backoff_shortened) == (3, 100, True)


def test_retry_due_time_survives_repeated_merges():
    left, _ = merged(request(100, RETRY, attempt=3), request(10, MODIFIED))
    for wish in (request(5, MANUAL), request(20, MODIFIED), request(50, REQUEUE)):
        left, _ = merged(left, wish)
        assert (left.due, left.retry_due) == (min(10, left.due), 100)
    assert left.due == 5
