"""Read what `decisions.py` needs to know about one status field. Nothing here writes."""

from __future__ import annotations

from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.external_records import ExternalRecord, Phase, stored_id, stored_record
from opkit._kubemodel.field_sets import path_of
from opkit._runtime.external import decisions
from opkit._runtime.external.caller import Caller
from opkit._runtime.external.decisions import Absence, DeletionEvidence
from opkit._runtime.external.peers import Peer
from opkit._runtime.writer.field_managers import field_manager, managers_of
from opkit._runtime.writer.writer import ObjectGone


class EvidenceReader:
    """Read the evidence about an external resource from its object, the CRD and the other objects of the kind."""

    def __init__(self, caller: Caller, field: str) -> None:
        self.peers = caller.state.peers(caller.subject.resource)
        self._caller = caller
        self._field = field

    async def crd_uid(self) -> str | None:
        """Return the UID of the kind's CRD, or `None` if there is none, or RBAC does not allow reading it."""
        return await self.peers.crd_uid(self._caller.writer)

    async def current_record(self, raw: Raw) -> ExternalRecord:
        """Return the record that describes an object with an ID, whether or not it is stored yet."""
        record = stored_record(raw, self._field)
        value = stored_id(raw, self._field)
        if record is not None and decisions.is_up_to_date(raw, record, value):
            return record
        return decisions.updated(raw, record, value, await self.crd_uid(), self._caller.state.clock.wall())

    async def absence(self, raw: Raw) -> Absence:
        """Return why an object has no ID."""
        record = stored_record(raw, self._field)
        if record is None or record.path is not None or record.is_for(raw):
            return decisions.absence(raw, record)
        others = await self.peers.others(raw, self._field, self._caller.namespaces, self._caller.writer)
        return decisions.absence(raw, record, others)

    async def holders(self, raw: Raw, value: Any) -> list[Peer]:
        """Return the other objects that have an ID. A match is confirmed with a new list."""
        caller = self._caller
        for may_reuse in (True, False):
            others = await self.peers.others(raw, self._field, caller.namespaces, caller.writer, may_reuse=may_reuse)
            if not (matches := [peer for peer in others.values() if peer.value == value]):
                break
        return matches

    async def for_deletion(self, raw: Raw) -> DeletionEvidence:
        """Return what decides whether an object with an ID may delete its resource."""
        phase = (await self.current_record(raw)).phase
        if phase is Phase.SHARED:
            return DeletionEvidence(phase)
        owners = decisions.co_owners(await self.holders(raw, stored_id(raw, self._field)))
        needs_proof = bool(owners) and decisions.takes_precedence(phase, owners)
        return DeletionEvidence(phase, owners, needs_proof and await self._is_stored_by_operator(raw))

    async def _is_stored_by_operator(self, raw: Raw) -> bool:
        """Return whether `managedFields` show that this operator wrote an ID, and no client that copied a status."""
        try:
            live = await self._caller.writer.get_live(self._caller.subject.resource, raw)
        except ObjectGone:
            return False
        prefix = field_manager(self._caller.state.settings.name, "")
        return any(manager.startswith(prefix) for manager in managers_of(live, path_of("status", self._field)))
