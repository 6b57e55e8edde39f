"""Hold the caches of each resource, one for each watch selector, and apply the operator's own writes to them."""

from collections.abc import Callable, Sequence

from opkit._core.api.body import Raw, identity
from opkit._core.api.resource import Resource, TrackedResource
from opkit._core.api.watch import WatchOptions
from opkit._runtime.cache.bodies import Budget
from opkit._runtime.cache.informer import Informer
from opkit._runtime.cache.progress import UNKNOWN, version_number
from opkit._runtime.cache.store import Store, WrittenBy
from opkit._runtime.observers.observer import Observer
from opkit._runtime.resource.kind import KindState
from opkit._runtime.writer.caching import WatchedResource


class Caches:
    """Let the writer read and update all caches of one resource."""

    def __init__(self, kind: KindState, now: Callable[[], float], budget: Budget, *, keep_managed_fields: bool) -> None:
        self.informers: dict[WatchOptions, Informer] = {}
        self.stores: dict[WatchOptions, Store] = {}
        self.observer = kind.observer
        self._kind = kind
        self._now = now
        self._budget = budget
        self._keep_managed_fields = keep_managed_fields
        self._writing: dict[tuple[str | None, str], list[list[Informer]]] = {}

    def informer(self, options: WatchOptions) -> Informer:
        """Return the informer with these options. A new one makes the manager start a watch for it."""
        if options not in self.informers:
            store = Store(self._keep_managed_fields, metadata_only=options.metadata_only, budget=self._budget)
            self.stores[options] = store
            self.informers[options] = Informer(options, store, self._now)
        return self.informers[options]

    def remove_if_unused(self, options: WatchOptions) -> None:
        """Remove a dynamic kind's cache that has no listener, which would otherwise keep the responses to writes."""
        if (informer := self.informers.get(options)) is not None and not informer.dependents:
            del self.informers[options], self.stores[options]

    def bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        """Return the newest body with this name from each cache that has it whole. They differ while a watch lags."""
        found = []
        for store in self.stores.values():
            if (raw := store.find(name, namespace, whole=True)) is not None:
                found.append(raw)
        return found

    def partial_bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        """Return the newest body with this name from each cache that has only its metadata."""
        stores = [store for store in self.stores.values() if store.find(name, namespace, whole=True) is None]
        return [raw for store in stores if (raw := store.find(name, namespace)) is not None]

    def unrelated_body(self, name: str, namespace: str | None) -> Raw | None:
        """Return the metadata of an object that no cache has whole, because it is no child."""
        for store in self.stores.values():
            if store.unrelated and store.names().get((namespace, name)) in store.unrelated:
                return None if self.bodies(name, namespace) else store.find(name, namespace)
        return None

    def begin_write(self, name: str, namespace: str | None) -> None:
        informers = list(self.informers.values())  # one that is added during the write must not get `end_write`
        self._writing.setdefault((namespace, name), []).append(informers)
        for informer in informers:
            informer.store.begin_write(name, namespace)

    def end_write(
        self, name: str, namespace: str | None, response: Raw | None, *, written_by: WrittenBy | None, created: bool
    ) -> None:
        begun = self._writing[namespace, name]
        if response is None:
            self._kind.require(name, namespace, UNKNOWN)
        for informer in begun.pop():
            if changes := informer.store.end_write(name, namespace, response, written_by=written_by, created=created):
                informer.dispatch(changes)
            # The next reconcile sees the response, possibly before its watch event arrives.
            for update in informer.indexes if response is not None else ():
                update(identity(response or {}))
        if not begun:
            self._writing.pop((namespace, name), None)

    def mark_stale(self, name: str | None, namespace: str | None, version: float = UNKNOWN) -> None:
        for store in self.stores.values():
            store.mark_stale(name, namespace)
        self._kind.require(name, namespace, version)

    def track(self, found: Sequence[Raw], since: float) -> None:
        """
        Report objects that a handler has read or written to the controllers that watch them.

        `since` is the time when the handler's API call started.
        """
        for raw in found:
            meta = raw.get("metadata") or {}
            if not meta.get("name"):
                continue
            name, version = (meta.get("namespace"), meta["name"]), version_number(raw)
            for informer in self.informers.values():
                if informer.dependents:
                    informer.track(name, raw, since)
                if version is not None and informer.store.keeps_applied_fields:
                    informer.store.note_read(name, version)
            if version is not None and self._kind.primary_stores:
                # No later run may get an older state than this handler.
                self._kind.require(name[1], name[0], version)


class WatchedVersions:
    """Present the caches of several API versions of one kind as one, because an API write must update all of them."""

    def __init__(self, members: Sequence[WatchedResource]) -> None:
        self._members = members

    @property
    def observer(self) -> Observer:
        return self._members[0].observer  # all versions of a kind share one observer

    def bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        return [raw for member in self._members for raw in member.bodies(name, namespace)]

    def partial_bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        return [raw for member in self._members for raw in member.partial_bodies(name, namespace)]

    def unrelated_body(self, name: str, namespace: str | None) -> Raw | None:
        return next(filter(None, (member.unrelated_body(name, namespace) for member in self._members)), None)

    def begin_write(self, name: str, namespace: str | None) -> None:
        for member in self._members:
            member.begin_write(name, namespace)

    def end_write(
        self, name: str, namespace: str | None, response: Raw | None, *, written_by: WrittenBy | None, created: bool
    ) -> None:
        for member in self._members:
            member.end_write(name, namespace, response, written_by=written_by, created=created)

    def mark_stale(self, name: str | None, namespace: str | None, version: float = UNKNOWN) -> None:
        for member in self._members:
            member.mark_stale(name, namespace, version)

    def track(self, found: Sequence[Raw], since: float) -> None:
        for member in self._members:
            member.track(found, since)


class CacheLookup:
    def __init__(self) -> None:
        self._watched: list[tuple[TrackedResource, Caches]] = []
        self._dynamic: list[tuple[TrackedResource, Caches]] = []
        self._found: dict[tuple[str, str, str], WatchedResource | None] = {}

    def add(self, resource: TrackedResource, caches: Caches, *, is_dynamic: bool = False) -> None:
        (self._dynamic if is_dynamic else self._watched).append((resource, caches))

    def remove(self, caches: Caches) -> None:
        self._watched = [entry for entry in self._watched if entry[1] is not caches]
        self.invalidate()

    def invalidate(self) -> None:
        """Forget the earlier results, because the watched resources or their API versions are about to change."""
        self._found.clear()

    def get(self, resource: Resource) -> WatchedResource | None:
        """Return the caches of the same API version of a resource, or else those of all its versions."""
        # Each write looks it up several times, and a tuple is hashed and compared faster than a dataclass.
        key = (resource.group, resource.version, resource.plural)
        try:
            return self._found[key]
        except KeyError:
            found = self._found[key] = self._look_up(resource)
            return found

    def _look_up(self, resource: Resource) -> WatchedResource | None:
        dynamic = [(one, caches) for one, caches in self._dynamic if caches.informers]
        found = _closest(resource, self._watched) + _closest(resource, dynamic)
        return found[0] if len(found) == 1 else WatchedVersions(found) if found else None


def _closest(resource: Resource, watched: Sequence[tuple[TrackedResource, Caches]]) -> list[Caches]:
    kind = [(one.current, caches) for one, caches in watched if one.current.kind_key == resource.kind_key]
    return [caches for one, caches in kind if one.version == resource.version] or [caches for _, caches in kind]
