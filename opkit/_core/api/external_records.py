"""
Define the token of an external resource, and the annotation that records which object it was created for.

Both are stored formats (rule 24.2): a later release must compute the same token, and read the same annotation.
"""

import contextlib
import dataclasses
import datetime
import enum
import functools
import hashlib
import json
import re
import uuid
from collections.abc import Mapping
from typing import Any

from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.children import group_label_value
from opkit._core.api.marks import EXTERNAL_PREFIX, OWNS_PREFIX
from opkit._core.api.watch import LAST_APPLIED

GRACE = 60.0
"""The default seconds that a service may take to show a new resource."""

_TIME_FORMAT = "%Y-%m-%dT%H:%M:%SZ"
_LONG_AGO = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)


class Phase(enum.StrEnum):
    """Say how an object has got its external resource, or why it has none."""

    CREATING = "creating"
    CREATED = "created"
    IMPORTED = "imported"
    """An administrator has set the ID, or `adopt=True` has found it."""
    RESTORED = "restored"
    """The ID comes from an earlier object with the same name in the same cluster."""
    SHARED = "shared"
    """The ID comes from an object that may still exist, so the resource must not be deleted."""
    UNCONFIRMED = "unconfirmed"
    """Nothing shows where the ID comes from. This is stored as `shared` with the flag `unconfirmed`."""
    REJECTED = "rejected"
    FORGOTTEN = "forgotten"

    @property
    def keeps_resource(self) -> bool:
        """Return whether an object in this phase uses a resource without the right to delete it."""
        return self in (Phase.SHARED, Phase.UNCONFIRMED)


@dataclasses.dataclass(frozen=True, slots=True)
class ExternalRecord:
    """Represent the annotation of one status field. Any editor of the object can change it, so it contains no ID."""

    uid: str
    time: datetime.datetime
    nonce: str = "00000000"
    phase: Phase = Phase.CREATING
    path: str | None = None
    """The object's namespace and name, unless the record has the short format."""
    crd: str | None = None
    """The UID of the CRD, which identifies the cluster."""
    digest: str | None = None
    """The hash of the ID of the object's own resource."""
    shared: str | None = None
    """The hash of an ID that the object may not delete, such as that of the object from which it was copied."""
    serial: int = 0
    """The number of resources that this object has replaced."""
    grace: float = GRACE

    @classmethod
    def parse(cls, text: str) -> ExternalRecord:
        """Parse an annotation. A missing or malformed part gets its default."""
        uid, stamp, nonce, *words = [*text.split(" "), "", ""]
        parts = dict(word.split("=", 1) for word in words if "=" in word)
        time = _LONG_AGO
        with contextlib.suppress(ValueError):
            time = datetime.datetime.strptime(stamp, _TIME_FORMAT).replace(tzinfo=datetime.UTC)
        phase = next((phase for phase in Phase if phase == parts.get("phase")), Phase.CREATING)
        return cls(
            uid=uid,
            time=time,
            nonce=nonce,
            phase=Phase.UNCONFIRMED if phase is Phase.SHARED and "unconfirmed" in parts else phase,
            path=parts.get("object"),
            crd=parts.get("crd"),
            digest=parts.get("digest"),
            shared=parts.get("shared"),
            serial=int(_number(parts.get("serial", ""), default=0)),
            grace=_number(parts.get("grace", ""), default=GRACE),
        )

    def __str__(self) -> str:
        parts = {
            "phase": Phase.SHARED if self.phase.keeps_resource else self.phase,
            "unconfirmed": "true" if self.phase is Phase.UNCONFIRMED else None,
            "object": self.path,
            "crd": self.crd,
            "digest": self.digest,
            "shared": self.shared,
            "serial": self.serial,
            "grace": None if self.grace == GRACE else f"{self.grace:.3f}",
        }
        words = [f"{key}={value}" for key, value in parts.items() if value]
        return " ".join([self.uid, self.time.strftime(_TIME_FORMAT), self.nonce, *words])

    @property
    def is_short(self) -> bool:
        """Return whether the annotation has only the UID, the time and the nonce. That format records no success."""
        return self.path is None

    @property
    def current_digest(self) -> str | None:
        """Return the hash of the ID to which the phase refers."""
        return self.shared if self.phase.keeps_resource else self.digest

    def is_for(self, raw: Raw) -> bool:
        """Return whether the annotation was written for an object, and not copied or restored to it."""
        return self.uid == identity(raw) and (self.is_short or self.path == reference(raw))


def _number(text: str, *, default: float) -> float:
    return float(text) if re.fullmatch(r"[0-9]{1,9}(\.[0-9]+)?", text) else default


def token_of(uid: str, field: str, serial: int = 0) -> str:
    """Return the token for an object's status field. A handler gets only tokens of its own object's UID."""
    prefix = f"opkit-{serial}" if serial else "opkit"
    return str(uuid.uuid5(uuid.NAMESPACE_URL, f"{prefix}:{uid}/{field}"))


def digest_of(value: Any) -> str:
    """Return the hash by which the annotation recognizes an ID."""
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]


@functools.lru_cache(maxsize=1024)
def _key(prefix: str, field: str) -> str:
    domain, _, start = prefix.partition("/")
    return f"{domain}/{group_label_value(start + field)}"


def record_key(field: str) -> str:
    return _key(EXTERNAL_PREFIX, field)


def stored_record(raw: Mapping[str, Any], field: str) -> ExternalRecord | None:
    """Return the annotation for a status field, even if it was written for another object."""
    text = ((raw.get("metadata") or {}).get("annotations") or {}).get(record_key(field))
    return ExternalRecord.parse(text) if text and isinstance(text, str) else None


def mark_key(field: str) -> str:
    """Return the name of the annotation with which a user gives an object the right to delete a field's resource."""
    return _key(OWNS_PREFIX, field)


def stored_mark(raw: Raw, field: str) -> Any:
    return (metadata(raw).get("annotations") or {}).get(mark_key(field))


def is_marked(raw: Raw, field: str) -> bool:
    """Return whether an object has a mark with its own UID, which no copy or restore can carry."""
    return bool(stored_mark(raw, field) == identity(raw))


def changes_right_to_delete(new: Raw, old: Raw) -> bool:
    """Return whether an update has added a mark for an ID in the status, or has removed its record."""
    if metadata(new).get("annotations") == metadata(old).get("annotations") or not isinstance(new.get("status"), dict):
        return False
    return any(
        stored_mark(new, field) not in (None, stored_mark(old, field))
        or (stored_record(new, field) is None and stored_record(old, field) is not None)
        for field, value in new["status"].items()
        if is_set(value)
    )


def last_applied_without_record(raw: Raw, field: str) -> str | None:
    """Return kubectl's record of the last apply without a field's annotation, or `None` if that is not in it."""
    try:
        applied = json.loads(raw["metadata"]["annotations"][LAST_APPLIED])
        del applied["metadata"]["annotations"][record_key(field)]
    except KeyError, TypeError, ValueError, RecursionError:
        return None
    return json.dumps(applied, separators=(",", ":"), ensure_ascii=False) + "\n"


def stored_id(raw: Mapping[str, Any], field: str) -> Any:
    """Return the value of a status field, or `None` if it names no resource."""
    status = raw.get("status")
    value = status.get(field) if isinstance(status, dict) else None
    return value if is_set(value) else None


def is_set(value: object) -> bool:
    """Return whether the value of a status field names a resource. An empty one is usually a model's default."""
    return value not in (None, "", {}, [])
