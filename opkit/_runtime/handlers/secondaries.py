"""
Implement the `secondary` argument of handlers, a function that returns the owned or mapped objects of their object.

It never returns an incomplete list, and raises `NotSynced` instead.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable, Collection, Iterable
from typing import Any, Protocol

from opkit._core.api.body import Body, Raw, identity, reference
from opkit._core.api.protocol import Topology
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.crd.objects import Object, ResponseSource, resource_args_of
from opkit._core.reconcile.triggers import Trigger
from opkit._registry.plan.parts import Handler
from opkit._runtime.cache.store import Origin, Store
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.observers.observer import Write
from opkit.errors import ApiError, NotSynced

# Seconds until a failed refresh is repeated, for handlers that catch NotSynced and so are not retried.
_REFRESH_RETRY = 10.0


class ObjectReader(Protocol):
    """Read the objects of one secondary resource for a handler's `secondary()`. `SecondaryReader` implements this."""

    @property
    def resource(self) -> Resource: ...

    def read(self, primary: Raw) -> list[Raw]: ...

    def needs_refresh(self, primary: Raw) -> bool: ...

    async def refresh(self, primary: Raw) -> None: ...

    def release(self, uid: str) -> None: ...

    def forget(self, uid: str) -> None: ...

    def invalidate(self) -> None: ...

    def on_write(self, write: Write, response: Raw | None, primary: str | None) -> None: ...


class SecondariesOwner(Protocol):
    """Define the controller attributes and methods that `secondary()` uses to requeue primary objects."""

    name: str
    store: Store

    def schedule(self, uid: str, after: float, trigger: Trigger, *, afresh: bool = False) -> bool: ...


class Secondaries:
    """Provide the secondary objects of one controller to its handlers."""

    def __init__(
        self,
        controller: SecondariesOwner,
        handlers: Iterable[Handler | None],
        finalizers: Collection[Handler],
        group: list[Secondaries],
        runtime: Runtime,
    ) -> None:
        """
        Set up `secondary()` for one controller, and add this instance to `group`, the list for all controllers of the
        resource.
        """
        self._controller = controller
        self._finalizers = finalizers
        self._group = group
        group.append(self)
        self._runtime = runtime
        self.is_used = any(
            one is not None and ("secondary" in one.arguments or one.takes_all) for one in (*handlers, *finalizers)
        )
        """
        Whether any handler takes the `secondary` argument. If none does, writes to secondary objects need no tracking.
        """
        self._callers: set[Handler] = set()
        self._readers: list[ObjectReader] = []
        self._unserved: dict[ResourceSelector, str | None] = {}
        """
        The declared secondary resources that have no watch, each with the reason; `None` if the server has no such
        resource.
        """
        self._unrefreshed: dict[str, dict[ObjectReader, str]] = {}
        """
        By the UID of each object being reconciled: the secondary resources that may be stale for it, each with the
        reason.
        """
        self._waiting: dict[str, None] = {}
        if self.is_used:
            runtime.writer.listeners.append(self._on_write)

    def attach(self, reader: ObjectReader) -> None:
        """Make a secondary resource available to the `secondary()` function of handlers."""
        self._readers.append(reader)

    def follow(self, declared: Iterable[ResourceSelector], topology: Topology) -> None:
        """Record which of the declared secondary resources the API server does not serve."""
        self._unserved = {one: topology.unresolved.get(one) for one in declared if topology.resource_for(one) is None}
        self.wake()

    def wake(self) -> None:
        """Reconcile the objects whose handlers got `NotSynced`, regardless of their backoff."""
        for member in self._group:
            waiting, member._waiting = member._waiting, {}
            for uid in waiting:
                member._controller.schedule(uid, 0.0, Trigger.SECONDARY, afresh=True)

    def invalidate(self) -> None:
        """Make the next `secondary()` call list from the API server, because the caches may be stale."""
        for reader in self._readers:
            reader.invalidate()

    def forget(self, uid: str) -> None:
        """Forget a primary object's pending `NotSynced` retry and its writes with an unknown outcome."""
        self._waiting.pop(uid, None)
        for reader in self._readers:
            reader.forget(uid)

    @contextlib.asynccontextmanager
    async def prepared(self, primary: Raw, *handlers: Handler | None) -> AsyncIterator[None]:
        """
        List possibly stale secondary objects from the API server before a handler is called, because `secondary()` does
        no I/O.
        """
        uid = identity(primary)
        readers = [reader for member in self._visible_to(handlers[0]) for reader in member._readers]
        problems = self._unrefreshed[uid] = {
            reader: "may be stale in the cache; they are listed from the API server before the next reconcile"
            for reader in readers
            if reader.needs_refresh(primary)
        }
        try:
            # Most handlers with **kwargs never call it, and should not pay for the lists.
            is_needed = any(one and ("secondary" in one.arguments or one in self._callers) for one in handlers)
            for reader in list(problems) if is_needed else ():
                try:
                    await reader.refresh(primary)
                    del problems[reader]
                except ApiError as error:
                    problems[reader] = f"can't be listed: {error}"
            yield
        finally:
            self._unrefreshed.pop(uid, None)
            for reader in readers:
                reader.release(uid)
            if uid not in self._controller.store:
                self.forget(uid)

    def bind(self, handler: Handler, primary: Raw) -> Callable[[str], list[Body]]:
        """Return the `secondary` argument of one handler call: a function that lists the object's related objects."""

        def secondary(resource: str | type[Object]) -> list[Any]:
            self._callers.add(handler)
            found = self._runtime.in_loop(self._read, resource, primary, self._visible_to(handler))
            return [resource(ResponseSource(body)) for body in found] if isinstance(resource, type) else found

        return secondary

    def _visible_to(self, handler: Handler | None) -> list[Secondaries]:
        """
        Return the controllers whose secondary resources a handler can read: its own, or all of them for a finalizer.
        """
        return self._group if handler in self._finalizers else [self]

    def _read(self, resource: str | type[Object], primary: Raw, members: list[Secondaries]) -> list[Body]:
        self._runtime.flush_client_writes()  # an async handler may not have yielded since its write
        available = [reader for member in members for reader in member._readers]
        reasons = {one: reason for member in members for one, reason in member._unserved.items()}
        selector = ResourceSelector.parse(*(resource_args_of(resource) if isinstance(resource, type) else (resource,)))
        readers = [one for one in available if selector.select([one.resource])]
        unserved = [one for one in reasons if one.may_equal(selector)]
        if not readers and not unserved:
            name = self._controller.name
            watched = sorted({one.resource.plural for one in available} | {one.name for one in reasons})
            if not watched:
                raise LookupError(f"{name} watches no secondary resources; name them in owns=[...]")
            raise LookupError(f"{name} does not watch {resource!r} as secondary; it watches: {', '.join(watched)}")
        uid = identity(primary)
        problems = self._unrefreshed.get(uid, {})
        try:
            for one in unserved:
                if (reason := reasons[one]) is not None:
                    raise NotSynced(f"{one} can't be watched yet: {reason}")
            for reader in readers:
                if reader in problems:
                    raise NotSynced(f"{reader.resource.kind_name} {problems[reader]}")
            found = {identity(raw): raw for reader in readers for raw in reader.read(primary)}
        except NotSynced:
            if any(reader in problems or reader.needs_refresh(primary) for reader in readers):
                self._controller.schedule(uid, _REFRESH_RETRY, Trigger.SECONDARY)
            if self._runtime.queue_client is None:
                self._waiting[uid] = None
            raise
        return [Body.of(raw) for raw in sorted(found.values(), key=reference)]

    def _on_write(self, write: Write, response: Raw | None, origin: Origin | None) -> None:
        for selector in self._unserved:
            if selector.select([write.resource]):
                self._unserved[selector] = self._unserved[selector] or ("the resource's CRD has just been installed")
        uid = origin[1] if origin is not None else None
        primary = uid if any(uid in member._controller.store for member in self._group) else None
        for reader in self._readers:
            if reader.resource.kind_key == write.resource.kind_key:
                reader.on_write(write, response, primary)
