"""Decide whether to create, adopt or delete an external resource, without I/O (rules 24.4 to 24.14)."""

import dataclasses
import enum
from collections.abc import Collection, Sequence
from typing import Any, NamedTuple

from opkit._core.api.external_records import Phase
from opkit._runtime.external.listing import Peer
from opkit._runtime.external.phases import CREATORS, Absence, is_another_id
from opkit.errors import ApiError, OutcomeUnknown

# A list that is forbidden for this many seconds has lost its Role, and is not just waiting for a new one.
_ROLE_LOST_AFTER = 30.0

# The most seconds between two calls of `find`, and between two checks for a user's repair.
_FIND_INTERVAL = 10.0
_REPAIR_INTERVAL = 60.0


class CreateAction(enum.Enum):
    CREATE = enum.auto()
    ADOPT = enum.auto()
    """Store what `find` sees. If it sees nothing, decide again without `adopt`."""
    RECOVER = enum.auto()
    """Store what `find` sees. Create only after it has seen nothing for the grace period."""
    WAIT_FOR_USER = enum.auto()
    WAIT_FOR_STATUS = enum.auto()


class DeleteAction(enum.Enum):
    DELETE = enum.auto()
    DELETE_IF_FOUND = enum.auto()
    """Others have the ID too. A record can be forged, so `find` must confirm it, if there is such a function."""
    KEEP = enum.auto()
    RETRY = enum.auto()


class AdoptAction(enum.Enum):
    STORE = enum.auto()
    STORE_IF_OWN = enum.auto()
    """Others have the ID. If only this object's token finds it, it is another resource with an equal ID."""
    RETRY = enum.auto()


class Presence(enum.Enum):
    EXISTS = enum.auto()
    MAYBE_GONE = enum.auto()
    """It is terminating, or RBAC does not allow reading it."""
    GONE = enum.auto()


class Gap(NamedTuple):
    """Describe a failed list of one namespace, or of the whole cluster."""

    namespace: str | None
    error: ApiError
    presence: Presence | None = None
    """The state of the namespace or CRD, if its deletion could explain the error."""
    forbidden_for: float = 0.0
    is_cached: bool = False
    """Whether the cache had all its objects before the failure."""


class Usage(NamedTuple):
    """Describe the other objects that have an ID. For a forbidden namespace, they come from the cache."""

    holders: Sequence[Peer] = ()
    gaps: Sequence[Gap] = ()


@dataclasses.dataclass(frozen=True, slots=True)
class DeletionEvidence:
    """Describe an object with an ID, and the other objects that have it."""

    phase: Phase
    owners: Sequence[Peer] = ()
    gaps: Sequence[Gap] = ()
    is_stored_by_operator: bool = False


def decide_creation(absence: Absence, *, adopt: bool, has_find: bool) -> CreateAction:
    if absence is Absence.UNKNOWN_OUTCOME:
        return CreateAction.RECOVER if has_find else CreateAction.WAIT_FOR_USER
    # A service may still list the resource that the handler has just declared gone.
    if adopt and absence is not Absence.FORGOTTEN:
        return CreateAction.ADOPT
    return CreateAction.WAIT_FOR_STATUS if absence is Absence.NOT_RESTORED else CreateAction.CREATE


def decide_adoption(usage: Usage, *, is_creator: bool) -> AdoptAction:
    """Return whether to store a result of `find`. `is_creator` means that the object has tried to create a resource."""
    if usage.holders:
        return AdoptAction.STORE_IF_OWN
    gaps = open_gaps(usage.gaps)
    if not gaps or (is_creator and all(map(_is_final, gaps))):
        return AdoptAction.STORE
    return AdoptAction.RETRY


def decide_deletion(evidence: DeletionEvidence) -> DeleteAction:
    if evidence.phase.keeps_resource:
        return DeleteAction.KEEP
    if evidence.owners and not (takes_precedence(evidence.phase, evidence.owners) and evidence.is_stored_by_operator):
        return DeleteAction.KEEP
    gaps = open_gaps(evidence.gaps)
    if not all(map(_is_final, gaps)):
        return DeleteAction.RETRY
    if gaps and evidence.phase is not Phase.CREATED:  # its creator may be in that namespace
        return DeleteAction.KEEP
    if not all(gap.is_cached for gap in gaps):  # it may have been handed over
        return DeleteAction.KEEP
    return DeleteAction.DELETE_IF_FOUND if evidence.owners else DeleteAction.DELETE


def open_gaps(gaps: Sequence[Gap]) -> list[Gap]:
    """Return the failed lists that could have had objects."""
    return [gap for gap in gaps if gap.presence is not Presence.GONE]


def _is_final(gap: Gap) -> bool:
    """Return whether to stop waiting for a list. The deletion of a namespace removes the operator's Role for good."""
    return gap.presence is Presence.MAYBE_GONE and gap.forbidden_for >= _ROLE_LOST_AFTER


def co_owners(holders: Collection[Peer], value: Any) -> list[Peer]:
    """Return the objects that have an ID, unless they are known to have copied it."""
    return [peer for peer in holders if not _is_copy(peer, value)]


def _is_copy(peer: Peer, value: Any) -> bool:
    record = peer.record
    if record is None or peer.is_marked:
        return False
    if record.phase is Phase.UNCONFIRMED and record.path == peer.path:
        return False  # it may be the creator, and have lost its record
    if peer.digest == record.shared:
        return True
    return not record.is_short and record.path != peer.path and not is_another_id(record, value)


def takes_precedence(phase: Phase, owners: Collection[Peer]) -> bool:
    """
    Return whether an object may delete its resource although other objects have the same ID.

    Objects that have each created a resource don't share one: an ID may be unique only within an account.
    """
    return phase is Phase.CREATED and all(owner.is_deleting or _is_creator(owner) for owner in owners)


def _is_creator(peer: Peer) -> bool:
    return peer.record is not None and peer.record.is_for(peer.stub) and peer.record.phase in CREATORS


def wait_for_service(message: str, remaining: float) -> OutcomeUnknown:
    return OutcomeUnknown(message, delay=min(_FIND_INTERVAL, max(0.0, remaining) + 0.01))


def wait_for_user(message: str) -> OutcomeUnknown:
    return OutcomeUnknown(message, delay=_REPAIR_INTERVAL)


def wait_for_status(message: str, waited: float) -> OutcomeUnknown:
    """Return the error for a restored object. The first retries are quick, as the status may soon follow."""
    return OutcomeUnknown(message, delay=min(1 + waited, _REPAIR_INTERVAL))
