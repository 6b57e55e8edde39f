"""
The store: the last known body of every object of one resource, by UID.

Takes the batches of streams, gives `Change`s: additions, updates, deletions. Also takes the answers to the
operator's own writes, so that their echo in the stream is no change (semantics: 1.4, 7.6). Never judges
whether a change is worth a run, never waits, never talks to a server.

The bodies of a store: packed, but for those that were used last.

Takes bodies, and gives them back as they were. Decoded, an object takes several times the memory of its JSON; packed,
it takes about as much, and none of the garbage collector's time. What happens to the same few objects again and again
costs nothing more. Never changes a body, and nobody else may: what was changed would be there or not by chance.
"""

from __future__ import annotations

import collections
import dataclasses
import enum
import logging
import marshal
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from opkit._client.undecodable import UNDECODABLE, reason_of
from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.protocol import Batch, EventType, Mark, WatchEvent

OPEN = 1_000
"""How many bodies stay decoded: few beside those of a large cluster, and more than run at once."""


class Bodies:
    """Bodies by UID, in the order in which the objects came."""

    def __init__(self) -> None:
        self._kept: dict[str, Raw | bytes] = {}
        self._open: collections.OrderedDict[str, bytes | None] = collections.OrderedDict()
        """The UIDs of those that are decoded and can be packed, each with its packed form, if it has had one."""

    def get(self, uid: str) -> Raw | None:
        """A body that is about to be used."""
        kept = self._kept.get(uid)
        if isinstance(kept, bytes):
            raw = _unpacked(kept)
            self._hold(uid, raw, kept)
            return raw
        return kept

    def add(self, uid: str, raw: Raw) -> None:
        """Keep the body of an object that is not known yet."""
        self._hold(uid, raw, None)

    def replace(self, uid: str, raw: Raw) -> Raw:
        """Keep a newer body; gives the one before it. Raises `KeyError`."""
        before = self._kept[uid]
        self._hold(uid, raw, None)
        return _unpacked(before) if isinstance(before, bytes) else before

    def pop(self, uid: str) -> Raw:
        """Forget a body, and give it for the last time. Raises `KeyError`."""
        self._open.pop(uid, None)
        kept = self._kept.pop(uid)
        return _unpacked(kept) if isinstance(kept, bytes) else kept

    def __iter__(self) -> Iterator[str]:
        return iter(self._kept)

    def __len__(self) -> int:
        return len(self._kept)

    def __contains__(self, uid: object) -> bool:
        return uid in self._kept

    def _hold(self, uid: str, raw: Raw, packed: bytes | None) -> None:
        self._kept[uid] = raw
        self._open[uid] = packed
        self._open.move_to_end(uid)
        if len(self._open) > OPEN:
            self._pack_one()

    def _pack_one(self) -> None:
        """Pack the body that has been decoded for longest. One for each use: nobody ever waits for many."""
        uid, packed = self._open.popitem(last=False)
        self._kept[uid] = packed or _packed(self._kept[uid])


# `marshal` takes a fraction of the time that JSON and pickle take. Only this very process reads what it has written.


def _packed(raw: Raw | bytes) -> Raw | bytes:
    try:
        return marshal.dumps(raw)
    except ValueError:
        return raw  # more than plain JSON, or nested too deeply: it stays as it is


def _unpacked(packed: bytes) -> Raw:
    raw: Raw = marshal.loads(packed)
    return raw


logger = logging.getLogger("opkit.store")

Scope = str | None
"""The namespace that a stream covers, or `None` for all of them."""

Origin = tuple[str, str]
"""Who wrote: a controller, and the object (UID) that it was reconciling then. Only that object's run knows of it."""

_Name = tuple[str | None, str]


class ChangeType(enum.StrEnum):
    ADDED = "ADDED"
    UPDATED = "UPDATED"
    DELETED = "DELETED"


@dataclasses.dataclass(eq=False, slots=True)
class Change:
    """What happened to one object, as far as this operator can know."""

    type: ChangeType
    uid: str
    body: Raw
    """The new body; of a deletion, the last known one."""
    old: Raw | None = None
    """The body before an update or a deletion."""
    final_state_unknown: bool = False
    """A deletion that nobody reported: the object was missing in a complete list."""
    origin: Origin | None = None
    """Who wrote it, if it is the echo of a write of this operator."""
    left: bool = False
    """A deletion only for one controller: the object lives on, and does not match its selector any more."""


EVERYONE: Origin = ("*", "")
"""The origin of opkit's own writes, which concern no controller."""


@dataclasses.dataclass(slots=True)
class _OwnWrites:
    """Answers to own writes of one object whose events have not come yet, as (version, origin, body) of each."""

    expected: list[tuple[str, Origin | None, Raw]]

    @property
    def latest(self) -> Raw:
        return self.expected[-1][2]


@dataclasses.dataclass(frozen=True, slots=True)
class StoreStatistics:
    """A snapshot of the store. After everything is gone, all numbers are zero."""

    objects: int
    names: int
    members: int
    """How many objects the scopes have, taken together, and the lists that are under way."""
    expected_echoes: int
    writes_under_way: int


class Store:
    """
    The last known bodies of one resource, as one selector shows them.

    For each object it knows the body that the stream showed last, which is what filters compare, and the newest
    one, which is what handlers get: that differs while the event of an own write is still on its way.
    """

    def __init__(self, keep_managed_fields: bool = False) -> None:
        self._keep_managed_fields = keep_managed_fields
        self._seen = Bodies()
        self._uids: dict[_Name, str] = {}
        self._members: dict[Scope, set[str]] = {}
        self._listing: dict[Scope, set[str]] = {}
        self._own: dict[str, _OwnWrites] = {}
        self._born: dict[str, tuple[str, Origin | None]] = {}
        self._writing: dict[_Name, list[tuple[Scope, EventType | str, Raw]]] = {}
        self._writers: dict[_Name, int] = {}
        self.outdated: dict[str, str] = {}
        """By UID: why the newest state of a cached object could not be stored."""

    # Reading.

    def get(self, uid: str) -> Raw | None:
        """The newest body, own writes included."""
        own = self._own.get(uid)
        if own is not None:
            return own.latest
        return self._seen.get(uid)

    def find(self, name: str, namespace: str | None = None, *, own_writes: bool = True) -> Raw | None:
        """Return the newest body with this name; without `own_writes`, the last one that the watch has shown."""
        uid = self._uids.get((namespace, name), "")
        own = self._own.get(uid) if own_writes else None
        return own.latest if own is not None else self._seen.get(uid)

    def holds_events(self, name: str, namespace: str | None) -> bool:
        """Return whether events of this object are held back until a write ends."""
        return bool(self._writing.get((namespace, name)))

    def names(self) -> Mapping[_Name, str]:
        """The UIDs by namespace and name. It changes with the store."""
        return self._uids

    def __iter__(self) -> Iterator[str]:
        return iter(list(self._seen))

    def __len__(self) -> int:
        return len(self._seen)

    def __contains__(self, uid: object) -> bool:
        return uid in self._seen

    @property
    def is_listing(self) -> bool:
        """Whether what comes now is part of a list."""
        return bool(self._listing)

    def statistics(self) -> StoreStatistics:
        return StoreStatistics(
            objects=len(self._seen),
            names=len(self._uids),
            members=sum(map(len, (*self._members.values(), *self._listing.values()))),
            expected_echoes=sum(len(own.expected) for own in self._own.values()) + len(self._born),
            writes_under_way=len(self._writers),
        )

    # From the streams.

    def apply(self, scope: Scope, batch: Batch) -> list[Change]:
        """Take what a stream brought; give what has changed by it, in order."""
        if batch is Mark.BEGIN_LIST:
            self._listing[scope] = set()
            return []
        if batch is Mark.END_LIST:
            return self._end_list(scope)
        changes: list[Change] = []
        for event in batch:
            self._take(scope, event, changes)
        return changes

    def drop(self, scope: Scope) -> list[Change]:
        """Forget a scope that is not served any more: its objects count as deleted."""
        self._listing.pop(scope, None)
        for held in self._writing.values():
            held[:] = [event for event in held if event[0] != scope]
        gone = self._members.pop(scope, set())
        return [self._vanish(uid) for uid in sorted(gone)]

    def show(self, raw: Raw) -> None:
        """Take the newest body of an object that no stream shows. Nobody is told; `let_go` forgets it."""
        meta, uid = raw["metadata"], identity(raw)
        if not self._keep_managed_fields:
            meta.pop("managedFields", None)
        if uid in self._seen:
            self._forget(uid)
        self._add(None, uid, (meta.get("namespace"), meta["name"]), raw, [])

    def let_go(self, uids: Collection[str]) -> list[Raw]:
        """Forget objects without a word: they live on, and are not to be kept here. Gives their newest bodies."""
        gone = set(uids)
        for held in self._writing.values():
            held[:] = [event for event in held if identity(event[2]) not in gone]
        return [self._forget(uid) for uid in uids if uid in self._seen]

    def _end_list(self, scope: Scope) -> list[Change]:
        listed = self._listing.pop(scope, set())
        known = self._members.get(scope, set())
        for held in self._writing.values():
            # What was held back before the list tells of objects that are gone by now: it must not revive them.
            held[:] = [event for event in held if event[0] != scope or identity(event[2]) in listed]
        # Sorted, since the order of a set differs from process to process, and histories are to be repeatable.
        return [self._vanish(uid) for uid in sorted(known - listed)]

    def _take(self, scope: Scope, event: WatchEvent, changes: list[Change]) -> None:
        type_, raw = event
        if type_ == "BOOKMARK":
            return
        try:
            meta = raw["metadata"]
            name: _Name = (meta.get("namespace"), meta["name"])
            hash((name, meta.get("uid"), meta.get("resourceVersion")))
        except (TypeError, KeyError, AttributeError):
            logger.warning("Skipping an invalid object: %s", describe(raw))
            return
        # Selectors read the labels, and would fail the whole watch.
        if UNDECODABLE in meta or ((labels := meta.get("labels")) and labels.__class__ is not dict):
            self._skip(scope, event, name, changes)
            return
        if not self._keep_managed_fields:
            meta.pop("managedFields", None)
        uid = meta.get("uid") or identity(raw)  # the path of every event: a call less
        if self.outdated:
            self.outdated.pop(uid, None)
        if type_ == "LISTED":
            self._listing.setdefault(scope, set()).add(uid)
        if name in self._writing:
            # Only the answer can tell whether this is the echo of the write that is under way.
            self._writing[name].append((scope, type_, raw))
        elif type_ == "DELETED":
            self._delete(scope, uid, raw, changes)
        else:
            self._put(scope, type_, uid, name, raw, changes)

    def _skip(self, scope: Scope, event: WatchEvent, name: _Name, changes: list[Change]) -> None:
        """Report an unusable state of an object. Its last usable state stays cached until it is deleted."""
        type_, raw = event
        uid = identity(raw)
        if type_ == "DELETED":
            held = [one for _, _, one in self._writing.get(name, ()) if identity(one) == uid]
            if last := held[-1] if held else self._seen.get(uid):
                self._take(scope, (type_, last), changes)
            return
        if reason := reason_of(raw):
            logger.warning("Skipping %s, which can't be decoded: %s.", describe(raw), reason)
        else:
            logger.warning("Skipping an invalid object: %s", describe(raw))
        if uid in self._seen:
            self.outdated[uid] = reason or "its labels are not a map"
        if type_ == "LISTED" and (uid in self._seen or name in self._writing):
            self._listing.setdefault(scope, set()).add(uid)

    def _put(
        self, scope: Scope, type_: EventType | str, uid: str, name: _Name, raw: Raw, changes: list[Change]
    ) -> None:
        if uid not in self._seen:
            self._add(scope, uid, name, raw, changes)
            return
        seen = self._seen.replace(uid, raw)
        version = raw["metadata"].get("resourceVersion")
        if version is not None and version == seen["metadata"].get("resourceVersion"):
            return  # the same state, though perhaps as another version of the kind shows it
        if uid in self._own:
            self._put_over_own_writes(uid, version, raw, seen, type_ == "LISTED", changes)
        else:
            changes.append(Change(ChangeType.UPDATED, uid, raw, seen))

    def _put_over_own_writes(
        self, uid: str, version: str | None, raw: Raw, seen: Raw, relisted: bool, changes: list[Change]
    ) -> None:
        """Take an event of an object while events of own writes of it are still on their way."""
        own = self._own[uid]
        for position, (expected, origin, _) in enumerate(own.expected):
            if expected == version:
                if relisted:
                    # What the list has skipped will not come any more, and is part of this difference.
                    origin = _common_origin(self._own.pop(uid))
                else:
                    # Of two writes at once the answers may come in another order than the events: this one is over.
                    del own.expected[position]
                    if not own.expected:
                        del self._own[uid]
                changes.append(Change(ChangeType.UPDATED, uid, raw, seen, origin=origin))
                return
        if relisted:
            # A list shows the state after our writes, whose own events will not come any more.
            del self._own[uid]
            changes.append(Change(ChangeType.UPDATED, uid, own.latest, seen, origin=_common_origin(own)))
            seen = own.latest
        changes.append(Change(ChangeType.UPDATED, uid, raw, seen))

    def _add(self, scope: Scope, uid: str, name: _Name, raw: Raw, changes: list[Change]) -> None:
        if (namesake := self._uids.get(name)) is not None:
            changes.append(self._vanish(namesake))
        self._seen.add(uid, raw)
        self._uids[name] = uid
        self._members.setdefault(scope, set()).add(uid)
        version, origin = self._born.pop(uid, (None, None))
        if version != raw["metadata"].get("resourceVersion"):
            origin = None  # somebody else's change came before it was shown
        changes.append(Change(ChangeType.ADDED, uid, raw, origin=origin))

    def _delete(self, scope: Scope, uid: str, raw: Raw, changes: list[Change]) -> None:
        if (seen := self._seen.get(uid)) is not None:
            self._forget(uid)
            changes.append(Change(ChangeType.DELETED, uid, raw, seen))
        else:
            self._born.pop(uid, None)

    def _vanish(self, uid: str) -> Change:
        seen = self._seen.get(uid)
        return Change(ChangeType.DELETED, uid, self._forget(uid), seen, final_state_unknown=True)

    def _forget(self, uid: str) -> Raw:
        """Forget an object; its newest body."""
        raw = self._seen.pop(uid)
        own = self._own.pop(uid, None)
        self.outdated.pop(uid, None)
        meta = raw["metadata"]
        name = (meta.get("namespace"), meta["name"])
        self._uids.pop(name, None)
        # It came by a watch of its own namespace or of all of them; which one is not noted for each object.
        for scope in (None, name[0]):
            for members in (self._members.get(scope), self._listing.get(scope)):
                if members is not None:
                    members.discard(uid)
        return raw if own is None else own.latest

    # From the operator's own writes.

    def begin_write(self, name: str, namespace: str | None) -> None:
        """
        A write of this object is about to be sent: hold its events back until `end_write`.

        The event of a write can overtake its answer, and only the answer tells that it is ours.
        """
        key = (namespace, name)
        self._writers[key] = self._writers.get(key, 0) + 1
        self._writing.setdefault(key, [])

    def end_write(
        self,
        name: str,
        namespace: str | None,
        answer: Raw | None,
        *,
        origin: Origin | None = EVERYONE,
        created: bool = False,
    ) -> list[Change]:
        """
        The write is over: take its answer (`None` if it failed), then the events that were held back.

        `created` tells that the object is new by this write, so that its addition is the echo. Gives what has
        changed by those events; the echo of the write carries its `origin`.
        """
        key = (namespace, name)
        if answer is not None:
            self._expect(answer, origin, created)
        self._writers[key] -= 1
        if self._writers[key]:
            return []
        del self._writers[key]
        changes: list[Change] = []
        for scope, type_, raw in self._writing.pop(key):
            # Not by `_take` again: the list that showed it may be over, and another one under way that does not.
            if type_ == "DELETED":
                self._delete(scope, identity(raw), raw, changes)
            else:
                self._put(scope, type_, identity(raw), key, raw, changes)
        return changes

    def _expect(self, answer: Raw, origin: Origin | None, created: bool) -> None:
        """Take the answer for the newest body, and its version for an echo to come."""
        uid, version = identity(answer), metadata(answer).get("resourceVersion")
        if version is None:
            return
        if not self._keep_managed_fields:
            answer["metadata"].pop("managedFields", None)
        seen = self._seen.get(uid)
        if seen is None:
            if created:  # else it is gone already, and an answer never revives an object
                self._remember_birth(uid, version, origin)
            return
        if version == seen["metadata"].get("resourceVersion"):
            return  # the write changed nothing, so no event will come
        own = self._own.setdefault(uid, _OwnWrites([]))
        if all(version != expected for expected, _, _ in own.expected):
            own.expected.append((version, origin, answer))

    def _remember_birth(self, uid: str, version: str, origin: Origin | None) -> None:
        self._born[uid] = (version, origin)
        while len(self._born) > 10_000:  # objects that this store's selector never shows
            del self._born[next(iter(self._born))]


def _common_origin(own: _OwnWrites) -> Origin | None:
    """Whose echo all of these writes are together; nobody's if somebody else has a part in them."""
    origins = {origin for _, origin, _ in own.expected}
    return origins.pop() if len(origins) == 1 else None


def describe(raw: Any) -> str:
    """A few words on something that should have been an object. Never its content: that may be secret."""
    if isinstance(raw, dict):
        meta = raw.get("metadata")
        name = reference(raw) if isinstance(meta, dict) else "without metadata"
        return f"{raw.get('kind') or 'object'} {name}"
    return f"a {type(raw).__name__} instead of an object"
