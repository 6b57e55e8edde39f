"""Index the objects of one namespace, or of the whole cluster, by the ID in one status field. No I/O."""

import math
from typing import NamedTuple

from opkit._client.undecodable import reason_of
from opkit._core.api.body import Raw, identity, is_deleting, metadata, reference
from opkit._core.api.external_records import ExternalRecord, Phase, digest_of, is_marked, stored_id, stored_record
from opkit._core.api.protocol import EventType, WatchEvent
from opkit._runtime.cache.progress import version_number


class Peer(NamedTuple):
    """Describe one object's relation to its external resource."""

    uid: str
    name: str
    namespace: str | None
    digest: str | None
    """The hash of its ID."""
    record: ExternalRecord | None
    is_marked: bool
    is_deleting: bool

    @classmethod
    def of(cls, raw: Raw, field: str) -> Peer:
        meta = metadata(raw)
        record = stored_record(raw, field)
        digest = _digest(raw, field, record)
        name = meta.get("name", "")
        return cls(identity(raw), name, meta.get("namespace"), digest, record, is_marked(raw, field), is_deleting(raw))

    @property
    def stub(self) -> Raw:
        """Return a body that only identifies the object."""
        return {"metadata": {"uid": self.uid, "name": self.name, "namespace": self.namespace}}

    @property
    def path(self) -> str:
        return reference(self.stub)


def _digest(raw: Raw, field: str, record: ExternalRecord | None) -> str | None:
    if (value := stored_id(raw, field)) is not None:
        return digest_of(value)
    if record is None:
        return None
    will_find_again = record.phase is Phase.CREATED and record.is_for(raw)
    is_undecodable = reason_of(raw) is not None
    return record.current_digest if will_find_again or is_undecodable else None


class Listing:
    """Hold the result of one list, and of the watch events that followed it. Times are monotonic seconds."""

    def __init__(self, field: str, started: float) -> None:
        self.started = started
        self.duration = 0.0
        self.last_used = started
        self.version = 0
        """The resource version up to which all changes are included, or 0 if the server's are not numbers."""
        self.by_uid: dict[str, Peer] = {}
        self.unchanged_since: dict[str, float] = {}
        """By UID: the oldest resource version at which the object is known to have been as in `by_uid`."""
        self._field = field
        self._by_digest: dict[str | None, dict[str, Peer]] = {}

    def holders(self, digest: str) -> list[Peer]:
        return list(self._by_digest.get(digest, {}).values())

    def apply(self, event: WatchEvent) -> None:
        """Add a listed object, a change or a bookmark."""
        type_, raw = event
        version = version_number(raw)
        if type_ != EventType.LISTED:
            self.version = version or 0
        if type_ == EventType.DELETED:
            self._remove(identity(raw))
        elif type_ != EventType.BOOKMARK and (peer := Peer.of(raw, self._field)) != self.by_uid.get(peer.uid):
            self._remove(peer.uid)
            self.by_uid[peer.uid] = peer
            self.unchanged_since[peer.uid] = version or math.inf
            self._by_digest.setdefault(peer.digest, {})[peer.uid] = peer

    def finish(self, now: float, earlier: Listing | None) -> None:
        """End the list, and take from an earlier one for how long each object has been unchanged."""
        self.duration = now - self.started
        for uid, peer in self.by_uid.items():
            if earlier is not None and earlier.by_uid.get(uid) == peer:
                self.unchanged_since[uid] = earlier.unchanged_since[uid]

    def _remove(self, uid: str) -> None:
        if (peer := self.by_uid.pop(uid, None)) is not None:
            del self.unchanged_since[uid]
            del self._by_digest[peer.digest][uid]
            if not self._by_digest[peer.digest]:
                del self._by_digest[peer.digest]
