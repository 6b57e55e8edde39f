"""
Derive the dynamic kinds of one controller from its cached objects.

So a standby, another shard or a restarted process watches the same kinds without being told. A run can only ask for a
kind in advance, or keep it from expiring.
"""

import contextlib
import functools
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping
from typing import Protocol

from opkit._core.api.body import Raw, identity
from opkit._core.api.resource import Resource, ResourceSelector, TrackedResource
from opkit._core.timing.clock import Clock
from opkit._registry.plan.parts import ControllerPlan, Reference
from opkit._runtime.cache.progress import Scope
from opkit._runtime.dynamic.record import record_key, recorded_kinds, recording
from opkit._runtime.dynamic.waits import Waits
from opkit._runtime.dynamic.watch import DynamicWatch, DynamicWatches, Need
from opkit._runtime.resource.object_reader import ObjectReader
from opkit._runtime.resource.selection import ControllerSelector
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit._runtime.writer import finalizer_list
from opkit._runtime.writer.writer import Writer
from opkit.errors import InvalidValue

# Seconds for which an unused watch stays.
_LINGER = 600.0


class References(Protocol):
    """Provide the results of one function in `@opkit.references("*")`. `AnyReferences` implements this."""

    def update(self, uid: str) -> None: ...

    def hold(self, primary: Raw) -> None: ...

    def release(self, uid: str) -> None: ...

    def places(self, primary: Raw) -> Mapping[ResourceSelector, Collection[Scope]]: ...

    def names_in(self, primary: Raw, resource: Resource, *, with_refused: bool) -> Iterable[tuple[str | None, str]]: ...

    def check(self, primary: Raw) -> None: ...

    def check_allowed(self, primary: Raw, resource: Resource) -> None: ...


class DynamicKinds:
    """Ask API discovery for the kinds that a controller's objects need."""

    def __init__(
        self,
        plan: ControllerPlan,
        references: Mapping[Reference, References],
        *,
        selector: ControllerSelector,
        scheduler: Scheduler,
        resource: TrackedResource,
        all_watches: DynamicWatches,
        clock: Clock,
        operator: str,
    ) -> None:
        self.plan = plan
        self.references = references
        self.record_key = record_key(operator)
        self.watches: dict[tuple[Reference | None, ResourceSelector], DynamicWatch] = {}
        self.named_kinds: Collection[tuple[str, str]] = ()
        """The groups and plurals that the names in `owns` have resolved to."""
        self.waits = Waits(scheduler, clock)
        self._selector = selector
        self._scheduler = scheduler
        self._resource = resource
        self._all_watches = all_watches
        self.kinds_with_children = functools.partial(all_watches.kinds_with_children, resource.current.kind_key)
        self._clock = clock
        self._used: dict[str, list[DynamicWatch]] = {}
        """By UID: the watches that a cached object needs."""
        self._held: dict[str, list[ResourceSelector]] = {}
        """By the UID of each object being handled: the kinds of its children that its record may lack."""
        self.after_success: dict[str, Callable[[], Awaitable[None]]] = {}
        """By the UID of each object being reconciled: what updates its record, once all its groups are known."""

    def covers(self, resource: Resource) -> bool:
        """Return whether a `"*"` in `owns` stands for a kind."""
        return self.plan.owned_any is not None and resource.kind_key not in self.named_kinds

    def update(self, uid: str) -> None:
        """Follow the newest cached body of an object, or its removal from the cache."""
        for function in self.references.values():
            function.update(uid)
        raw = self._selector.store.get(uid)
        after = dict.fromkeys(self._declared(raw) if raw is not None and self._selector.view.matches(raw) else ())
        for watch in self._used.pop(uid, ()):
            if watch in after:
                continue
            if raw is not None and self._may_have_children(uid, watch):
                self.waits.wake(uid)  # to restore the record
            # With `min_interval`, that run may be far off.
            if raw is not None and self._scheduler.runs_here and watch.count_children and watch.count_children(uid):
                after[watch] = None
            else:
                del watch.users[uid]
                self._keep(watch)
        for watch in after:
            watch.users[uid] = None
        if after:
            self._used[uid] = list(after)

    def _may_have_children(self, uid: str, watch: DynamicWatch) -> bool:
        """Return whether an object has a cached child of a kind, or this process may just have written one."""
        if watch.reader is None or watch.count_children is None:
            return False
        if watch.count_children(uid) or watch.kind in self._held.get(uid, ()):
            return True
        return self._scheduler.runs_here and watch.reader.may_lack_objects()

    def watch_of(self, kind: ResourceSelector, reference: Reference | None = None) -> DynamicWatch:
        """Return the watch of a kind, and start it if needed."""
        if (watch := self.watches.get((reference, kind))) is None:
            now = self._clock.now()
            watch = self.watches[reference, kind] = DynamicWatch(reference, kind, started=now, last_used=now)
            self._all_watches.start(self._resource.current.kind_key, watch)
        if not watch.users:
            self._keep(watch)
        return watch

    def _keep(self, watch: DynamicWatch) -> None:
        watch.last_used = self._clock.now()
        if watch.expiry is None:
            watch.expiry = self._clock.call_at(watch.last_used + _LINGER, self._expire, watch, watch.last_used)

    def _expire(self, watch: DynamicWatch, last_used: float) -> None:
        if watch.users:
            watch.expiry = None
        elif watch.last_used != last_used:
            watch.expiry = self._clock.call_at(watch.last_used + _LINGER, self._expire, watch, watch.last_used)
        else:
            del self.watches[watch.reference, watch.kind]
            self._all_watches.stop(self._resource.current.kind_key, watch)

    def close(self) -> None:
        """Stop all watches, because the controller is removed."""
        for watch in self.watches.values():
            if watch.expiry is not None:
                watch.expiry.cancel()
            self._all_watches.stop(self._resource.current.kind_key, watch)
        self.watches.clear()

    def _declared(self, primary: Raw) -> Iterator[DynamicWatch]:
        yield from map(self.watch_of, self._recorded(primary))
        yield from self.referenced(primary)

    def _recorded(self, owner: Raw) -> tuple[ResourceSelector, ...]:
        try:
            return recorded_kinds(owner, self.record_key) if self.plan.owned_any else ()
        except ValueError:
            return ()  # `sync` and the finalizer report it

    def child_needs(self, owner: Raw) -> list[Need]:
        """Return the kinds of which an object may have children."""
        kinds = dict.fromkeys([*self._recorded(owner), *self._held.get(identity(owner), ())])
        namespace = None if self.plan.cross_namespace else owner["metadata"].get("namespace")
        return [Need(self.watch_of(kind), namespace) for kind in kinds]

    def referenced(self, primary: Raw) -> dict[DynamicWatch, Collection[Scope]]:
        """Return the watches of the kinds that an object refers to, each with its namespaces."""
        return {
            self.watch_of(kind, reference): namespaces
            for reference, function in self.references.items()
            for kind, namespaces in function.places(primary).items()
        }

    def needed(self, primary: Raw) -> dict[DynamicWatch, Collection[Scope]]:
        """Return the watches of all kinds that an object needs, each with its namespaces."""
        return {need.watch: [need.namespace] for need in self.child_needs(primary)} | self.referenced(primary)

    def needs(self, primary: Raw) -> list[Need]:
        """Return all kinds and namespaces that an object needs."""
        return [Need(watch, one) for watch, namespaces in self.needed(primary).items() for one in namespaces]

    def readers(self, primary: Raw) -> list[ObjectReader]:
        """Return the readers of the kinds that an object needs, as far as they are watched."""
        return [watch.reader for watch in self.needed(primary) if watch.reader is not None]

    def newest(self, primary: Raw) -> Raw:
        return self._selector.store.get(identity(primary)) or primary

    async def change_record(
        self,
        writer: Writer,
        owner: Raw,
        added: Collection[ResourceSelector],
        removed: Collection[ResourceSelector] = (),
    ) -> Raw:
        """Patch an owner if its record needs that, and return its body. Raises `ValueError` if it can't be stored."""
        patch_of = functools.partial(recording, key=self.record_key, added=added, removed=removed)
        resource, manager = self._resource.current, self._selector.finalizer_manager
        changed = await finalizer_list.change(writer, resource, owner, patch_of, manager)
        if changed is not owner and patch_of(changed) is not None:
            raise InvalidValue(f"the API server has not stored the annotation {self.record_key}; allow it in admission")
        return changed

    async def restore_record(self, writer: Writer, owner: Raw) -> Raw:
        """Record the kinds of an owner's cached children, in case another client has removed them."""
        kinds = self.kinds_with_children(identity(owner)) if self.plan.owned_any else ()
        if not set(kinds).issubset(self._recorded(owner)):
            with contextlib.suppress(ValueError):  # `sync` reports it
                return await self.change_record(writer, owner, kinds)
        return owner

    def hold(self, uid: str, kinds: Collection[ResourceSelector]) -> None:
        """Count further kinds among those of an object's children, until `release`."""
        if kinds:
            self._held.setdefault(uid, []).extend(kinds)

    def release(self, uid: str) -> None:
        """Drop what was kept for one handler call."""
        self.after_success.pop(uid, None)
        self._held.pop(uid, None)
        for function in self.references.values():
            function.release(uid)

    def forget(self, uid: str) -> None:
        self.release(uid)
        for watch in self.watches.values():
            if watch.waiting:
                watch.waiting.pop(uid, None)
