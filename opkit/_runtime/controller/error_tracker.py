"""
Track which controller of a kind has reported which error condition (rule 17.10).

If several controllers name the same condition, its message has one `controller: error` line for each that is failing.
"""

from __future__ import annotations

import dataclasses
import datetime
import logging
from collections.abc import Callable

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.conditions import stored
from opkit._core.api.resource import TrackedResource
from opkit._core.reconcile.report import Subject
from opkit._runtime.controller.error_condition import (
    content_hash,
    find_condition,
    is_error,
    is_false,
)
from opkit._runtime.resource.selection import ControllerSelector
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit.errors import ApiError

logger = logging.getLogger("opkit.objects")

_CHANGED_BY_EVERY_WRITE = ("resourceVersion", "generation", "managedFields")


@dataclasses.dataclass(eq=False, slots=True)
class ErrorTrackers:
    """List the controllers of one kind, so that none of them overwrites another's error."""

    members: list[ErrorTracker] = dataclasses.field(default_factory=list)
    by_type: dict[str, list[ErrorTracker]] = dataclasses.field(default_factory=dict)
    """The members that have an error condition, by its type."""

    def errors(self, held: Raw | None, uid: str) -> dict[ErrorTracker, str]:
        """Return the errors that a stored condition reports, by the controller that failed."""
        if held is None or not is_false(held):
            return {}
        members = self.by_type[held["type"]]
        message = str(held.get("message") or "")
        if setters := [member for member in members if member.kept.get(uid, (None,))[0] == content_hash(held)]:
            return {setters[0]: message}
        if not is_error(held):
            return {}
        if len(members) == 1:
            return {members[0]: message}
        lines = dict(line.partition(": ")[::2] for line in message.split("\n"))
        return {member: lines[member.name] for member in members if member.name in lines}


class ErrorTracker:
    """Track one controller's error condition. Without one (`type` is `None`), only preserve those of the others."""

    def __init__(
        self,
        name: str,
        type: str | None,
        group: ErrorTrackers,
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
        self.resource = resource
        self.kept: dict[str, tuple[int, int]] = {}
        """By UID: hashes of the False condition that a failing handler set itself, and of that failure."""
        self.is_pruned = False
        self._is_rejected = False
        group.members.append(self)
        if type is not None:
            group.by_type.setdefault(type, []).append(self)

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
        if not self.is_pruned:
            self.is_pruned = True
            logger.warning(
                "%s can't set its error_condition %s, because the API server drops status.conditions from %s. Add "
                "that field to the CRD's schema and restart the operator, or remove the option.",
                self.name,
                self.type,
                self.resource.current.kind_name,
                extra=subject.log_fields(),
            )

    def note_rejected(self, subject: Subject, error: ApiError) -> None:
        """Warn once if the API server rejects the condition because the status lacks other fields."""
        causes = error.details.get("causes") or ()
        fields = [str(cause.get("field")) for cause in causes if cause.get("reason") == "FieldValueRequired"]
        if (missing := [field for field in fields if ".conditions" not in field]) and not self._is_rejected:
            self._is_rejected = True
            logger.warning(
                "%s can't set its error_condition %s, because the CRD of %s requires %s. Make that optional in the "
                "CRD, as `opkit generate` does for a typed resource, and apply the CRD.",
                self.name,
                self.type,
                self.resource.current.kind_name,
                " and ".join(missing),
                extra=subject.log_fields(),
            )

    def forget(self, uid: str) -> None:
        """Forget the condition that a failing handler set on an object."""
        self.kept.pop(uid, None)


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
