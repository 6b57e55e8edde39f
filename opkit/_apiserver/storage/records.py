"""
Define the immutable records in which objects are stored.

A record holds an object as JSON without `apiVersion` and `kind`, which depend on the requested version. The few fields
that lists and watches need are also kept decoded.
"""

import dataclasses
import json
from typing import Any

from opkit._apiserver import errors
from opkit._core.api.body import Raw

_encode = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, allow_nan=False).encode


def encode(value: Any) -> bytes:
    """Encode a value as JSON, or raise 400. Lone surrogates become U+FFFD, as in Go."""
    try:
        text = _encode(value)
    except (TypeError, ValueError) as error:  # non-finite numbers, or Python objects such as dates
        raise errors.bad_request(f"the object can't be written as JSON: {error}") from None
    try:
        return text.encode()
    except UnicodeEncodeError:
        return text.encode("utf-16", "surrogatepass").decode("utf-16", "replace").encode()


def decode(data: bytes) -> Any:
    return json.loads(data)


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class Record:
    """Hold one revision of an object. `data` is its JSON, without apiVersion and kind, and with the metadata first."""

    namespace: str
    name: str
    uid: str
    version: int
    labels: dict[str, str] | None
    data: bytes
    stored_as: str = ""
    """The API version, such as `v1`, in which a custom object was stored."""

    @classmethod
    def of(cls, body: Raw, version: int, stored_as: str = "") -> Record:
        """Serialize an object that has no apiVersion and kind for storage, setting its resourceVersion to `version`."""
        meta = body["metadata"]
        meta["resourceVersion"] = str(version)
        return cls(
            namespace=meta.get("namespace") or "",
            name=meta["name"],
            uid=meta["uid"],
            version=version,
            labels=meta.get("labels") or None,
            data=encode(body),
            stored_as=stored_as,
        )

    @classmethod
    def preview(cls, body: Raw, version: str = "", stored_as: str = "") -> Record:
        """
        Serialize an object that is returned but not stored, such as a dry-run result.

        `version` is the resourceVersion to show, if any.
        """
        meta = body["metadata"]
        if version:
            meta["resourceVersion"] = version
        return cls(
            meta.get("namespace") or "", meta["name"], meta["uid"], 0, meta.get("labels"), encode(body), stored_as
        )

    @property
    def key(self) -> str:
        """Return the sort key: `namespace/name`, or just the name."""
        return f"{self.namespace}/{self.name}" if self.namespace else self.name

    def body(self) -> Raw:
        """Return the object as a new dict, without apiVersion and kind."""
        return decode(self.data)  # type: ignore[no-any-return]  # a stored object is a dict

    def at(self, version: int) -> Record:
        """Return a copy with another resourceVersion, for a DELETED event."""
        return Record.of(self.body(), version, self.stored_as)


@dataclasses.dataclass(slots=True, eq=False)
class StoredChange:
    """Describe one change to a stored object. `record` is the new state, or the final state of a deleted object."""

    type: str
    record: Record
    previous: Record | None = None
    _previous_at_new_version: Record | None = None

    @property
    def version(self) -> int:
        return self.record.version

    @property
    def previous_at_new_version(self) -> Record:
        """
        Return the object as it was before this change, but with this change's resourceVersion.

        A watch whose selector no longer matches the object receives this in a DELETED event.
        """
        if self._previous_at_new_version is None:
            self._previous_at_new_version = (self.previous or self.record).at(self.version)
        return self._previous_at_new_version
