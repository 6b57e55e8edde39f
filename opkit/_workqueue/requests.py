"""Define the `Request` for an object's next run, and the rule for merging two requests."""

from __future__ import annotations

import dataclasses

from opkit._core.api.body import Raw
from opkit._core.reconcile.triggers import Trigger

CHANGES = frozenset({Trigger.ADDED, Trigger.MODIFIED, Trigger.SECONDARY, Trigger.POLL, Trigger.FINALIZER})
"""The triggers from external events. They can cut a backoff short once; explicit requests always can."""

RESYNC_ONLY = frozenset({Trigger.RESYNC})
"""The triggers of a plain resync. Nearly every object has one queued, so they all share this set."""

_RETRY = Trigger.RETRY


@dataclasses.dataclass(eq=False, slots=True)
class Request:
    """
    Request a run of one object. At most one request is queued per object and controller.

    Times are in seconds on the monotonic clock.

    ```python
    from opkit.queue import Request

    request = Request("uid-1", due=0.0, triggers=frozenset({opkit.Trigger.MANUAL}))
    ```
    """

    key: str
    """The object's UID."""
    due: float
    triggers: frozenset[Trigger]
    attempt: int = 1
    generation: int | None = None
    """The newest `metadata.generation` behind this request; `None` for kinds without one."""
    body: Raw | None = None
    """The newest body at the time of the request. Runs read the cache instead, but a durable queue may need it."""
    retry_due: float | None = None
    """The due time of the retry that an event brought forward. If the early run fails, that retry is restored."""
    overtaken: bool = False
    """Whether an event has already cut this backoff short. Further events wait for the retry."""
    conflicts: int = 0
    """The number of consecutive runs that failed with HTTP 409."""
    afresh: bool = False
    """Whether to ignore any backoff regardless of the generation, as at the start of a deletion."""
    listed: bool = False
    """Whether a list or a resync, not a change, caused the request. Such requests come last in a shared queue."""
    entry: object = None
    """A field for the queue's own bookkeeping."""
    started: float = 0.0
    """The time when the request's run started."""

    @property
    def in_backoff(self) -> bool:
        """Return whether the request is a retry after a failed run."""
        return Trigger.RETRY in self.triggers

    @property
    def is_change(self) -> bool:
        """Return whether all of the request's triggers are external events, such as a watch event or a poll."""
        return CHANGES.issuperset(self.triggers)


def merge(waiting: Request, arriving: Request) -> bool:
    """
    Merge an arriving request into the queued one with the same key. Return whether that is now due earlier.

    The result has the earlier due time, the union of the triggers and the newest body. It keeps the attempt, unless a
    change with a new generation resets it to 1 (guarantee 4.2). During a backoff, one change without a new generation
    may run the object early; the attempt and the time of the retry are kept (guarantee 6.4).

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
    elif _starts_afresh(waiting, arriving):
        waiting.attempt, waiting.conflicts = 1, 0
        waiting.retry_due, waiting.overtaken = None, False
        waiting.due = min(waiting.due, arriving.due)
    elif _revives(waiting, arriving):
        waiting.attempt, waiting.conflicts = 1, 0
        waiting.due = min(waiting.due, arriving.due)
    elif waiting.in_backoff != arriving.in_backoff:
        _overtake(waiting, arriving)
    else:
        waiting.due = min(waiting.due, arriving.due)
        waiting.attempt = max(waiting.attempt, arriving.attempt)
    # A change is always newer than the state that a finished run saw. Don't compare the numbers, because generations
    # can decrease after an etcd restore (guarantee 4.3).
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
    waiting.afresh = waiting.afresh or arriving.afresh
    waiting.listed = waiting.listed and arriving.listed
    if arriving.body is not None:
        waiting.body = arriving.body
    return waiting.due < before


def _starts_afresh(one: Request, other: Request) -> bool:
    """Return whether either request brings a new generation or a deletion, which resets the other's retry backoff."""
    return _is_news(one, other) or _is_news(other, one)


def _is_news(change: Request, failed: Request) -> bool:
    if change.triggers.isdisjoint(CHANGES) or not (failed.attempt > 1 or failed.in_backoff):
        return False
    if change.afresh:
        return True
    return None not in (change.generation, failed.generation) and change.generation != failed.generation


def _revives(one: Request, other: Request) -> bool:
    """
    Return whether one request is the resync of an object that ran out of retries, and the other resets its attempts.

    A manual trigger resets the attempts, and so does any change of a kind without generations.
    """
    for given_up, arriving in ((one, other), (other, one)):
        if given_up.triggers == RESYNC_ONLY:
            return Trigger.MANUAL in arriving.triggers or (arriving.generation is None and arriving.is_change)
    return False


def _overtake(waiting: Request, arriving: Request) -> None:
    """Merge a request in backoff with one that is not, in either order of arrival."""
    backoff, other = (waiting, arriving) if waiting.in_backoff else (arriving, waiting)
    retry_due = backoff.retry_due if backoff.retry_due is not None else backoff.due
    explicit = not other.is_change
    due = min(backoff.due, other.due) if explicit or not backoff.overtaken else backoff.due
    overtaken = backoff.overtaken or (not explicit and due < retry_due)
    waiting.attempt = max(backoff.attempt, other.attempt)
    waiting.conflicts = max(backoff.conflicts, other.conflicts)
    waiting.due, waiting.retry_due, waiting.overtaken = due, retry_due, overtaken
