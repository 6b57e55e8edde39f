"""
Decide which changes trigger a reconcile of one controller.

The filters run in a fixed order, and the first rejection decides: the default filters (only for updates of primary
objects), the generic filter, then the filter for the event type.

After a user's filter has rejected a change, or the work queue has dropped it, later changes are compared with the last
accepted body. An event filter that raises accepts the event, because an extra reconcile is cheap and a missed one is
not. See rule 2.13 in the specification.
"""

import collections
import dataclasses
from collections.abc import Callable, Collection

from opkit._core.api.body import Body, Raw, finalizers, is_deleting, reference
from opkit._core.api.watch import cached_metadata
from opkit._core.config.settings import ReconcileStrategy
from opkit._logging import get_logger
from opkit._redaction.records import redact_record
from opkit._registry.plan.parts import Filters, Finalizer
from opkit._registry.predicates.defaults import advances_deletion, default_filter
from opkit._registry.predicates.expressions import Filter
from opkit._runtime.cache.store import EVERYONE, Change, ChangeType
lazy from opkit._registry.predicates.kopf_state import KopfState

logger = get_logger("opkit.filters")
logger.addFilter(redact_record)

# Minimum seconds between two log lines about the same failing filter.
_ERROR_LOG_INTERVAL = 60.0


@dataclasses.dataclass(frozen=True, slots=True)
class PredicateResult:
    """Record whether a change was accepted, and the name of the filter or built-in rule that rejected it."""

    accepted: bool
    by: str
    error: BaseException | None = None
    """The exception of a `when=` condition, if it fails the reconcile."""


class ConditionError(Exception):
    """Report that a `when=` condition has raised an exception."""

    def __init__(self, condition: str, error: BaseException) -> None:
        super().__init__(condition)
        self.condition = condition
        self.error = error


_ACCEPTED = PredicateResult(True, "")
_BY_DEFAULT = PredicateResult(False, "default")
_BY_ECHO = PredicateResult(False, "write-echo")


@dataclasses.dataclass(frozen=True, slots=True)
class _UnreconciledChanges:
    """Track an object whose changes a filter has rejected, or the queue has dropped."""

    accepted: Raw | None
    """The last body of the object that passed the event filters, or `None` if none has."""
    dropped: bool
    """Whether the object's changes passed the event filters, but the work queue then dropped the reconcile request."""


class FilterEvaluator:
    """Call one controller's filters and `when=` conditions, and report the exceptions that they raise."""

    def __init__(
        self,
        controller: str,
        now: Callable[[], float],
        errors: collections.Counter[str] | None = None,
        when: Filter | None = None,
        *,
        metadata_only: bool = False,
    ) -> None:
        """Create the evaluator. `errors` counts the exceptions by filter name."""
        self.controller = controller
        self.when = when
        self._metadata_only = metadata_only
        self._now = now
        self._errors = errors if errors is not None else collections.Counter()
        self._logged: dict[str, float] = {}

    def ends_pause(self, new: Raw, old: Raw) -> bool:
        """Return whether the controller's `when=` condition has become true, or was false and now raises."""
        if self.when is None or (before := self.admits(old)).accepted:
            return False
        after = self.admits(new)
        return after.accepted or (before.error is None and after.error is not None)

    def requires(self, finalizer: Finalizer, raw: Raw) -> bool:
        """Return whether an object meets a finalizer's `when=` condition. Raises `ConditionError`."""
        if finalizer.is_builtin:
            return any(other.name in finalizers(raw) or self.requires(other, raw) for other in finalizer.accompanies)
        result = self._evaluate(finalizer.when, raw)
        if result.error is not None:
            raise ConditionError(f"when={result.by} of the finalizer {finalizer.name}", result.error)
        return result.accepted

    def may_require(self, finalizer: Finalizer, raw: Raw) -> bool:
        """Return whether a finalizer's `when=` condition is true or raises. That needs a run, but allows no cleanup."""
        try:
            return self.requires(finalizer, raw)
        except ConditionError:
            return True

    def raises(self, finalizer: Finalizer, raw: Raw) -> bool:
        """Return whether a finalizer's `when=` condition fails the runs of an object."""
        return finalizer.name not in finalizers(raw) and self._evaluate(finalizer.when, raw).error is not None

    def _visible(self, raw: Raw) -> Raw:
        """Return the cached part of an object, so that a condition has the same result for an API response."""
        return cached_metadata(raw) if self._metadata_only else raw

    def admits(self, raw: Raw) -> PredicateResult:
        """Evaluate the controller's `when=` condition, which an object must meet to be reconciled."""
        return self._evaluate(self.when, raw)

    def _evaluate(self, condition: Filter | None, raw: Raw) -> PredicateResult:
        if condition is None:
            return _ACCEPTED
        try:
            decision = condition.decide(Body.of(self._visible(raw)))
        except RecursionError as error:  # too deep to copy
            return PredicateResult(False, str(condition), error)
        if decision.error is None:
            return _ACCEPTED if decision.accepted else PredicateResult(False, str(decision.by))
        self._errors[str(decision.by)] += 1  # the failed reconcile logs it
        return PredicateResult(False, str(decision.by), decision.error)

    def run(
        self, *checks: tuple[Filter | None, tuple[Raw, ...]], final_state_unknown: bool | None = None
    ) -> PredicateResult:
        """Evaluate the filters in order, each with its own copies of the bodies, until one rejects."""
        for filter_, bodies in checks:
            if filter_ is None:
                continue
            try:
                arguments: list[object] = [Body.of(raw) for raw in bodies]
            except RecursionError:
                return _ACCEPTED  # too deep to copy: fail its reconcile, not the whole watch
            if final_state_unknown is not None:
                arguments.append(final_state_unknown)
            decision = filter_.decide(*arguments)
            if decision.error is not None:
                self._report(str(decision.by), decision.error, bodies[0])
            if not decision.accepted:
                return PredicateResult(False, str(decision.by))
        return _ACCEPTED

    def _report(self, name: str, error: BaseException, raw: Raw) -> None:
        self._errors[name] += 1
        now = self._now()
        if now - self._logged.get(name, -_ERROR_LOG_INTERVAL) < _ERROR_LOG_INTERVAL:
            return
        self._logged[name] = now
        logger.error(
            "Filter %s of %s raised an exception for %s, so the event is accepted. Filters must handle missing fields.",
            name,
            self.controller,
            reference(raw),
            exc_info=error,
        )


class PredicateChain:
    """Evaluate one controller's event filters (predicates), for its primary resource or for one secondary resource."""

    def __init__(
        self,
        evaluator: FilterEvaluator,
        *,
        filters: Filters,
        strategy: ReconcileStrategy,
        default_filters: bool = True,
        finalizers: Collection[Finalizer] = (),
        inherited: Callable[[Raw], Collection[Finalizer]] = lambda raw: (),
        kopf_state: KopfState | None = None,
        metadata_only: bool = False,
    ) -> None:
        """
        Create the chain of event filters.

        `inherited` returns the finalizers for which kopf's finalizer stands in on a terminating object.
        `kopf_state` is given if kopf handlers are hosted.
        """
        self._evaluator = evaluator
        self._filters = filters
        self.has_user_filters = filters != Filters()
        self._accepts = default_filter(strategy, metadata_only=metadata_only)
        if kopf_state is not None and not metadata_only:  # the content may have changed too
            self._accepts = kopf_state.ignored_by(self._accepts)
        self._default_filters = default_filters
        self._ours = frozenset(finalizer.name for finalizer in finalizers)
        self._always = tuple(
            finalizer.name for finalizer in finalizers if finalizer.when is None and not finalizer.is_builtin
        )
        self._on_demand = tuple(finalizer.name for finalizer in finalizers if finalizer.is_builtin)
        self._conditional = tuple(finalizer for finalizer in finalizers if finalizer.when is not None)
        self._inherited = inherited
        self.unreconciled: dict[str, _UnreconciledChanges] = {}

    def evaluate(self, change: Change, *, is_required: bool = False) -> PredicateResult:
        """
        Apply the event filters to a change, and return whether it needs a reconcile, or else which filter rejected it.

        An update that `is_required` is also accepted if an addition of the object would be, as after a restart.
        """
        # A controller ignores only its own writes to the object that it was reconciling.
        if change.written_by is not None and change.written_by in (EVERYONE, (self._evaluator.controller, change.uid)):
            return _BY_ECHO
        if is_required and self._evaluate_difference(change.body, None).accepted:
            return _ACCEPTED
        if change.type is ChangeType.DELETED:
            return self._evaluator.run(
                (self._filters.generic, (change.body,)),
                (self._filters.delete, (change.body,)),
                final_state_unknown=change.final_state_unknown,
            )
        if change.lacks_old_content:  # the update filter can't judge how an object has become a child
            return self._evaluator.run((self._filters.generic, (change.body,)))
        unreconciled = self.unreconciled.get(change.uid) if self.unreconciled else None
        if unreconciled is None:
            result = self._evaluate_difference(change.body, change.old)
        else:
            result = self._evaluate_all_since(change, unreconciled)
        # Remember the rejection, because the default filters could drop the later change that makes the user's filter
        # pass.
        if self._default_filters and not result.accepted and result is not _BY_DEFAULT:
            self.unreconciled[change.uid] = unreconciled or _UnreconciledChanges(change.old, dropped=False)
        return result

    def _evaluate_all_since(self, change: Change, unreconciled: _UnreconciledChanges) -> PredicateResult:
        if unreconciled.dropped:
            # Replay the whole difference, or filters that look for a specific transition would miss it.
            return self._evaluate_difference(change.body, unreconciled.accepted)
        result = self._evaluate_difference(change.body, change.old)
        if result is _BY_DEFAULT:
            # This change may unblock an earlier rejected one, for example by removing a label that paused the object.
            return self._evaluate_difference(change.body, unreconciled.accepted)
        return result

    def _evaluate_difference(self, new: Raw, old: Raw | None) -> PredicateResult:
        filters = self._filters
        if old is None:
            if (filters.generic is None and filters.add is None) or self._awaits_our_finalizers(new):
                return _ACCEPTED
            return self._evaluator.run((filters.generic, (new,)), (filters.add, (new,)))
        if self._ours and is_deleting(new) and self._inherited(new) and not self._inherited(old):
            return _ACCEPTED
        if self._default_filters:
            wanted = self._required_finalizers(new, old) if self._conditional else self._always
            if self._on_demand:
                wanted += tuple(name for name in self._on_demand if name in finalizers(old))
            if not self._accepts(new, old, wanted) and not self._evaluator.ends_pause(new, old):
                return _BY_DEFAULT
        if filters.generic is None and filters.update is None:
            return _ACCEPTED
        if self._awaits_our_finalizers(new) and advances_deletion(new, old):
            return _ACCEPTED
        # The update filter can't judge the end of a pause, because it does not see what happened during the pause.
        update = None if filters.update is None or self._evaluator.ends_pause(new, old) else filters.update
        return self._evaluator.run((filters.generic, (new,)), (update, (new, old)))

    def _awaits_our_finalizers(self, raw: Raw) -> bool:
        """Return whether a deletion waits for our finalizers, which the user's filters can't block."""
        return is_deleting(raw) and (not self._ours.isdisjoint(finalizers(raw)) or bool(self._inherited(raw)))

    def _required_finalizers(self, new: Raw, old: Raw) -> tuple[str, ...]:
        """Return the names of the finalizers whose absence needs a run, as does an edit that may repair a `when=`."""
        if is_deleting(new):
            return self._always
        evaluator = self._evaluator
        return self._always + tuple(
            one.name for one in self._conditional if evaluator.may_require(one, new) or evaluator.raises(one, old)
        )

    def seen(self, uid: str) -> None:
        """Forget an object's filtered-out and dropped changes, because a reconcile is about to see its newest body."""
        self.unreconciled.pop(uid, None)

    def dropped(self, change: Change) -> None:
        """Remember an accepted change that the queue has dropped, to evaluate it again later."""
        unreconciled = self.unreconciled.get(change.uid)
        self.unreconciled[change.uid] = _UnreconciledChanges(
            unreconciled.accepted if unreconciled is not None else change.old, dropped=True
        )

    def lost(self) -> list[str]:
        """Return the UIDs of the objects with a change that passed the filters, but that the work queue dropped."""
        return [uid for uid, unreconciled in self.unreconciled.items() if unreconciled.dropped]

    def forget(self, uid: str) -> None:
        """Forget the filtered-out and dropped changes of a deleted object."""
        self.unreconciled.pop(uid, None)
