"""
Decide what an object's record says about its external resource, without I/O (rules 24.2, 24.9 and 24.10).

Only the status gives an object an ID. The record can make the object wait, or keep it from deleting the resource.
docs/reference/external-services.md shows the phases and their transitions.
"""

import dataclasses
import datetime
import enum
from typing import Any

from opkit._core.api.body import Raw, identity, reference
from opkit._core.api.external_records import ExternalRecord, Phase, digest_of

CREATORS = (Phase.CREATING, Phase.CREATED)


class Absence(enum.Enum):
    """Say why an object's status has no ID."""

    NEW = enum.auto()
    COPY = enum.auto()
    """The record comes from an object with another name."""
    CLEARED = enum.auto()
    """The object had an ID that `find` can't recover, because the resource need not have the object's token."""
    FORGOTTEN = enum.auto()
    UNKNOWN_OUTCOME = enum.auto()
    NOT_RESTORED = enum.auto()
    """An earlier object with this name had a resource, whose token this one must not use."""


@dataclasses.dataclass(frozen=True, kw_only=True, slots=True)
class RecordEvidence:
    """Describe an object whose record does not describe its ID yet."""

    raw: Raw
    record: ExternalRecord | None
    value: Any
    crd: str | None
    """The UID of the CRD in this cluster, if it can be read."""
    is_marked: bool = False
    is_result: bool = False
    """Whether `create` or `find` has just returned the ID."""
    is_stored_by_operator: bool = False

    @property
    def own_record(self) -> ExternalRecord | None:
        """Return the record, unless it was copied or restored from another object."""
        return self.record if self.record is not None and self.record.is_for(self.raw) else None


def absence(raw: Raw, record: ExternalRecord | None, *, has_original: bool = False) -> Absence:
    """Return why an object has no ID. `has_original` matters only for a record in the short format."""
    if record is None or record.phase is Phase.REJECTED:
        return Absence.NEW
    if record.phase is Phase.FORGOTTEN:
        return Absence.FORGOTTEN if record.is_for(raw) else Absence.NEW
    if not record.is_for(raw):
        is_copy = has_original if record.is_short else record.path != reference(raw)
        return Absence.COPY if is_copy else Absence.NOT_RESTORED
    if record.phase in CREATORS:
        return Absence.UNKNOWN_OUTCOME
    return Absence.CLEARED if record.phase in (Phase.IMPORTED, Phase.UNCONFIRMED) else Absence.NOT_RESTORED


def decide_phase(evidence: RecordEvidence) -> Phase:
    phase = _apparent_phase(evidence)
    if not phase.keeps_resource and not _is_proven(evidence, phase):
        phase = Phase.UNCONFIRMED
    return Phase.IMPORTED if phase.keeps_resource and evidence.is_marked else phase


def depends_on_manager(evidence: RecordEvidence) -> bool:
    """Return whether the phase depends on who has stored the ID, which takes a request to find out."""
    return decide_phase(evidence) is not decide_phase(dataclasses.replace(evidence, is_stored_by_operator=True))


def _apparent_phase(evidence: RecordEvidence) -> Phase:
    """Return the phase on the assumption that an ID which the record does not explain was imported."""
    record = evidence.record
    if record is None:
        return Phase.IMPORTED
    is_own = evidence.own_record is not None
    has_same_name = record.path == reference(evidence.raw)
    if digest_of(evidence.value) == record.shared:
        return Phase.UNCONFIRMED if record.phase is Phase.UNCONFIRMED and has_same_name else Phase.SHARED
    if is_own and record.phase is Phase.CREATING:
        return Phase.CREATED
    if is_another_id(record, evidence.value):
        return Phase.IMPORTED
    if is_own:
        return Phase.IMPORTED if record.phase in (Phase.REJECTED, Phase.FORGOTTEN) else record.phase
    # A name is unique within a cluster, so this proves that the original is gone.
    is_successor = has_same_name and evidence.crd is not None and record.crd == evidence.crd
    return Phase.RESTORED if is_successor and not record.phase.keeps_resource else Phase.SHARED


def _is_proven(evidence: RecordEvidence, phase: Phase) -> bool:
    """Return whether the operator has got this very ID from the service, or has recorded a right to it."""
    record = evidence.record
    if evidence.is_result or record is None:
        return evidence.is_result
    is_recorded = record.digest == digest_of(evidence.value)
    if evidence.own_record is None:
        return is_recorded and phase is Phase.RESTORED
    if record.phase is Phase.CREATING:
        return record.is_short or evidence.is_stored_by_operator
    is_update = phase is record.phase and not is_another_id(record, evidence.value)
    return is_recorded or (is_update and evidence.is_stored_by_operator)


def is_another_id(record: ExternalRecord, value: Any) -> bool:
    """Return whether a value certainly names another resource. A dict or a list may only have been updated."""
    return record.current_digest not in (None, digest_of(value)) and not isinstance(value, dict | list)


def is_up_to_date(raw: Raw, record: ExternalRecord, value: Any) -> bool:
    if not record.is_for(raw) or record.phase in (Phase.CREATING, Phase.REJECTED, Phase.FORGOTTEN):
        return False
    return digest_of(value) == record.current_digest


def updated(evidence: RecordEvidence, now: datetime.datetime) -> ExternalRecord:
    phase = decide_phase(evidence)
    digest = digest_of(evidence.value)
    record = evidence.own_record or ExternalRecord(identity(evidence.raw), now)
    time = record.time
    if record.phase is Phase.CREATING and not record.is_short:
        # The grace period begins when `create` has returned. The annotation has whole seconds, so round up.
        time = now + datetime.timedelta(microseconds=999_999)
    record = dataclasses.replace(
        record, phase=phase, path=reference(evidence.raw), crd=evidence.crd, time=time.replace(microsecond=0)
    )
    if phase.keeps_resource:
        return dataclasses.replace(record, shared=digest)
    return dataclasses.replace(record, digest=digest, shared=None if record.shared == digest else record.shared)


def serial_of(raw: Raw, record: ExternalRecord | None) -> int:
    if record is None or not record.is_for(raw):
        return 0
    return record.serial + (record.phase is Phase.FORGOTTEN)


def shared_digest(raw: Raw, record: ExternalRecord | None) -> str | None:
    """Return the hash of the ID that a new attempt must remember as another object's, in case it is restored later."""
    if record is None:
        return None
    return record.shared if record.is_for(raw) or record.phase.keeps_resource else record.digest


def remaining_grace(record: ExternalRecord, grace: float | None, now: datetime.datetime) -> float:
    """Return the seconds for which the service may still hide a new resource."""
    period = record.grace if grace is None else grace
    if record.phase is not Phase.CREATED or period == 0:
        return 0.0
    return max(0.0, period - (now - record.time).total_seconds())
