"""
Decide how a finished reconcile changes the condition that `error_condition=` names (rules 17.10 and 17.11).

opkit recognizes its errors by their reason, so any process can clear them. If several controllers of a kind name the
same condition, the message has one `controller: error` line for each that is failing. This module does no I/O.
"""

from __future__ import annotations

import dataclasses
import datetime
import logging
from collections.abc import Callable

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.conditions import Conditions, applied, is_changed, stored
from opkit._core.api.resource import TrackedResource
from opkit._core.reconcile.report import Outcome, Report, Subject
from opkit._core.reconcile.triggers import Trigger
from opkit._crd.objects import as_json
from opkit._runtime.controller.failure_events import REASON, failure_key, normalize_message
from opkit._runtime.resource.selection import ControllerSelector
from opkit._runtime.scheduling.retry_policy import is_free_retry, rerun
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit._workqueue.requests import Request
from opkit.errors import ApiError, is_permanent, is_temporary, shortened

logger = logging.getLogger("opkit.objects")

REASON_INVALID = "InvalidSpec"

# Characters of one controller's error, and of the whole message.
_LONGEST_ERROR, _LONGEST_MESSAGE = 1024, 32768

_CHANGED_BY_EVERY_WRITE = ("resourceVersion", "generation", "managedFields")


@dataclasses.dataclass(eq=False, slots=True)
class ErrorConditions:
    """List the controllers of one kind, so that none of them overwrites another's error."""

    members: list[ErrorCondition] = dataclasses.field(default_factory=list)
    by_type: dict[str, list[ErrorCondition]] = dataclasses.field(default_factory=dict)
    """The members that have an error condition, by its type."""

    def errors(self, held: Raw | None, uid: str) -> dict[ErrorCondition, str]:
        """Return the errors that a stored condition reports, by the controller that failed."""
        if held is None or not _is_false(held):
            return {}
        members, message = self.by_type[held["type"]], str(held.get("message") or "")
        if setters := [one for one in members if one.kept.get(uid, (None,))[0] == _content(held)]:
            return {setters[0]: message}
        if not _is_error(held):
            return {}
        if len(members) == 1:
            return {members[0]: message}
        lines = dict(line.partition(": ")[::2] for line in message.split("\n"))
        return {one: lines[one.name] for one in members if one.name in lines}


class ErrorCondition:
    """Track one controller's error condition. Without one (`type` is `None`), only preserve those of the others."""

    def __init__(
        self,
        name: str,
        type: str | None,
        group: ErrorConditions,
        *,
        resource: TrackedResource,
        selector: ControllerSelector,
        scheduler: Scheduler,
        now: Callable[[], datetime.datetime],
    ) -> None:
        """Create the tracker for the controller with this name, and add it to `group`."""
        self.name = name
        self.type = type
        self.group = group
        self.selector = selector
        self.scheduler = scheduler
        self.body_of = selector.store.get
        self.now = now
        self._resource = resource
        self.kept: dict[str, tuple[int, int]] = {}
        """By UID: hashes of the False condition that a failing handler set itself, and of that failure."""
        self._is_pruned = self._is_rejected = False
        group.members.append(self)
        if type is not None:
            group.by_type.setdefault(type, []).append(self)

    def edit_for(self, request: Request, report: Report, *, saw_failure: bool) -> ErrorEdit | None:
        """
        Return the edit of the conditions that a finished reconcile needs, or `None` if its patch can be sent as it is.

        `saw_failure` says that the object's previous reconcile failed in this process.
        """
        if report.outcome not in (Outcome.SUCCESS, Outcome.FAILURE):
            return None
        if (raw := self.body_of(request.key)) is None:
            return None
        conditions = stored(raw) or []
        if self._is_pruned and not conditions:
            return None
        has_error = any(
            _is_error(one) or self.group.errors(one, request.key)
            for one in conditions
            if one["type"] in self.group.by_type
        )
        has_failed = report.outcome is Outcome.FAILURE or report.validation_error or saw_failure or request.attempt > 1
        may_fail = report.patch is not None or report.conditions is not None
        if not has_error and not (self.type is not None and (has_failed or may_fail)):
            self.forget(request.key)
            return None
        subject = report.subject or Subject(raw, self._resource.current, self.name)
        return ErrorEdit(self, request, report, subject, saw_failure=saw_failure)

    def is_echo(self, new: Raw, old: Raw | None) -> bool:
        """
        Return whether an update only reports a failure, and so must not trigger this controller.

        The cache recognizes only this process's writes. Those of a shared-queue worker would otherwise end the backoff.
        """
        if old is None:
            return False
        after, before = stored(new), stored(old)
        if not after or before is None or after == before:
            return False
        types = {one["type"] for one in after if self._reports_failure(one, _find(before, one["type"]))}
        return bool(types) and _without(new, types) == _without(old, types)

    def is_reported(self, raw: Raw) -> bool:
        """Return whether an object's conditions report a failure of this controller."""
        return self.type is not None and self in self.group.errors(_find(stored(raw) or [], self.type), identity(raw))

    def _reports_failure(self, new: Raw, old: Raw | None) -> bool:
        if new["type"] == self.type:
            return _is_error(new) or (_is_false(new) and _is_false(old))
        return _is_error(new) and _is_false(old)  # a controller may act on the start of another's failure

    def note_pruned(self, subject: Subject) -> None:
        """Warn once that the API server drops the condition, and stop writing it."""
        if not self._is_pruned:
            self._is_pruned = True
            logger.warning(
                "%s can't set its error_condition %s, because the API server drops status.conditions from %s. Add "
                "that field to the CRD's schema and restart the operator, or remove the option.",
                self.name,
                self.type,
                self._resource.current.kind_name,
                extra=subject.log_fields(),
            )

    def note_rejected(self, subject: Subject, error: ApiError) -> None:
        """Warn once if the API server rejects the condition because the status lacks other fields."""
        causes = error.details.get("causes") or ()
        fields = [str(one.get("field")) for one in causes if one.get("reason") == "FieldValueRequired"]
        if (missing := [one for one in fields if ".conditions" not in one]) and not self._is_rejected:
            self._is_rejected = True
            logger.warning(
                "%s can't set its error_condition %s, because the CRD of %s requires %s. Make that optional in the "
                "CRD, as `opkit generate` does for a typed resource, and apply the CRD.",
                self.name,
                self.type,
                self._resource.current.kind_name,
                " and ".join(missing),
                extra=subject.log_fields(),
            )

    def forget(self, uid: str) -> None:
        """Forget the condition that a failing handler set on an object."""
        self.kept.pop(uid, None)


class ErrorEdit:
    """
    Apply a handler's condition changes, and then its error condition, to an object's stored conditions.

    Each call reads the report again, because a rejected patch turns a success into a failure.
    """

    def __init__(
        self, source: ErrorCondition, request: Request, report: Report, subject: Subject, *, saw_failure: bool
    ) -> None:
        self.subject = subject
        self._source, self._request, self._report = source, request, report
        self._uid = identity(subject.body)
        self._follows_failure = saw_failure or request.attempt > 1
        # A shared-queue worker keeps no state, and knows of the previous failure only from the attempt number.
        self._failed_elsewhere = request.attempt > 1 and not saw_failure and not report.finalizing
        self._changes: Conditions | None = None
        self._listed: list[Raw] | None = None
        self._has_removed = False
        self.has_error = False
        """Whether the conditions that the last call returned report this controller's failure."""

    @property
    def needs_read(self) -> bool:
        """Return whether the cache may lack the previous failure's error, which a success must not leave behind."""
        if self._source.type is None or not self._follows_failure or self._report.outcome is not Outcome.SUCCESS:
            return False
        return not _is_false(_find(stored(self._source.body_of(self._uid) or {}) or [], self._source.type))

    def take(self, patch: Raw, changes: Conditions | None) -> tuple[Raw, Raw]:
        """Take over a handler's condition changes. Return the rest of its patch: the other parts, and the status."""
        self._changes, rest = changes, dict(patch)
        status = rest.get("status")
        if not isinstance(status, dict):
            return rest, {}
        if "conditions" in status:
            self._listed = stored({"status": {"conditions": as_json(status["conditions"])}})
            if self._listed is None:
                return rest, {}  # not a list of conditions, which is for the server to judge
        del rest["status"]
        return rest, {key: value for key, value in status.items() if key != "conditions"}

    def drop_changes(self) -> bool:
        """Discard the handler's condition changes, and return whether there were any."""
        had_changes = self._changes is not None or self._listed is not None
        self._changes = self._listed = None
        return had_changes

    def __call__(self, before: list[Raw]) -> list[Raw]:
        after = before if self._listed is None else self._listed
        if self._changes is not None:
            after = applied(self._changes, after)
        for type_ in self._source.group.by_type:
            held = _find(before, type_)
            errors = self._source.group.errors(held, self._uid)
            # A controller that no longer reconciles the object could never clear its error.
            others = {
                one.name: text
                for one, text in errors.items()
                if one is not self._source and one.selector.reconciles(self.subject.body)
            }
            if type_ == self._source.type:
                after = self._with_own(after, type_, held, others, is_claimed=bool(errors))
            elif others:
                after = _put(after, type_, held)
        return after

    def _with_own(
        self, after: list[Raw], type_: str, held: Raw | None, others: dict[str, str], *, is_claimed: bool
    ) -> list[Raw]:
        """Return the conditions with this controller's error set or cleared. `held` is the stored condition."""
        report, self._has_removed = self._report, False
        unchanged = _put(after, type_, held)
        is_stale = is_claimed or _is_error(held) or (self._failed_elsewhere and _is_false(held))
        if report.outcome is Outcome.FAILURE and is_free_retry(self._request, report):
            return unchanged
        if report.outcome is Outcome.FAILURE or report.validation_error:
            self.has_error = True
            if not others and self._keeps_handlers(_find(after, type_), type_):
                return after
            if not others and is_stale and self._repeats_failure(held):
                return after if _content(_find(after, type_)) == _content(held) else unchanged
            return self._with_error(unchanged, type_, held, others)
        # The controllers share their finalizers, so one success ends the failure for all.
        if others and not report.finalizing:
            assert held is not None
            if not _is_error(held) or len(others) > str(held.get("message")).count("\n"):
                return unchanged
            return self._set(unchanged, type_, held["reason"], _lines(others))
        if not self._is_set(type_) and (is_stale or _is_error(_find(after, type_))):
            after = _put(after, type_, None if is_stale else held)
        self._has_removed = is_stale and _find(after, type_) is None
        return after

    def _is_set(self, type_: str) -> bool:
        """Return whether the handler set or removed a condition. A copy of the one that it received does not count."""
        if self._listed is None:
            return self._changes is not None and is_changed(self._changes, type_)
        return _content(_find(self._listed, type_)) != _content(_find(stored(self.subject.body) or [], type_))

    def _is_deliberate(self) -> bool:
        """Return whether the outcome is the one that the handler chose."""
        report = self._report
        if report.outcome is Outcome.SUCCESS or (report.result is not None and not report.result.ok):
            return True
        return is_temporary(report.error) or is_permanent(report.error)

    def _keeps_handlers(self, wanted: Raw | None, type_: str) -> bool:
        """Return whether the handler described the failure itself, and remember its condition if so."""
        if wanted is None or not self._is_set(type_) or not self._is_deliberate():
            return False
        if _is_false(wanted):
            self._source.kept[self._uid] = _content(wanted), hash(failure_key(self._report))
            return True
        return self._report.outcome is Outcome.SUCCESS  # an `on_invalid` handler may set any status

    def _repeats_failure(self, held: Raw | None) -> bool:
        """Return whether the handler failed as before, and may have left its own condition alone for that reason."""
        if not self._report.saw_conditions or not self._is_deliberate():
            return False
        if (kept := self._source.kept.get(self._uid)) is not None:
            return kept == (_content(held), hash(failure_key(self._report)))
        return not _is_error(held)

    def _with_error(self, conditions: list[Raw], type_: str, held: Raw | None, others: dict[str, str]) -> list[Raw]:
        report = self._report
        reason = REASON_INVALID if report.is_invalid or report.validation_error else REASON
        message = shortened(report.validation_error or report.why, _LONGEST_ERROR)
        if len(self._source.group.by_type[type_]) > 1:
            message = _lines({**others, self._source.name: message})
        if held is not None and _is_error(held):
            reason = held["reason"] if others else reason  # or the controllers would take turns
            is_similar = normalize_message(str(held.get("message"))) == normalize_message(message)
            # Without a status subresource, every write looks like a spec change to other clients.
            if is_similar and self._request.attempt > 1 and not self._has_subresource():
                return conditions
        return self._set(conditions, type_, reason, message)

    def _set(self, conditions: list[Raw], type_: str, reason: str, message: str) -> list[Raw]:
        change = Conditions(self.subject.body, self._source.now, has_generation=self._has_subresource())
        change.set(type_, False, reason, message)
        return applied(change, conditions)

    def _has_subresource(self) -> bool:
        return "status" in self.subject.resource.subresources

    def follow_up(self, again: Request | None, now: float) -> Request | None:
        """Return the object's next request, given the one that the retry policy chose. Call this after the write."""
        source, report = self._source, self._report
        if (raw := source.body_of(self._uid)) is None:
            return again
        if again is not None and source.is_echo(raw, self.subject.body):
            # Without a status subresource, the write made a new generation, which must not end the backoff.
            again.generation = metadata(raw).get("generation")
        if report.outcome is not Outcome.SUCCESS or report.validation_error:
            return again
        source.forget(self._uid)
        if not self._has_removed or report.finalizing:
            return again
        # The error may have replaced another controller's condition, or kept this handler from setting its own.
        for other in source.group.members:
            if other is not source:
                other.scheduler.schedule(self._uid, 0.0, Trigger.MODIFIED)
        return rerun(self._request, raw, now) if report.saw_conditions else again


def _find(conditions: list[Raw], type_: str) -> Raw | None:
    return next((one for one in conditions if one["type"] == type_), None)


def _put(conditions: list[Raw], type_: str, wanted: Raw | None) -> list[Raw]:
    """Return the conditions with the one of this type replaced in place, appended, or removed if `wanted` is `None`."""
    result = [one for one in conditions if one["type"] != type_]
    if wanted is not None:
        result.insert(next((at for at, one in enumerate(conditions) if one["type"] == type_), len(result)), wanted)
    return result


def _is_false(condition: Raw | None) -> bool:
    return condition is not None and condition.get("status") == "False"


def _is_error(condition: Raw | None) -> bool:
    """Return whether a condition is an error that opkit wrote."""
    return condition is not None and _is_false(condition) and condition.get("reason") in (REASON, REASON_INVALID)


def _content(condition: Raw | None) -> int:
    """Return a hash of what a condition says, without its time and generation."""
    return hash(tuple(str((condition or {}).get(key) or "") for key in ("status", "reason", "message")))


def _lines(errors: dict[str, str]) -> str:
    """Return the message of a condition that several controllers share."""
    return "\n".join(f"{name}: {' '.join(text.split())}" for name, text in sorted(errors.items()))[:_LONGEST_MESSAGE]


def _without(raw: Raw, types: set[str]) -> Raw:
    """Return a body without these conditions, and without the metadata that writing them changes."""
    status = raw["status"] if isinstance(raw.get("status"), dict) else {}
    return {
        **raw,
        "metadata": {key: value for key, value in metadata(raw).items() if key not in _CHANGED_BY_EVERY_WRITE},
        "status": {**status, "conditions": [one for one in stored(raw) or [] if one["type"] not in types]},
    }
