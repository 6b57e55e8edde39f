"""
Track which controller of a kind has reported which error condition, and which reports health.

If several controllers name the same condition, its message has one `controller: error` line for each that is failing.
"""

import dataclasses
import datetime
from collections.abc import Callable

from opkit._core.api.body import Raw, identity, is_deleting, metadata
from opkit._core.api.conditions import stored
from opkit._core.api.health import HEALTH_CONDITIONS, OBSERVED_GENERATION, READY, is_observed
from opkit._core.api.patches import merged
from opkit._core.api.resource import TrackedResource
from opkit._core.reconcile.report import Subject
from opkit._logging import get_logger
from opkit._registry.plan.parts import ControllerPlan
from opkit._runtime.conditions.error_condition import (
    content_hash,
    find_condition,
    is_error,
    is_false,
)
from opkit._runtime.resource.selection import ControllerSelector
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit.errors import ApiError

logger = get_logger("opkit.objects")

_CHANGED_BY_EVERY_WRITE = ("resourceVersion", "generation", "managedFields")
_LONGEST_MESSAGE = 32768


@dataclasses.dataclass(eq=False, slots=True)
class ErrorTrackers:
    """List the controllers of one kind, so that none of them overwrites another's error."""

    members: list[ErrorTracker] = dataclasses.field(default_factory=list)
    by_type: dict[str, list[ErrorTracker]] = dataclasses.field(default_factory=dict)
    """The members that have an error condition, by its type."""
    with_health: list[ErrorTracker] = dataclasses.field(default_factory=list)
    """The members that have `health=True`."""

    def remove(self, member: ErrorTracker) -> None:
        for members in (self.members, self.with_health, *self.by_type.values()):
            members[:] = [one for one in members if one is not member]
        self.by_type = {type_: members for type_, members in self.by_type.items() if members}

    def has_health(self, subject: Subject) -> bool:
        """Return whether opkit maintains an object's health fields. kstatus ignores those of a terminating object."""
        is_selected = any(member.selector.selects(subject.body) for member in self.with_health)
        return is_selected and "status" in subject.resource.subresources and not is_deleting(subject.body)

    def health_reporter(self, raw: Raw) -> ErrorTracker | None:
        """Return the controller that reports an object's health, or `None` if the object is paused."""
        return next((member for member in self.with_health if member.selector.may_reconcile(raw)), None)

    def errors(self, held: Raw | None, uid: str) -> dict[ErrorTracker, str]:
        """Return the errors that a stored condition reports, by the controller that failed."""
        if held is None or not is_false(held):
            return {}
        members = self.by_type[held["type"]]
        message = str(held.get("message") or "")
        if setters := [member for member in members if (member.own_condition(uid) or (None,))[0] == content_hash(held)]:
            return {setters[0]: message}
        return self.errors_in(held["type"], message) if is_error(held) else {}

    def message_of(self, type_: str, errors: dict[str, str]) -> str:
        """Return the message for the errors, by controller name, of the members with this error condition."""
        if len(self.by_type[type_]) == 1:
            return next(iter(errors.values()))
        lines = (f"{name}: {' '.join(text.split())}" for name, text in sorted(errors.items()))
        return "\n".join(lines)[:_LONGEST_MESSAGE]

    def errors_in(self, type_: str, message: str) -> dict[ErrorTracker, str]:
        """Return the errors in a message that `message_of` has built."""
        members = self.by_type[type_]
        if len(members) == 1:
            return {members[0]: message}
        lines = dict(line.partition(": ")[::2] for line in message.split("\n"))
        return {member: lines[member.name] for member in members if member.name in lines}


class ErrorTracker:
    """Track one controller's error condition. Without one (`type` is `None`), only preserve those of the others."""

    def __init__(
        self,
        plan: ControllerPlan,
        group: ErrorTrackers,
        selector: ControllerSelector,
        scheduler: Scheduler,
        resource: TrackedResource,
        now: Callable[[], datetime.datetime],
    ) -> None:
        """Create the tracker of a controller, and add it to `group`."""
        self.name = plan.name
        self.type = plan.error_condition
        self.group = group
        self.selector = selector
        self.scheduler = scheduler
        self.objects = scheduler.objects
        self.body_of = selector.store.get
        self.now = now
        self.resource = resource
        self.is_pruned = False
        self._warnings: set[str] = set()
        group.members.append(self)
        if plan.health:
            group.with_health.append(self)
        if self.type is not None:
            group.by_type.setdefault(self.type, []).append(self)

    def own_condition(self, uid: str) -> tuple[int, int] | None:
        """Return the hashes of the False condition that an object's failing handler has set, and of that failure."""
        return state.own_condition if (state := self.objects.get(uid)) is not None else None

    def is_echo(self, new: Raw, old: Raw | None) -> bool:
        """
        Return whether an update only reports a failure, and so must not trigger this controller.

        The cache recognizes only this process's writes. Those of a shared-queue worker would otherwise end the backoff.
        """
        if old is None:
            return False
        after = stored(new)
        before = stored(old)
        if not after or before is None or after == before:
            return False
        types = {
            condition["type"]
            for condition in after
            if self._reports_failure(condition, find_condition(before, condition["type"]))
        }
        if READY in types and self.group.with_health and is_observed(new):
            types.update(HEALTH_CONDITIONS)  # these are written with the error, as is the observed generation
            old = merged(old, {"status": {OBSERVED_GENERATION: metadata(new).get("generation")}})
        return bool(types) and _without(new, types) == _without(old, types)

    def is_reported(self, raw: Raw) -> bool:
        """Return whether an object's conditions report a failure of this controller."""
        return self.type is not None and self in self.group.errors(
            find_condition(stored(raw) or [], self.type), identity(raw)
        )

    def _reports_failure(self, new: Raw, old: Raw | None) -> bool:
        if new["type"] == self.type:
            return is_error(new) or (is_false(new) and is_false(old))
        return is_error(new) and is_false(old)  # a controller may act on the start of another's failure

    def note_pruned(self, subject: Subject) -> None:
        """Warn once that the API server drops the condition, and stop writing it."""
        self.is_pruned = True
        self._warn_once(
            subject,
            "%s can't set its error_condition %s, because the API server drops status.conditions from %s. Add "
            "that field to the CRD's schema and restart the operator, or remove the option.",
            self.name,
            self.type,
            self.resource.current.kind_name,
        )

    def note_pruned_generation(self, subject: Subject) -> None:
        """Warn once that the API server drops the observed generation of `health=True`."""
        self._warn_once(
            subject,
            "%s has health=True, but the CRD of %s lacks status.observedGeneration. Apply a CRD that `opkit check` "
            "accepts.",
            self.name,
            subject.resource.kind_name,
        )

    def note_rejected(self, subject: Subject, error: ApiError) -> None:
        """Warn once if the API server rejects the condition because the status lacks other fields."""
        causes = error.details.get("causes") or ()
        fields = [str(cause.get("field")) for cause in causes if cause.get("reason") == "FieldValueRequired"]
        if missing := [field for field in fields if ".conditions" not in field]:
            self._warn_once(
                subject,
                "%s can't set its error_condition %s, because the CRD of %s requires %s. Make that optional in the "
                "CRD, as `opkit generate` does for a typed resource, and apply the CRD.",
                self.name,
                self.type,
                self.resource.current.kind_name,
                " and ".join(missing),
            )

    def check_crd_for_health(self, subject: Subject) -> None:
        """Warn once if an object shows that the installed CRD lacks something that `health=True` needs."""
        if self not in self.group.with_health:
            return
        if "status" not in subject.resource.subresources:
            problem = "has no status subresource, so only errors are reported"
        elif not subject.body.get("status"):
            problem = "has no default for the status, so a new object looks healthy until it is reconciled"
        else:
            return
        self._warn_once(
            subject,
            f"%s has health=True, but the CRD of %s {problem}. Apply a CRD that `opkit check` accepts.",
            self.name,
            subject.resource.kind_name,
        )

    def note_ignored_health(self, subject: Subject) -> None:
        """Warn once that this controller's handler has set a condition that belongs to another controller."""
        self._warn_once(
            subject,
            "%s can't set Ready, Reconciling or Stalled, because another controller reports the object's health. Use "
            'another condition, or raise opkit.TemporaryError with error_condition="Ready".',
            self.name,
        )

    def _warn_once(self, subject: Subject, message: str, *details: object) -> None:
        if message not in self._warnings:
            self._warnings.add(message)
            logger.warning(message, *details, extra=subject.log_fields())

    def note_recovery(self, uid: str) -> None:
        """Record that an object has no error any more."""
        if (state := self.objects.get(uid)) is not None:
            state.own_condition = None
            state.outdated_runs = 0


def _without(raw: Raw, types: set[str]) -> Raw:
    """Return a body without these conditions, and without the metadata that writing them changes."""
    status = raw["status"] if isinstance(raw.get("status"), dict) else {}
    return {
        **raw,
        "metadata": {key: value for key, value in metadata(raw).items() if key not in _CHANGED_BY_EVERY_WRITE},
        "status": {
            **status,
            "conditions": [condition for condition in stored(raw) or [] if condition["type"] not in types],
        },
    }
