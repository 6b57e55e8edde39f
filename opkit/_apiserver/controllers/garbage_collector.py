"""
Delete the dependents of deleted owners, and the contents of deleted namespaces.

The collector is optional, because a bare API server has none. It makes ordinary writes as `kube-controller-manager`,
and queues the work that those writes cause. They pass admission, and are retried if a webhook rejects them.
"""

import functools
from collections import deque
from collections.abc import Callable, Iterable

from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.storage import Commit, Key
from opkit._apiserver.webhooks.exchange import Exchange, service_account
from opkit._apiserver.writes.context import NAMESPACES, WriteContext
from opkit._apiserver.writes.delete import FOREGROUND, ORPHAN, delete, is_protected
from opkit._apiserver.writes.options import DeleteOptions, Options
from opkit._apiserver.writes.update import patch, replace
from opkit._core.api.body import Raw
from opkit.errors import ApiError, NotFound

ObjectKey = tuple[Key, str, str]
"""The key of a stored object: its (API group, plural), namespace and name."""


class OwnerIndex:
    """Index owners and dependents. Owners are identified by UID."""

    def __init__(self) -> None:
        self._owners: dict[ObjectKey, frozenset[str]] = {}
        self._dependents: dict[str, set[ObjectKey]] = {}
        self._keys_by_uid: dict[str, ObjectKey] = {}

    def put(self, object_key: ObjectKey, uid: str, owners: frozenset[str]) -> list[ObjectKey]:
        """
        Record an object's owner UIDs, and return the keys of the owners that it no longer has.

        The foreground deletion of such an owner may have been waiting for this object.
        """
        before = self._link(object_key, owners)
        self._keys_by_uid[uid] = object_key
        return [self._keys_by_uid[owner] for owner in sorted(before - owners) if owner in self._keys_by_uid]

    def drop(self, object_key: ObjectKey, uid: str) -> list[ObjectKey]:
        """Remove a deleted object, and return the keys of its dependents followed by those of its owners."""
        owners = self._link(object_key, frozenset())
        self._keys_by_uid.pop(uid, None)
        # Sort, because set order varies between processes.
        dependents = sorted(self._dependents.pop(uid, ()))
        return dependents + [self._keys_by_uid[owner] for owner in sorted(owners) if owner in self._keys_by_uid]

    def key_of(self, uid: str) -> ObjectKey | None:
        return self._keys_by_uid.get(uid)

    def dependents(self, uid: str) -> list[ObjectKey]:
        """Return the sorted keys of the objects that have this UID as an owner."""
        return sorted(self._dependents.get(uid, ()))

    def _link(self, object_key: ObjectKey, owners: frozenset[str]) -> frozenset[str]:
        """Replace an object's owner UIDs in the index, and return the previous ones."""
        before = self._owners.pop(object_key, frozenset())
        for uid in before - owners:
            self._dependents.get(uid, set()).discard(object_key)
        if owners:
            self._owners[object_key] = owners
            for uid in owners:
                self._dependents.setdefault(uid, set()).add(object_key)
        return before


def _terminate_namespace(context: WriteContext, name: str) -> None:
    """Delete the contents of a terminating namespace, and finalize it once it is empty."""
    namespace = context.namespace(name)
    if namespace is None or not namespace.body()["metadata"].get("deletionTimestamp"):
        return

    def empty(endpoint: Endpoint) -> None:
        for record in context.records(endpoint, name):
            # Skip objects that an earlier deletion removed or changed.
            if context.find(endpoint, record.name, name) is record:
                # Without a policy, Jobs and ReplicationControllers would leave their Pods behind.
                delete(context, endpoint, record, DeleteOptions(uid=record.uid, propagation="Background"))

    _do_all(functools.partial(empty, kind.preferred) for kind in context.catalog.stored() if kind.namespaced)
    if _is_empty(context, name):
        _finalize(context, name)


def _do_all(steps: Iterable[Callable[[], None]]) -> None:
    """Take independent steps, even if a webhook rejects some, and then raise the first error."""
    rejections = []
    for step in steps:
        try:
            step()
        except ApiError as error:
            rejections.append(error)
    if rejections:
        raise rejections[0]


def _is_empty(context: WriteContext, name: str) -> bool:
    kinds = [kind for kind in context.catalog.stored() if kind.namespaced]
    return not any(next(context.storage[kind.key].all(name), None) for kind in kinds)


def _finalize(context: WriteContext, name: str) -> None:
    endpoint = context.catalog[NAMESPACES].preferred
    body = endpoint.decode(context.get(endpoint, name))
    body["spec"] = {**body.get("spec", {}), "finalizers": []}
    replace(context, endpoint, name, None, body, Options(subresource="finalize"))


_OPTIONS = Options(manager="kube-controller-manager")
_COLLECTOR = service_account("kube-system", "generic-garbage-collector")
_NAMESPACE_CONTROLLER = service_account("kube-system", "namespace-controller")

# The delay in seconds before a rejected write is retried doubles from the first to the last.
_FIRST_RETRY, _LAST_RETRY = 1.0, 16.0


class GarbageCollector:
    """Track owner references, and delete objects whose owners or namespaces are deleted."""

    def __init__(self, context: WriteContext) -> None:
        self._context = context
        self._ownership = OwnerIndex()
        # Objects to check, and names of namespaces that changed or in which an object was deleted.
        self._due: deque[ObjectKey | str] = deque()
        self._is_running = False
        # The UIDs deleted since the last collection. Their CRDs may have gone with them.
        self._deleted: set[str] = set()
        # The items that wait for a webhook, and those whose responses have arrived.
        self._waiting: set[ObjectKey | str] = set()
        self._resumed: dict[ObjectKey | str, Exchange[None]] = {}
        # The rejected items that wait for a retry, and their last delays.
        self._scheduled: set[ObjectKey | str] = set()
        self._retries: dict[ObjectKey | str, float] = {}

    def on_commit(self, commit: Commit) -> None:
        """Update the owner index for a stored change, and delete the objects that the change left without an owner."""
        self.track(commit)
        self.collect()

    def track(self, commit: Commit) -> None:
        """Update the owner index for a stored change, and queue the affected objects for the next `collect` call."""
        record = commit.record
        object_key = (commit.key, record.namespace, record.name)
        if commit.body is None:
            self._deleted.add(record.uid)
            self._due.extend(self._ownership.drop(object_key, record.uid))
            # Its namespace may have been waiting for just this object to go.
            self._due.append(record.namespace)
        else:
            owners = commit.body["metadata"].get("ownerReferences") or ()
            left = self._ownership.put(object_key, record.uid, frozenset(str(owner.get("uid")) for owner in owners))
            self._due.extend([object_key, *left])
            if commit.key == NAMESPACES:
                self._due.append(record.name)

    def restore(self, commit: Commit) -> None:
        """Track an object from a state file. A live Namespace is not collected on loading, even without its owner."""
        self.track(commit)
        # A state file can have such a Namespace, with contents that no one means to lose.
        if commit.key == NAMESPACES and commit.body and not commit.body["metadata"].get("deletionTimestamp"):
            self._due.remove((commit.key, "", commit.record.name))

    def collect(self) -> None:
        """Delete the objects that `track` queued, if their owners are gone or their namespace is terminating."""
        # Reentered from our own write, whose follow-up work is already queued.
        if self._is_running:
            return
        self._is_running = True
        try:
            while self._due:
                self._process(self._due.popleft())
        finally:
            if not self._waiting:
                self._deleted.clear()
            self._is_running = False

    def _process(self, item: ObjectKey | str) -> None:
        """Handle one queued item, or set it aside until the webhooks that it needs have responded."""
        if isinstance(item, str):
            step, user = functools.partial(_terminate_namespace, self._context, item), _NAMESPACE_CONTROLLER
        else:
            step, user = functools.partial(self._check, item), _COLLECTOR
        dispatcher = self._context.webhooks.dispatcher
        if dispatcher.transport is None:
            step()
            return
        if item in self._waiting:
            return
        exchange = self._resumed.pop(item, None) or Exchange(dispatcher, step, user)
        if not exchange.attempt():
            self._waiting.add(item)
            exchange.send(functools.partial(self._resume, item, exchange))
        elif not isinstance(exchange.error, ApiError):
            self._retries.pop(item, None)
            exchange.result()
        elif item not in self._scheduled:
            delay = self._retries[item] = min(_LAST_RETRY, 2 * self._retries.get(item, _FIRST_RETRY / 2))
            self._scheduled.add(item)
            dispatcher.transport.after(delay, functools.partial(self._retry, item))

    def _resume(self, item: ObjectKey | str, exchange: Exchange[None]) -> None:
        self._waiting.discard(item)
        self._resumed[item] = exchange
        self._due.append(item)
        self.collect()

    def _retry(self, item: ObjectKey | str) -> None:
        self._scheduled.discard(item)
        self._due.append(item)
        self.collect()

    def _check(self, object_key: ObjectKey) -> None:
        found = self._find(object_key)
        if found is None:
            return
        endpoint, record = found
        meta = record.body()["metadata"]
        if meta.get("deletionTimestamp"):
            self._handle_finalizers(endpoint, record, meta)
        elif owners := meta.get("ownerReferences"):
            self._check_owners(endpoint, record, owners)

    def _find(self, object_key: ObjectKey) -> tuple[Endpoint, Record] | None:
        key, namespace, name = object_key
        kind = self._context.catalog.get(key)
        record = self._context.find(kind.preferred, name, namespace) if kind is not None else None
        return (kind.preferred, record) if kind is not None and record is not None else None

    def _check_owners(self, endpoint: Endpoint, record: Record, owners: list[Raw]) -> None:
        """Delete an object if all of its owners are gone or are being deleted in the foreground."""
        if not all(self._can_resolve(endpoint, owner) for owner in owners):
            return  # the real collector retries such an object forever
        found = [(owner, meta) for owner in owners if (meta := self._owner(record, owner)) is not None]
        left = [owner for owner, meta in found if not _is_deleting_in_foreground(meta)]
        if not left:
            if is_protected(endpoint.kind, record.name):
                return  # the real collector retries this deletion forever, too
            # Foreground deletion waits for all transitive dependents. Without a policy, Jobs and ReplicationControllers
            # would orphan their Pods.
            policy = "Foreground" if found and self._ownership.dependents(record.uid) else "Background"
            delete(self._context, endpoint, record, DeleteOptions(uid=record.uid, propagation=policy))
        elif len(left) < len(owners):
            # Remove the dangling references, as the real collector does. Operators see this as an update.
            self._patch(endpoint, record, {"ownerReferences": left})

    def _can_resolve(self, dependent: Endpoint, owner: Raw) -> bool:
        """
        Return whether an owner reference can be resolved.

        Its kind must be known, and a cluster-scoped object can't have a namespaced owner.
        """
        try:
            kind = self._context.catalog.endpoint_of(owner).kind
        except NotFound:
            return owner.get("uid") in self._deleted or self._ownership.key_of(str(owner.get("uid"))) is not None
        return dependent.kind.namespaced or not kind.namespaced

    def _owner(self, dependent: Record, reference: Raw) -> Raw | None:
        """
        Return the metadata of the object that an owner reference points to.

        Returns `None` if that object is gone, is in another namespace, or has another name or kind than the reference.
        """
        object_key = self._ownership.key_of(str(reference.get("uid")))
        found = (
            self._find(object_key) if object_key is not None and object_key[1] in ("", dependent.namespace) else None
        )
        if found is None or (found[0].kind.kind, found[1].name) != (reference.get("kind"), reference.get("name")):
            return None
        meta: Raw = found[1].body()["metadata"]
        return meta

    def _handle_finalizers(self, endpoint: Endpoint, record: Record, meta: Raw) -> None:
        finalizers = meta.get("finalizers") or []
        object_keys = self._ownership.dependents(record.uid)
        dependents = [found for object_key in object_keys if (found := self._find(object_key)) is not None]
        if ORPHAN in finalizers:
            for below, dependent in dependents:
                self._disown(below, dependent, record.uid)
            self._patch(endpoint, record, {"finalizers": [name for name in finalizers if name != ORPHAN]})
        elif FOREGROUND in finalizers:
            for below, dependent in dependents:
                theirs = dependent.body()["metadata"]
                if theirs.get("deletionTimestamp"):
                    continue
                try:
                    self._check_owners(below, dependent, theirs["ownerReferences"])
                except ApiError:
                    # Retry it on its own, because its owner may not wait for it.
                    self._due.append((below.kind.key, dependent.namespace, dependent.name))
            if not self._is_blocked(record.uid):
                self._patch(endpoint, record, {"finalizers": [name for name in finalizers if name != FOREGROUND]})

    def _is_blocked(self, uid: str) -> bool:
        for object_key in self._ownership.dependents(uid):
            found = self._find(object_key)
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
        # The previous step may have deleted the object.
        if self._context.find(endpoint, record.name, namespace) is not None:
            patch(self._context, endpoint, record.name, namespace, {"metadata": meta}, "merge", _OPTIONS)


def _is_deleting_in_foreground(meta: Raw) -> bool:
    return bool(meta.get("deletionTimestamp")) and FOREGROUND in (meta.get("finalizers") or ())
