"""
Finalizers: put on before the reconcile handler, run and taken off while the object is being deleted.

Expected flow (semantics: 8.2, 8.5, 8.6):

1. `attach` appends the missing ones with one JSON patch that holds only for the version it was made for.
2. Once the object is marked for deletion, ours run in declared order, whatever else stands in its list.
3. Each is taken off by a patch of its own right after it succeeded, and a restart goes on with the first left.

Guarantees: never attached to an object that is being deleted; never a PUT, and no foreign finalizer is touched; a
cleanup that succeeded is not run again because its removal met a conflict; a removal that was begun is not cut
short by a shutdown. Not guaranteed: that a cleanup runs only once across a crash between its success and its
removal. So cleanups have to be idempotent.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Sequence

from opkit._core.api.body import Raw, finalizers, identity, is_deleting
from opkit._core.api.resource import ServedAs
from opkit._registry.plan.parts import Finalizer
from opkit._runtime.writer import finalizer_list
from opkit._runtime.writer.writer import ObjectGone, Writer

# Removals that are remembered for the other versions of the kind, whose streams have not shown them yet.
_REMEMBERED = 10_000


class Cleanups:
    """Which cleanups of which objects are done: shared by all versions of a kind."""

    def __init__(self) -> None:
        self.succeeded: set[tuple[str, str]] = set()
        self._removed: dict[tuple[str, str], None] = {}

    def remove(self, raw: Raw, name: str) -> None:
        """The finalizer is off. While the object is being deleted, it can't come back."""
        done = (identity(raw), name)
        self.succeeded.discard(done)
        if is_deleting(raw):
            self._removed[done] = None
            while len(self._removed) > _REMEMBERED:
                del self._removed[next(iter(self._removed))]

    def is_done(self, raw: Raw, name: str) -> bool:
        done = (identity(raw), name)
        return done in self.succeeded or (done in self._removed and is_deleting(raw))

    def forget(self, uid: str) -> None:
        """The object is gone."""
        for done in [done for done in (*self.succeeded, *self._removed) if done[0] == uid]:
            self.succeeded.discard(done)
            self._removed.pop(done, None)


class Finalizers:
    """The declared finalizers of one resource."""

    def __init__(
        self,
        resource: ServedAs,
        declared: Collection[Finalizer],
        writer: Writer,
        cleanups: Cleanups | None = None,
    ) -> None:
        self.declared = tuple(declared)
        self._names = frozenset(finalizer.name for finalizer in declared)
        self._resource = resource
        self._writer = writer
        self._cleanups = cleanups or Cleanups()
        self._removals: set[asyncio.Task[Raw | None]] = set()

    def of(self, raw: Raw) -> list[Finalizer]:
        """Those of ours that stand on the object, in declared order."""
        present = finalizers(raw)
        return [finalizer for finalizer in self.declared if finalizer.name in present]

    def missing(self, raw: Raw, wants: Callable[[Finalizer, Raw], bool]) -> list[str]:
        """Names of those that belong on the object and do not stand there yet."""
        present = finalizers(raw)
        return [f.name for f in self.declared if f.name not in present and wants(f, raw)]

    async def attach(self, raw: Raw, names_for: Callable[[Raw], Collection[str]], manager: str) -> Raw:
        """
        Append the finalizers that `names_for` finds missing; gives the body to go on with, which may be being deleted.

        Raises `ObjectGone`, and `ApiError` if the server refuses for good.
        """
        return await finalizer_list.append(self._writer, self._resource.now, raw, names_for, manager)

    async def detach(self, raw: Raw, name: str, manager: str) -> Raw | None:
        """
        Take a finalizer off; gives the body that is left, `None` if the object is gone with it.

        Goes on to its end even if the caller is cancelled. Raises `ApiError` if the server refuses for good.
        """
        self._cleanups.succeeded.add((identity(raw), name))
        removal = asyncio.get_running_loop().create_task(self._detach(raw, name, manager), name=f"removal of {name}")
        self._removals.add(removal)  # the loop itself keeps only weak references
        removal.add_done_callback(self._removals.discard)
        return await asyncio.shield(removal)

    async def _detach(self, raw: Raw, name: str, manager: str) -> Raw | None:
        try:
            left = await finalizer_list.remove(self._writer, self._resource.now, raw, name, manager)
        except ObjectGone:
            left = None
        self._cleanups.remove(raw, name)
        # With the last finalizer the server deletes the object, though its answer still shows it.
        return left if left is not None and (finalizers(left) or not is_deleting(left)) else None

    def has_succeeded(self, raw: Raw, name: str) -> bool:
        """Whether this cleanup has succeeded, and only its removal is missing."""
        return self._cleanups.is_done(raw, name)

    async def strip(self, raw: Raw, manager: str, only: Collection[str] | None = None) -> None:
        """Remove our finalizers, or `only` these, without calling them. Raises `ApiError`."""
        body: Raw | None = raw
        for finalizer in self.of(raw):
            if body is not None and (only is None or finalizer.name in only):
                body = await self.detach(body, finalizer.name, manager)

    def removals(self) -> Sequence[asyncio.Task[Raw | None]]:
        """Those that are under way."""
        return tuple(self._removals)
