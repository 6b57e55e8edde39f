"""Log what happens to an external resource, and post it as Events."""

import logging
from typing import Any

from opkit._core.api.body import Raw, identity
from opkit._core.api.external_records import (
    ExternalRecord,
    Phase,
    stored_record,
    token_of,
)
from opkit._logging import get_logger
from opkit._runtime.children.call import ObjectCall
from opkit._runtime.external.decisions import DeletionEvidence
from opkit._runtime.external.messages import Messages, shown
from opkit._runtime.external.phases import Absence
from opkit._runtime.external.state import ExternalState

logger = get_logger("opkit.objects")

_IMPORTED = "ExternalResourceImported"
_KEPT = "ExternalResourceKept"


class Reports:
    """Report on one status field of the handled object, in the event loop's thread."""

    def __init__(self, call: ObjectCall, state: ExternalState, field: str) -> None:
        self.messages = Messages(call.subject, field)
        self._call = call
        self._state = state
        self._field = field

    def record_changed(self, before: Raw, record: ExternalRecord, value: Any) -> None:
        """Report that the object has gained or lost the right to delete a resource. `before` is its earlier body."""
        earlier = stored_record(before, self._field)
        phase_before = earlier.phase if earlier is not None and earlier.is_for(before) else None
        if phase_before is record.phase:
            return
        if phase_before is Phase.CREATED:
            token = token_of(identity(before), self._field, record.serial)
            self._post("ExternalIDChanged", self.messages.replaced(value, token))
        if record.phase is Phase.SHARED:
            self._post("ExternalResourceShared", self.messages.shared(value))
        elif record.phase is Phase.UNCONFIRMED:
            self._post("ExternalResourceUnconfirmed", self.messages.unconfirmed(value))
        elif record.phase is Phase.IMPORTED:
            self._post(_IMPORTED, self.messages.imported(value), "Normal")

    def creating(self, absence: Absence, earlier: ExternalRecord | None) -> None:
        """Warn about a new resource for an object that a user may expect to have one already."""
        if absence is Absence.CLEARED:
            self._post("ExternalIDCleared", self.messages.cleared())
        elif absence is Absence.COPY and earlier is not None:
            self._post("ExternalResourceNotCopied", self.messages.copied(earlier))

    def deleting(self, evidence: DeletionEvidence) -> None:
        """Warn if a finalizer or delete handler gets an ID despite a failed list."""
        if evidence.gaps:
            self._post("ExternalCheckIncomplete", self.messages.skipped(evidence.gaps))

    def invalid_mark(self) -> None:
        self._post("ExternalMarkIgnored", self.messages.invalid_mark())

    def kept(self, value: Any, evidence: DeletionEvidence) -> None:
        self._post(_KEPT, self.messages.kept(value, evidence))

    def never_restored(self, record: ExternalRecord) -> None:
        self._post(_KEPT, self.messages.never_restored(record))

    def taken(self) -> None:
        self._post(_KEPT, self.messages.taken())

    def not_stored(self, value: Any, reason: str) -> None:
        """Log an ID that would otherwise be lost."""
        message = "The external resource %s is not stored in status.%s: %s"
        logger.error(message, shown(value), self._field, reason, extra=self._call.subject.log_fields())

    def _post(self, reason: str, message: str, type: str = "Warning") -> None:
        call = self._call
        level = logging.WARNING if type == "Warning" else logging.INFO
        logger.log(level, "%s", message, extra=call.subject.log_fields())
        if not call.writer.has_expired:
            self._state.events.post(call.raw, reason, message, type, action="Reconcile", is_ours=True)
