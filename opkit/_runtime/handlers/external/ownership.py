"""
Decide whose an external resource is, without I/O (rules 24.2 and 24.9 to 24.12).

Only the status gives an object an ID. The annotation can make the object wait, or keep it from deleting the resource.
"""

from __future__ import annotations

import dataclasses
import datetime
import enum
from collections.abc import Collection
from typing import Any

from opkit._core.api.body import Raw, identity, reference
from opkit._core.api.intents import Intent, Phase, digest_of
from opkit._runtime.handlers.external_peers import Peer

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


def absence(raw: Raw, intent: Intent | None, other_uids: Collection[str] = ()) -> Absence:
    """Return why an object has no ID. `other_uids` is needed only for an annotation without the object's name."""
    if intent is None or intent.phase is Phase.REJECTED:
        return Absence.NEW
    if intent.phase is Phase.FORGOTTEN:
        return Absence.FORGOTTEN if intent.is_for(raw) else Absence.NEW
    if not intent.is_for(raw):
        is_copy = intent.uid in other_uids if intent.path is None else intent.path != reference(raw)
        return Absence.COPY if is_copy else Absence.NOT_RESTORED
    if intent.phase in _CREATORS:
        return Absence.UNKNOWN_OUTCOME
    return Absence.NEW if intent.phase is Phase.IMPORTED else Absence.NOT_RESTORED


def serial_of(raw: Raw, intent: Intent | None) -> int:
    """Return the serial number of an object's current token."""
    if intent is None or not intent.is_for(raw):
        return 0
    return intent.serial + (intent.phase is Phase.FORGOTTEN)


def shared_digest(raw: Raw, intent: Intent | None) -> str | None:
    """Return the hash of the ID that a new attempt must remember as another object's, in case it is restored later."""
    if intent is None:
        return None
    return intent.shared if intent.is_for(raw) or intent.phase is Phase.SHARED else intent.digest


def is_up_to_date(raw: Raw, intent: Intent | None, value: Any) -> bool:
    """Return whether the annotation already describes an object and the ID in its status."""
    if intent is None or not intent.is_for(raw) or intent.phase in (Phase.CREATING, Phase.REJECTED, Phase.FORGOTTEN):
        return False
    return digest_of(value) == (intent.shared if intent.phase is Phase.SHARED else intent.digest)


def updated(raw: Raw, intent: Intent | None, value: Any, crd: str | None, now: datetime.datetime) -> Intent:
    """Return the annotation for an object that has an ID."""
    phase = _phase(raw, intent, value, crd)
    own = intent if intent is not None and intent.is_for(raw) else Intent(identity(raw), now)
    if own.phase is Phase.CREATING and own.path is not None:
        # The grace period begins when `create` has returned. The annotation has whole seconds, so round up.
        own = dataclasses.replace(own, time=now + datetime.timedelta(microseconds=999_999))
    own = dataclasses.replace(own, phase=phase, path=reference(raw), crd=crd, time=own.time.replace(microsecond=0))
    if phase is Phase.SHARED:
        return dataclasses.replace(own, shared=digest_of(value))
    return dataclasses.replace(own, digest=digest_of(value))


def _phase(raw: Raw, intent: Intent | None, value: Any, crd: str | None) -> Phase:
    if intent is None:
        return Phase.IMPORTED
    if digest_of(value) == intent.shared:
        return Phase.SHARED
    if intent.is_for(raw) and intent.phase is Phase.CREATING:
        return Phase.CREATED
    if _is_another_id(intent, value):
        return Phase.IMPORTED
    if intent.is_for(raw):
        return Phase.IMPORTED if intent.phase in (Phase.REJECTED, Phase.FORGOTTEN) else intent.phase
    # A name is unique within a cluster, so this proves that the original is gone.
    is_successor = intent.path == reference(raw) and crd is not None and intent.crd == crd
    return Phase.RESTORED if is_successor and intent.phase is not Phase.SHARED else Phase.SHARED


def _is_another_id(intent: Intent, value: Any) -> bool:
    """Return whether a value certainly names another resource. A dict or a list may only have been updated."""
    recorded = intent.shared if intent.phase is Phase.SHARED else intent.digest
    return recorded not in (None, digest_of(value)) and not isinstance(value, dict | list)


def co_owners(peers: Collection[Peer], value: Any) -> list[Peer]:
    """Return the objects that have the same ID, unless they are known to have copied it."""
    return [peer for peer in peers if peer.value == value and not _is_copy(peer)]


def _is_copy(peer: Peer) -> bool:
    if peer.intent is None:
        return False
    if digest_of(peer.value) == peer.intent.shared:
        return True
    return peer.intent.path not in (None, peer.path) and not _is_another_id(peer.intent, peer.value)


def may_delete(phase: Phase, owners: Collection[Peer]) -> bool:
    """
    Return whether an object may delete its resource, given the other owners of the same ID.

    Objects that have each created a resource don't share one: an ID may be unique only within an account.
    """
    if phase is Phase.CREATED:
        return all(owner.is_deleting or _is_creator(owner) for owner in owners)
    return phase is not Phase.SHARED and not owners


def _is_creator(peer: Peer) -> bool:
    return peer.intent is not None and peer.is_own_intent and peer.intent.phase in _CREATORS


def remaining_grace(intent: Intent, grace: float | None, now: datetime.datetime) -> float:
    """Return the seconds for which the service may still hide a new resource."""
    period = intent.grace if grace is None else grace
    if intent.phase is not Phase.CREATED or period == 0:
        return 0.0
    return max(0.0, period - (now - intent.time).total_seconds())
