"""Log what happens to an external resource, and post it as Events."""

from __future__ import annotations

import logging
from typing import Any

from opkit._core.api.body import identity
from opkit._core.api.external_records import ExternalRecord, Phase, token_of
from opkit._runtime.external.caller import Caller
from opkit._runtime.external.decisions import DeletionEvidence
from opkit._runtime.external.messages import Messages, shown

logger = logging.getLogger("opkit.objects")

_KEPT = "ExternalResourceKept"


class Reports:
    """Report on one status field of the handled object, in the event loop's thread."""

    def __init__(self, caller: Caller, field: str) -> None:
        self.messages = Messages(caller.subject, field)
        self._caller = caller
        self._field = field

    def record_changed(self, earlier: ExternalRecord | None, record: ExternalRecord, value: Any) -> None:
        """Report that the object has gained or lost the right to delete a resource."""
        body = self._caller.subject.body
        before = earlier.phase if earlier is not None and earlier.is_for(body) else None
        if before is Phase.CREATED and record.phase is not Phase.CREATED:
            token = token_of(identity(body), self._field, record.serial)
            self._post("ExternalIDChanged", self.messages.replaced(value, token))
        if before is not Phase.IMPORTED and record.phase is Phase.IMPORTED:
            self._post("ExternalResourceImported", self.messages.imported(value), "Normal")
        if before is not Phase.SHARED and record.phase is Phase.SHARED:
            self._post("ExternalResourceShared", self.messages.shared(value))

    def copied(self, record: ExternalRecord) -> None:
        """Warn that a copy gets a resource of its own."""
        self._post("ExternalResourceNotCopied", self.messages.copied(record))

    def kept(self, value: Any, evidence: DeletionEvidence) -> None:
        """Warn that a resource is not deleted with the object."""
        self._post(_KEPT, self.messages.kept(value, evidence.owners))

    def never_restored(self, record: ExternalRecord) -> None:
        """Warn that a restored object is deleted without its resource."""
        self._post(_KEPT, self.messages.never_restored(record))

    def taken(self) -> None:
        """Warn that `lookup` ignores a result of `find`."""
        self._post(_KEPT, self.messages.taken())

    def not_stored(self, value: Any, reason: str) -> None:
        """Log an ID that would otherwise be lost."""
        message = "The external resource %s is not stored in status.%s: %s"
        logger.error(message, shown(value), self._field, reason, extra=self._caller.subject.log_fields())

    def _post(self, reason: str, message: str, type: str = "Warning") -> None:
        caller = self._caller
        level = logging.WARNING if type == "Warning" else logging.INFO
        logger.log(level, "%s", message, extra=caller.subject.log_fields())
        if not caller.writer.has_expired:
            caller.state.events.post(caller.subject.body, reason, message, type, action="Reconcile", is_ours=True)
