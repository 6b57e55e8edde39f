"""Define `Request`, a queued request to reconcile an object, and the rule for merging two requests for one object."""

import dataclasses
import math

from opkit._core.api.body import Raw
from opkit._core.reconcile.triggers import Trigger

CHANGES = frozenset({Trigger.ADDED, Trigger.MODIFIED, Trigger.SECONDARY, Trigger.POLL, Trigger.FINALIZER})
"""
The reconcile triggers that come from external events.

Such an event can start an immediate run only once per retry backoff, whereas a manual trigger or a requeue always can.
"""

RESYNC_ONLY = frozenset({Trigger.RESYNC})
"""The triggers of a resync. Nearly every object has one queued, so all share this set to save memory."""

# Seconds until a further edit, or change of a secondary object, interrupts a backoff. It may be the fix, such as a
# corrected Secret, but also an effect of the failed run.
INTERRUPT_DELAY = 5.0

# Seconds after a run in which the events of its writes may still arrive.
_WATCH_LAG = 2.0

_RETRY = Trigger.RETRY
_FOLLOW_UPS = frozenset({Trigger.RETRY, Trigger.REQUEUE})
_LISTS = frozenset({Trigger.ADDED, Trigger.SECONDARY})


@dataclasses.dataclass(eq=False, slots=True)
class Request:
    """
    Request a reconcile of one object. At most one request is queued per object and controller.

    Times are in seconds on the monotonic clock.

    ```python
    from opkit.queue import Request

    request = Request("uid-1", due=0.0, triggers=frozenset({opkit.Trigger.MANUAL}))
    ```
    """

    key: str
    """The UID of the object to reconcile, which is the request's key in the work queue."""
    due: float
    triggers: frozenset[Trigger]
    attempt: int = 1
    generation: int | None = None
    """
    The object's newest `metadata.generation` that this reconcile request was made for; `None` for kinds without one.
    """
    body: Raw | None = None
    """
    The object's body when the reconcile was requested. Handlers get the cached body, but a durable queue may need this.
    """
    retry_due: float | None = None
    """
    The original due time of a retry that an event has brought forward. If the early reconcile fails, this time is
    restored.
    """
    backoff_shortened: bool = False
    """
    Whether an event has already cut the object's retry backoff short. Further events then start no immediate run.
    """
    conflicts: int = 0
    """The number of consecutive reconciles of the object that failed with HTTP 409 (Conflict)."""
    reset_backoff: bool = False
    """
    Whether this request resets the object's retry backoff even without a new generation, as the start of a deletion
    does.
    """
    low_priority: bool = False
    """
    Whether this request has low priority: it stems from an initial list, a failover or a resync, and not from a change.
    """
    entry: object = None
    """A slot for the queue implementation's own use. `InMemoryQueue` keeps the request's heap entry here."""
    started: float = 0.0
    """The monotonic time, in seconds, when the requested reconcile started."""
    requested: float = -math.inf
    """The time when this request was queued, if known. `merge` tells by it whether a request is already due."""
    edit_delay: float | None = None
    """For an edit of an object without a generation: the seconds after which it interrupts a backoff."""
    failed_at: float | None = None
    """For a retry that edits may bring forward: the time when the failed reconcile ended."""
    edited_runs: int = 0
    """For a retry: the number of consecutive failed reconciles that may have followed the handler's own edit."""
    failure: str | None = None
    """In a shared queue: the error message of the object's last reconcile, if that has failed."""

    @property
    def in_backoff(self) -> bool:
        """Return whether this request is the retry of a failed reconcile."""
        return Trigger.RETRY in self.triggers

    @property
    def is_change(self) -> bool:
        """Return whether only external events, such as a watch event or a poll, triggered this reconcile request."""
        return CHANGES.issuperset(self.triggers)


def merge(waiting: Request, arriving: Request) -> bool:
    """
    Merge a new reconcile request into the one already queued for its object. Return whether that is now due earlier.

    The result has the earlier due time, the union of the triggers and the newest body. It keeps the attempt number,
    unless a change with a new generation resets it to 1. During a backoff, one change without a new generation may
    cause an early reconcile, and further edits (see `Request.edit_delay`) and changes of secondary objects do so after
    a delay; the attempt number and the time of the retry are kept.

    A high-priority request that is due raises a low-priority one (see `Request.low_priority`), and the result is
    ordered by its due time. A manual trigger for later does not, and a list lowers a waiting retry or requeue.

    ```python
    from opkit.queue import Request, merge

    waiting = Request("uid-1", due=60.0, triggers=frozenset({opkit.Trigger.REQUEUE}))
    assert merge(waiting, Request("uid-1", due=0.0, triggers=frozenset({opkit.Trigger.MODIFIED})))
    assert waiting.due == 0.0
    ```
    """
    before = waiting.due
    if waiting.attempt == 1 == arriving.attempt and not (_RETRY in waiting.triggers or _RETRY in arriving.triggers):
        # The fast path for nearly every event: neither request is in backoff.
        if arriving.due < before:
            waiting.due = arriving.due
    elif _resets_backoff(waiting, arriving):
        waiting.attempt, waiting.conflicts = 1, 0
        waiting.retry_due, waiting.backoff_shortened = None, False
        waiting.due = min(waiting.due, arriving.due)
    elif _resets_exhausted_retries(waiting, arriving):
        waiting.attempt, waiting.conflicts = 1, 0
        waiting.due = min(waiting.due, arriving.due)
    elif waiting.in_backoff != arriving.in_backoff:
        _merge_with_retry(waiting, arriving)
    else:
        waiting.due = min(waiting.due, arriving.due)
        waiting.attempt = max(waiting.attempt, arriving.attempt)
    if waiting.low_priority != arriving.low_priority:
        _merge_priorities(waiting, arriving, before)
    # A change is always newer than the state that a finished reconcile saw. Don't compare the numbers, because
    # generations can decrease after an etcd restore.
    generation = arriving.generation
    if generation not in (None, waiting.generation) and (
        waiting.generation is None or not arriving.triggers.isdisjoint(CHANGES)
    ):
        waiting.generation = generation
    # A resync is always queued, so it is reported as a trigger only if it is the only one.
    if waiting.triggers == RESYNC_ONLY:
        waiting.triggers = arriving.triggers
    elif waiting.triggers != arriving.triggers:
        waiting.triggers = (waiting.triggers | arriving.triggers) - RESYNC_ONLY
    waiting.reset_backoff = waiting.reset_backoff or arriving.reset_backoff
    if arriving.edit_delay is not None:
        waiting.edit_delay = min(arriving.edit_delay, waiting.edit_delay or math.inf)
    if arriving.failure is not None:
        waiting.failure = arriving.failure
    if arriving.body is not None:
        waiting.body = arriving.body
    return waiting.due < before


def _merge_priorities(waiting: Request, arriving: Request, before: float) -> None:
    """Set the priority of `waiting` after merging requests of both priorities. `before` is its previous due time."""
    high, low, due = (arriving, waiting, arriving.due) if waiting.low_priority else (waiting, arriving, before)
    now = waiting.requested = max(waiting.requested, arriving.requested)
    is_follow_up = high.triggers <= _FOLLOW_UPS
    if is_follow_up and not low.triggers.isdisjoint(_LISTS):
        # A restart lowers the retries and requeues in a shared queue, as it discards those in memory.
        waiting.low_priority = True
        return
    if waiting.due < due <= now:
        waiting.due = due  # the time spent at low priority must not put it ahead of earlier changes
    # A manual trigger for later does not raise a run that is due now.
    waiting.low_priority = waiting.due < due and not is_follow_up and high.triggers.isdisjoint(CHANGES)


def _resets_backoff(one: Request, other: Request) -> bool:
    """Return whether either request is for a new generation or a deletion, which ends the other's backoff."""
    return _supersedes_failure(one, other) or _supersedes_failure(other, one)


def _supersedes_failure(change: Request, failed: Request) -> bool:
    if change.triggers.isdisjoint(CHANGES) or not (failed.attempt > 1 or failed.in_backoff):
        return False
    if change.reset_backoff:
        return True
    return None not in (change.generation, failed.generation) and change.generation != failed.generation


def _resets_exhausted_retries(one: Request, other: Request) -> bool:
    """
    Return whether merging two reconcile requests resets the attempt count of an object that ran out of retries.

    That is the case if one is the object's resync, and the other is a manual trigger, or a change of a kind that has no
    generations.
    """
    for given_up, arriving in ((one, other), (other, one)):
        if given_up.triggers == RESYNC_ONLY:
            return Trigger.MANUAL in arriving.triggers or (arriving.generation is None and arriving.is_change)
    return False


def _merge_with_retry(waiting: Request, arriving: Request) -> None:
    """
    Merge two reconcile requests into `waiting`, when exactly one of them is a retry that waits for its backoff.

    An external event may bring the retry forward once, and an edit or a change of a secondary object again after a
    delay. A manual trigger or a requeue always does.
    """
    backoff, other = (waiting, arriving) if waiting.in_backoff else (arriving, waiting)
    retry_due = backoff.retry_due if backoff.retry_due is not None else backoff.due
    explicit = not other.is_change
    due = backoff.due
    if explicit or not backoff.backoff_shortened:
        due = min(due, other.due)
    elif Trigger.SECONDARY in other.triggers:
        due = min(due, other.due + INTERRUPT_DELAY)
    edited_runs = backoff.edited_runs
    if other.edit_delay is not None and backoff.failed_at is not None:
        if other is waiting or other.due <= backoff.failed_at + _WATCH_LAG:
            # The handler may have made the edit with another client, so the delay doubles while that repeats.
            doublings = min(max(edited_runs - 1, 0), 20)
            due = min(due, backoff.failed_at + other.edit_delay * 2**doublings)
        elif other.due + other.edit_delay < backoff.due:
            due = min(due, other.due + other.edit_delay)
            edited_runs = 0
    waiting.edited_runs = edited_runs
    waiting.failed_at = backoff.failed_at
    backoff_shortened = backoff.backoff_shortened or (not explicit and due < retry_due)
    waiting.attempt = max(backoff.attempt, other.attempt)
    waiting.conflicts = max(backoff.conflicts, other.conflicts)
    waiting.due, waiting.retry_due, waiting.backoff_shortened = due, retry_due, backoff_shortened
