"""
Decide whether a reconcile is followed by another, because it created a child that it had found absent.

A run's own writes trigger nothing, so a handler that takes one step in each run would otherwise wait for the resync.
"""

import dataclasses
from collections.abc import Callable
from typing import NamedTuple

from opkit._core.api.body import Raw, is_deleting, metadata
from opkit._core.api.resource import Resource
from opkit._core.reconcile.report import Report, counts_as_success
from opkit._core.reconcile.triggers import Trigger
from opkit._logging import get_logger
from opkit._runtime.cache.store import Change, ChangeType
from opkit._workqueue.requests import Request

logger = get_logger("opkit.objects")

# Only a limit tells a sequence of steps from a handler that creates another child in every run.
_MAX_RUNS = 10


class Child(NamedTuple):
    """Identify a new child by its name or, if the API server has chosen that, by its `generateName`."""

    kind: str
    name: str
    is_generated: bool


WasAbsent = Callable[[Raw], bool]
"""A function that returns whether a read would have returned an object, but did not."""


@dataclasses.dataclass(slots=True)
class _Run:
    """Record what the active reconcile has read and written."""

    reads: dict[tuple[tuple[str, str], str | None], list[WasAbsent]] = dataclasses.field(default_factory=dict)
    """The reads by their kind and by the name that they asked for, which is `None` for a list."""
    created: set[Child] = dataclasses.field(default_factory=set)
    has_deleted: bool = False


@dataclasses.dataclass(slots=True)
class _Chain:
    """Count the runs that have created an absent child since their object last converged."""

    length: int = 0
    has_deleted: bool = False
    last_created: set[Child] = dataclasses.field(default_factory=set)
    changed: set[str] = dataclasses.field(default_factory=set)
    """The UIDs of the existing secondary objects that another client has changed."""
    deletions: int = 0
    """The number of other secondary objects that have disappeared since the last run."""
    replacements: int = 0
    """The number of runs that may create a child without being counted: one for each that others changed or deleted."""

    def is_repeated_by(self, run: _Run) -> bool:
        """Return whether a run has only added more children with the `generateName` of the previous run."""
        return all(child.is_generated and child in self.last_created for child in run.created)

    def ends_with(self, run: _Run, request: Request) -> bool:
        """Return whether a run shows that the object has converged."""
        # The event of the handler's own deletion may come much later, and lead to the same creation again. But a run
        # that keeps the children of the previous one has undone nothing.
        may_follow_deletion = self.has_deleted and not self.last_created and Trigger.SECONDARY in request.triggers
        return not (run.created or run.has_deleted or may_follow_deletion)


class FollowUps:
    """Compare the reads and writes of one controller's reconciles, by the UID of the reconciled object."""

    def __init__(self) -> None:
        self._runs: dict[str, _Run] = {}
        self._chains: dict[str, _Chain] = {}
        self._has_warned = False
        self.is_used = False
        """Whether any read was recorded. Until then, `finish` need not be called."""

    def note_read(self, uid: str, resource: Resource, name: str | None, was_absent: WasAbsent) -> None:
        """Record a list, or a read by name that found nothing."""
        self.is_used = True
        self._runs.setdefault(uid, _Run()).reads.setdefault((resource.kind_key, name), []).append(was_absent)

    def note_written(self, uid: str, resource: Resource, raw: Raw) -> None:
        """Record the response to a create or an apply."""
        if (run := self._runs.get(uid)) is None:
            return
        reads = [run.reads.get((resource.kind_key, name), []) for name in (metadata(raw).get("name"), None)]
        if any(was_absent(raw) for group in reads for was_absent in reversed(group)):
            prefix = metadata(raw).get("generateName")
            run.created.add(Child(resource.kind_name, prefix or metadata(raw)["name"], is_generated=bool(prefix)))

    def note_deleted(self, uid: str) -> None:
        if self.is_used:
            self._runs.setdefault(uid, _Run()).has_deleted = True

    def note_change(self, uid: str, change: Change) -> None:
        """Record a change of a secondary object that may call for a replacement, as the end of a Pod does."""
        if not self.is_used or change.type is ChangeType.ADDED or change.written_by is not None:
            return
        chain = self._chains.setdefault(uid, _Chain())
        if change.type is ChangeType.DELETED:
            chain.deletions += change.uid not in chain.changed
            chain.changed.discard(change.uid)
        elif not is_deleting(change.body) and change.uid not in chain.changed:
            chain.changed.add(change.uid)
            chain.replacements += 1

    def finish(self, request: Request, report: Report) -> bool:
        """End the record of a run, and return whether another run must follow at once."""
        uid = request.key
        if uid not in self._runs and uid not in self._chains:
            return False
        run = self._runs.pop(uid, None) or _Run()
        chain = self._chains.get(uid) or _Chain()
        chain.has_deleted |= run.has_deleted
        if not chain.has_deleted:  # an event does not say who has deleted its object
            chain.replacements += chain.deletions
        chain.deletions = 0
        if not counts_as_success(report) or report.finalizing:
            return False  # the retry policy alone times the next run
        if chain.ends_with(run, request):
            self._chains.pop(uid, None)
        is_repeated = chain.is_repeated_by(run)
        chain.last_created = run.created
        if not run.created:
            return False
        self._chains[uid] = chain
        if chain.replacements and chain.length < _MAX_RUNS:
            chain.replacements -= 1
            return True
        chain.length += 1
        if is_repeated or chain.length >= _MAX_RUNS:
            self._warn(report, chain.length)
            return False
        return True

    def forget(self, uid: str) -> None:
        """Drop the records of an object that this controller no longer handles."""
        self._runs.pop(uid, None)
        self._chains.pop(uid, None)

    def _warn(self, report: Report, runs: int) -> None:
        if not self._has_warned:
            self._has_warned = True
            logger.warning(
                "%s has created or adopted a child in %d runs without converging, "
                "so its new children trigger no more runs. "
                "Create only what is missing, or return opkit.success(requeue_after=...) if more steps remain.",
                report.handler,
                runs,
                extra=report.log_fields(),
            )
