"""
Garbage collection: objects go with their owners, and namespaces with what is in them.

Takes changes from storage; acts by ordinary requests, under the name of a real cluster's controller. Only where it is
wanted: a bare API server collects nothing. Never acts inside of its own writes: what they call for waits its turn.

Who owns whom, and where each object is.

Takes notes of objects that are stored and gone; gives places. Never looks into storage, and never decides what follows.

The end of a namespace: first what is in it, then the namespace.

Takes the name of a namespace of which something has changed; deletes by ordinary requests. Never ends a namespace that
nobody has asked to delete.
"""

from __future__ import annotations

from collections import deque

from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.storage import Commit, Key
from opkit._apiserver.writes.backend import NAMESPACES, Backend
from opkit._apiserver.writes.delete import FOREGROUND, ORPHAN, delete
from opkit._apiserver.writes.options import DeleteOptions, Options
from opkit._apiserver.writes.update import patch, replace
from opkit._core.api.body import Raw
from opkit.errors import NotFound

Place = tuple[Key, str, str]
"""Where an object is: the kind's key, namespace, name."""


class Ownership:
    """The owners of each place, and what each owner owns. Owners are known by their UIDs."""

    def __init__(self) -> None:
        self._owners: dict[Place, frozenset[str]] = {}
        self._dependents: dict[str, set[Place]] = {}
        self._places: dict[str, Place] = {}

    def put(self, place: Place, uid: str, owners: frozenset[str]) -> list[Place]:
        """Record a stored object. Return the owners that it has left, which may have been waiting for it."""
        before = self._link(place, owners)
        self._places[uid] = place
        return [self._places[owner] for owner in sorted(before - owners) if owner in self._places]

    def drop(self, place: Place, uid: str) -> list[Place]:
        """An object is gone. Gives those whom that concerns: what it owned, then its own owners."""
        owners = self._link(place, frozenset())
        self._places.pop(uid, None)
        # In an order of their own: sets have another one in each process.
        dependents = sorted(self._dependents.pop(uid, ()))
        return dependents + [self._places[owner] for owner in sorted(owners) if owner in self._places]

    def place_of(self, uid: str) -> Place | None:
        return self._places.get(uid)

    def dependents(self, uid: str) -> list[Place]:
        """What this object owns, in order."""
        return sorted(self._dependents.get(uid, ()))

    def _link(self, place: Place, owners: frozenset[str]) -> frozenset[str]:
        """Give a place these owners; gives those that it had."""
        before = self._owners.pop(place, frozenset())
        for uid in before - owners:
            self._dependents.get(uid, set()).discard(place)
        if owners:
            self._owners[place] = owners
            for uid in owners:
                self._dependents.setdefault(uid, set()).add(place)
        return before


def _terminate_namespace(backend: Backend, name: str) -> None:
    """Delete what is in a namespace that is being deleted, and the namespace when it is empty."""
    namespace = backend.namespace(name)
    if namespace is None or not namespace.body()["metadata"].get("deletionTimestamp"):
        return
    is_empty = True
    for endpoint in [kind.preferred for kind in backend.catalog.stored() if kind.namespaced]:
        for record in backend.records(endpoint, name):
            is_empty = False
            # A deletion may take others along, or change them: only what is still as it was listed is meant.
            if backend.find(endpoint, record.name, name) is record:
                # Without a policy, Jobs and ReplicationControllers would leave their Pods behind.
                delete(backend, endpoint, record, DeleteOptions(uid=record.uid, propagation="Background"))
    if is_empty or _is_empty(backend, name):
        _finalize(backend, name)


def _is_empty(backend: Backend, name: str) -> bool:
    kinds = [kind for kind in backend.catalog.stored() if kind.namespaced]
    return not any(next(backend.storage[kind.key].all(name), None) for kind in kinds)


def _finalize(backend: Backend, name: str) -> None:
    """Take away what keeps the namespace."""
    endpoint = backend.catalog[NAMESPACES].preferred
    body = endpoint.decode(backend.get(endpoint, name))
    body["spec"] = {**body.get("spec", {}), "finalizers": []}
    replace(backend, endpoint, name, None, body, Options(subresource="finalize"))


_OPTIONS = Options(manager="kube-controller-manager")


class Garbage:
    """Knows who owns what, and collects."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._ownership = Ownership()
        # Places are to be judged; a name is that of a namespace from which something has gone.
        self._due: deque[Place | str] = deque()
        self._is_running = False
        # The UIDs deleted since the last collection. Their CRDs may have gone with them.
        self._deleted: set[str] = set()

    def notice(self, commit: Commit) -> None:
        """Take note of a change, and collect what it makes collectable."""
        self.track(commit)
        self.collect()

    def track(self, commit: Commit) -> None:
        """Record a change for the next `collect`."""
        record = commit.record
        place = (commit.key, record.namespace, record.name)
        if commit.body is None:
            self._deleted.add(record.uid)
            self._due.extend(self._ownership.drop(place, record.uid))
            # Its namespace may have been waiting for just this object to go.
            self._due.append(record.namespace)
        else:
            owners = commit.body["metadata"].get("ownerReferences") or ()
            left = self._ownership.put(place, record.uid, frozenset(str(owner.get("uid")) for owner in owners))
            self._due.extend([place, *left])

    def collect(self) -> None:
        """Delete the objects that the tracked changes have left without an owner or a namespace."""
        # Called from one of its own writes: what follows from that is in the queue already.
        if self._is_running:
            return
        self._is_running = True
        try:
            while self._due:
                item = self._due.popleft()
                if isinstance(item, str):
                    _terminate_namespace(self._backend, item)
                else:
                    self._judge(item)
        finally:
            self._deleted.clear()
            self._is_running = False

    def _judge(self, place: Place) -> None:
        found = self._find(place)
        if found is None:
            return
        endpoint, record = found
        meta = record.body()["metadata"]
        if endpoint.kind.key == NAMESPACES:
            if meta.get("deletionTimestamp"):
                _terminate_namespace(self._backend, record.name)
        elif meta.get("deletionTimestamp"):
            self._serve_finalizers(endpoint, record, meta)
        elif owners := meta.get("ownerReferences"):
            self._judge_owners(endpoint, record, owners)

    def _find(self, place: Place) -> tuple[Endpoint, Record] | None:
        key, namespace, name = place
        kind = self._backend.catalog.get(key)
        record = self._backend.find(kind.preferred, name, namespace) if kind is not None else None
        return (kind.preferred, record) if kind is not None and record is not None else None

    def _judge_owners(self, endpoint: Endpoint, record: Record, owners: list[Raw]) -> None:
        """Delete an object when the last of its owners is gone, or is waiting for it."""
        if not all(self._can_look_up(endpoint, owner) for owner in owners):
            return  # the real collector retries such an object forever
        found = [(owner, meta) for owner in owners if (meta := self._owner(record, owner)) is not None]
        left = [owner for owner, meta in found if not _is_waiting(meta)]
        if not left:
            # An owner that waits outlives all that is below it, however deep. Without a policy, Jobs and
            # ReplicationControllers would leave their Pods behind.
            policy = "Foreground" if found and self._ownership.dependents(record.uid) else "Background"
            delete(self._backend, endpoint, record, DeleteOptions(uid=record.uid, propagation=policy))
        elif len(left) < len(owners):
            # As the real collector does. Operators see it as an update of the objects that they own.
            self._patch(endpoint, record, {"ownerReferences": left})

    def _can_look_up(self, dependent: Endpoint, owner: Raw) -> bool:
        """Return whether a reference names a served kind, and no namespaced owner of a cluster-scoped object."""
        try:
            kind = self._backend.catalog.endpoint_of(owner).kind
        except NotFound:
            return owner.get("uid") in self._deleted or self._ownership.place_of(str(owner.get("uid"))) is not None
        return dependent.kind.namespaced or not kind.namespaced

    def _owner(self, dependent: Record, reference: Raw) -> Raw | None:
        """Return the metadata of an owner. One in another namespace, or of another name or kind, counts as absent."""
        place = self._ownership.place_of(str(reference.get("uid")))
        found = self._find(place) if place is not None and place[1] in ("", dependent.namespace) else None
        if found is None or (found[0].kind.kind, found[1].name) != (reference.get("kind"), reference.get("name")):
            return None
        meta: Raw = found[1].body()["metadata"]
        return meta

    def _serve_finalizers(self, endpoint: Endpoint, record: Record, meta: Raw) -> None:
        finalizers = meta.get("finalizers") or []
        places = self._ownership.dependents(record.uid)
        dependents = [found for place in places if (found := self._find(place)) is not None]
        if ORPHAN in finalizers:
            for below, dependent in dependents:
                self._disown(below, dependent, record.uid)
            self._patch(endpoint, record, {"finalizers": [name for name in finalizers if name != ORPHAN]})
        elif FOREGROUND in finalizers:
            for below, dependent in dependents:
                theirs = dependent.body()["metadata"]
                if not theirs.get("deletionTimestamp"):
                    self._judge_owners(below, dependent, theirs["ownerReferences"])
            if not self._is_blocked(record.uid):
                self._patch(endpoint, record, {"finalizers": [name for name in finalizers if name != FOREGROUND]})

    def _is_blocked(self, uid: str) -> bool:
        for place in self._ownership.dependents(uid):
            found = self._find(place)
            owners = found[1].body()["metadata"].get("ownerReferences") or () if found is not None else ()
            # Other dependents are deleted as well, but their owner does not wait for them.
            if any(owner.get("uid") == uid and owner.get("blockOwnerDeletion") for owner in owners):
                return True
        return False

    def _disown(self, endpoint: Endpoint, record: Record, uid: str) -> None:
        owners = record.body()["metadata"].get("ownerReferences") or ()
        self._patch(endpoint, record, {"ownerReferences": [owner for owner in owners if owner.get("uid") != uid]})

    def _patch(self, endpoint: Endpoint, record: Record, meta: Raw) -> None:
        namespace = record.namespace or None
        # It may have gone with what was done just before.
        if self._backend.find(endpoint, record.name, namespace) is not None:
            patch(self._backend, endpoint, record.name, namespace, {"metadata": meta}, "merge", _OPTIONS)


def _is_waiting(meta: Raw) -> bool:
    """Return whether an object is being deleted in the foreground."""
    return bool(meta.get("deletionTimestamp")) and FOREGROUND in (meta.get("finalizers") or ())
