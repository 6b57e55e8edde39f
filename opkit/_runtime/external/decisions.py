"""
Decide whose an external resource is, without I/O (rules 24.2 and 24.9 to 24.12).

Only the status gives an object an ID. The annotation can make the object wait, or keep it from deleting the resource.
"""

from __future__ import annotations

import dataclasses
import datetime
import enum
from collections.abc import Collection, Sequence
from typing import Any

from opkit._core.api.body import Raw, identity, reference
from opkit._core.api.external_records import ExternalRecord, Phase, digest_of
from opkit._runtime.external.peers import Peer

_CREATORS = (Phase.CREATING, Phase.CREATED)


class Absence(enum.Enum):
    """Say why an object's status has no ID."""

    NEW = enum.auto()
    COPY = enum.auto()
    """The annotation comes from an object with another name."""
    FORGOTTEN = enum.auto()
    UNKNOWN_OUTCOME = enum.auto()
    NOT_RESTORED = enum.auto()
    """An earlier object with this name had a resource, whose token this one must not use."""


class CreateAction(enum.Enum):
    """Say what `create_once` does next for an object without an ID."""

    CREATE = enum.auto()
    ADOPT = enum.auto()
    """Store what `find` sees. If it sees nothing, decide again without `adopt`."""
    RECOVER = enum.auto()
    """Store what `find` sees. Create only after it has seen nothing for the grace period."""
    WAIT_FOR_USER = enum.auto()
    WAIT_FOR_STATUS = enum.auto()


class DeleteAction(enum.Enum):
    """Say whether a finalizer or delete handler gets an ID."""

    DELETE = enum.auto()
    DELETE_IF_FOUND = enum.auto()
    """Others have the ID too. A record can be forged, so `find` must confirm it, if there is such a function."""
    KEEP = enum.auto()


@dataclasses.dataclass(frozen=True, slots=True)
class DeletionEvidence:
    """Describe an object with an ID, and the other objects that have it."""

    phase: Phase
    owners: Sequence[Peer] = ()
    is_stored_by_operator: bool = False


def decide_creation(absence: Absence, *, adopt: bool, has_find: bool) -> CreateAction:
    """Return the next step for an object without an ID."""
    if absence is Absence.UNKNOWN_OUTCOME:
        return CreateAction.RECOVER if has_find else CreateAction.WAIT_FOR_USER
    # A service may still list the resource that the handler has just declared gone.
    if adopt and absence is not Absence.FORGOTTEN:
        return CreateAction.ADOPT
    return CreateAction.WAIT_FOR_STATUS if absence is Absence.NOT_RESTORED else CreateAction.CREATE


def decide_deletion(evidence: DeletionEvidence) -> DeleteAction:
    """Return whether an object may delete its resource."""
    if evidence.phase is Phase.SHARED:
        return DeleteAction.KEEP
    if not evidence.owners:
        return DeleteAction.DELETE
    if takes_precedence(evidence.phase, evidence.owners) and evidence.is_stored_by_operator:
        return DeleteAction.DELETE_IF_FOUND
    return DeleteAction.KEEP


def absence(raw: Raw, record: ExternalRecord | None, other_uids: Collection[str] = ()) -> Absence:
    """Return why an object has no ID. `other_uids` is needed only for an annotation without the object's name."""
    if record is None or record.phase is Phase.REJECTED:
        return Absence.NEW
    if record.phase is Phase.FORGOTTEN:
        return Absence.FORGOTTEN if record.is_for(raw) else Absence.NEW
    if not record.is_for(raw):
        is_copy = record.uid in other_uids if record.path is None else record.path != reference(raw)
        return Absence.COPY if is_copy else Absence.NOT_RESTORED
    if record.phase in _CREATORS:
        return Absence.UNKNOWN_OUTCOME
    return Absence.NEW if record.phase is Phase.IMPORTED else Absence.NOT_RESTORED


def serial_of(raw: Raw, record: ExternalRecord | None) -> int:
    """Return the serial number of an object's current token."""
    if record is None or not record.is_for(raw):
        return 0
    return record.serial + (record.phase is Phase.FORGOTTEN)


def shared_digest(raw: Raw, record: ExternalRecord | None) -> str | None:
    """Return the hash of the ID that a new attempt must remember as another object's, in case it is restored later."""
    if record is None:
        return None
    return record.shared if record.is_for(raw) or record.phase is Phase.SHARED else record.digest


def is_up_to_date(raw: Raw, record: ExternalRecord | None, value: Any) -> bool:
    """Return whether the annotation already describes an object and the ID in its status."""
    if record is None or not record.is_for(raw) or record.phase in (Phase.CREATING, Phase.REJECTED, Phase.FORGOTTEN):
        return False
    return digest_of(value) == (record.shared if record.phase is Phase.SHARED else record.digest)


def updated(
    raw: Raw, record: ExternalRecord | None, value: Any, crd: str | None, now: datetime.datetime
) -> ExternalRecord:
    """Return the annotation for an object that has an ID."""
    phase = _phase(raw, record, value, crd)
    own = record if record is not None and record.is_for(raw) else ExternalRecord(identity(raw), now)
    if own.phase is Phase.CREATING and own.path is not None:
        # The grace period begins when `create` has returned. The annotation has whole seconds, so round up.
        own = dataclasses.replace(own, time=now + datetime.timedelta(microseconds=999_999))
    own = dataclasses.replace(own, phase=phase, path=reference(raw), crd=crd, time=own.time.replace(microsecond=0))
    if phase is Phase.SHARED:
        return dataclasses.replace(own, shared=digest_of(value))
    return dataclasses.replace(own, digest=digest_of(value))


def _phase(raw: Raw, record: ExternalRecord | None, value: Any, crd: str | None) -> Phase:
    if record is None:
        return Phase.IMPORTED
    if digest_of(value) == record.shared:
        return Phase.SHARED
    if record.is_for(raw) and record.phase is Phase.CREATING:
        return Phase.CREATED
    if _is_another_id(record, value):
        return Phase.IMPORTED
    if record.is_for(raw):
        return Phase.IMPORTED if record.phase in (Phase.REJECTED, Phase.FORGOTTEN) else record.phase
    # A name is unique within a cluster, so this proves that the original is gone.
    is_successor = record.path == reference(raw) and crd is not None and record.crd == crd
    return Phase.RESTORED if is_successor and record.phase is not Phase.SHARED else Phase.SHARED


def _is_another_id(record: ExternalRecord, value: Any) -> bool:
    """Return whether a value certainly names another resource. A dict or a list may only have been updated."""
    recorded = record.shared if record.phase is Phase.SHARED else record.digest
    return recorded not in (None, digest_of(value)) and not isinstance(value, dict | list)


def co_owners(holders: Collection[Peer]) -> list[Peer]:
    """Return the objects that have the same ID, unless they are known to have copied it."""
    return [peer for peer in holders if not _is_copy(peer)]


def _is_copy(peer: Peer) -> bool:
    if peer.record is None:
        return False
    if digest_of(peer.value) == peer.record.shared:
        return True
    return peer.record.path not in (None, peer.path) and not _is_another_id(peer.record, peer.value)


def takes_precedence(phase: Phase, owners: Collection[Peer]) -> bool:
    """
    Return whether an object may delete its resource although other objects have the same ID.

    Objects that have each created a resource don't share one: an ID may be unique only within an account.
    """
    return phase is Phase.CREATED and all(owner.is_deleting or _is_creator(owner) for owner in owners)


def _is_creator(peer: Peer) -> bool:
    return peer.record is not None and peer.is_own_record and peer.record.phase in _CREATORS


def remaining_grace(record: ExternalRecord, grace: float | None, now: datetime.datetime) -> float:
    """Return the seconds for which the service may still hide a new resource."""
    period = record.grace if grace is None else grace
    if record.phase is not Phase.CREATED or period == 0:
        return 0.0
    return max(0.0, period - (now - record.time).total_seconds())
