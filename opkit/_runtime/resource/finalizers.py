"""
Attach finalizers before a reconcile, and remove them during deletion.

1. `attach` appends the missing finalizers with one JSON patch that is conditional on the resource version.
2. Once the object is marked for deletion, their handlers run in declaration order, regardless of other finalizers.
3. When a handler succeeds, its finalizer is removed by its own patch, so a restart continues with the next one.

Finalizers are never attached to an object that is being deleted, and those of other controllers are never changed. A
conflict during removal does not repeat the cleanup, and a shutdown does not interrupt a removal. A crash between a
cleanup and its removal does repeat it, so cleanups must be idempotent. See rule 8.6 in the specification.

A terminating object that has kopf's finalizer *inherits* the declared finalizers that it never got: their handlers run
as if they were attached, and an annotation records their success.
"""

import asyncio
from collections.abc import Callable, Collection, Sequence

from opkit._core.api.body import Raw, finalizers, identity, is_deleting
from opkit._core.api.resource import TrackedResource
from opkit._core.bounded_dict import BoundedDict
from opkit._core.config.settings import Settings
from opkit._registry.plan.parts import Finalizer
from opkit._runtime.writer import finalizer_list
from opkit._runtime.writer.kopf_cleanups import KOPF_FINALIZER, recorded_cleanups
from opkit._runtime.writer.writer import ObjectGone, Writer

# Removals to remember for other API versions of the kind, whose watches may lag.
_REMEMBERED = 10_000


def kopf_finalizer_of(settings: Settings) -> str:
    """Return the name of kopf's finalizer, without importing kopf."""
    kopf = settings.touched_kopf
    return KOPF_FINALIZER if kopf is None else str(kopf.persistence.finalizer)


class FinalizerResults:
    """Record which finalizer handlers have succeeded for each object, across all API versions of a kind."""

    def __init__(self) -> None:
        self.succeeded: set[tuple[str, str]] = set()
        self._removed: BoundedDict[tuple[str, str], None] = BoundedDict(_REMEMBERED)

    def remove(self, raw: Raw, name: str) -> None:
        """Record a finalizer's removal, so that a lagging watch of another version won't run it again."""
        done = (identity(raw), name)
        self.succeeded.discard(done)
        if is_deleting(raw):
            self._removed[done] = None

    def is_done(self, raw: Raw, name: str) -> bool:
        done = (identity(raw), name)
        return done in self.succeeded or (done in self._removed and is_deleting(raw))

    def is_removed(self, raw: Raw, name: str) -> bool:
        """Return whether this process has removed a finalizer from a terminating object."""
        return (identity(raw), name) in self._removed

    def repeat(self, uid: str) -> None:
        """Have the handlers of an object's remaining finalizers called again."""
        self.succeeded -= {done for done in self.succeeded if done[0] == uid}

    def forget(self, uid: str) -> None:
        """Forget which finalizer handlers have succeeded for a deleted object."""
        for done in [done for done in (*self.succeeded, *self._removed) if done[0] == uid]:
            self.succeeded.discard(done)
            self._removed.pop(done, None)


class Finalizers:
    def __init__(
        self,
        resource: TrackedResource,
        declared: Collection[Finalizer],
        writer: Writer,
        cleanups: FinalizerResults | None = None,
        *,
        kopf_finalizer: str = KOPF_FINALIZER,
        applies: Callable[[Finalizer, Raw], bool] = lambda finalizer, raw: False,
    ) -> None:
        """Create the component. `applies` returns whether a reconcile would attach a finalizer to an object."""
        self.declared = tuple(declared)
        self._names = frozenset(finalizer.name for finalizer in declared)
        # An operator that declares kopf's name for a finalizer of its own has taken it over.
        self.kopf_finalizer = None if kopf_finalizer in self._names else kopf_finalizer
        self._applies = applies
        self._resource = resource
        self._writer = writer
        self._cleanups = cleanups or FinalizerResults()
        self._removals: set[asyncio.Task[Raw | None]] = set()

    def of(self, raw: Raw) -> list[Finalizer]:
        """Return the finalizers of this operator that an object has, in declaration order."""
        present = finalizers(raw)
        return [finalizer for finalizer in self.declared if finalizer.name in present]

    def inherited(self, raw: Raw) -> list[Finalizer]:
        """Return the finalizers that a terminating object never got, and for which kopf's finalizer stands in."""
        if not self.is_held_by_kopf(raw):
            return []
        record = recorded_cleanups(raw)
        return [
            finalizer
            for finalizer in self.unattached(raw)
            if not record.get(finalizer.name) and not self._cleanups.is_removed(raw, finalizer.name)
        ]

    def pending(self, raw: Raw) -> list[Finalizer]:
        """Return the attached and the inherited finalizers of an object, in declaration order."""
        attached = self.of(raw)
        if not (inherited := self.inherited(raw)):
            return attached
        return [finalizer for finalizer in self.declared if finalizer in attached or finalizer in inherited]

    def unattached(self, raw: Raw) -> list[Finalizer]:
        """Return the finalizers that a reconcile by any of the resource's controllers would attach to an object."""
        present = finalizers(raw)
        return [one for one in self.declared if one.name not in present and self._applies(one, raw)]

    def record(self, raw: Raw, name: str) -> dict[str, bool] | None:
        """Return an object's cleanup record after a finalizer has succeeded, or `None` if it needs no new record."""
        if name not in self._names or not self.is_held_by_kopf(raw):
            return None
        before = recorded_cleanups(raw)
        if before.get(name) or (name not in finalizers(raw) and self._cleanups.is_removed(raw, name)):
            return None
        # The pending ones tell `opkit adopt-from-kopf` to wait. Other operators' entries are kept.
        kept = {key: done for key, done in before.items() if done or key not in self._names}
        return {finalizer.name: False for finalizer in self.pending(raw)} | kept | {name: True}

    def is_held_by_kopf(self, raw: Raw) -> bool:
        return is_deleting(raw) and self.kopf_finalizer in finalizers(raw)

    def missing(self, raw: Raw, wants: Callable[[Finalizer, Raw], bool]) -> list[str]:
        """Return the names of the finalizers that apply to an object but are not attached yet."""
        present = finalizers(raw)
        return [f.name for f in self.declared if f.name not in present and wants(f, raw)]

    async def attach(self, raw: Raw, names_for: Callable[[Raw], Collection[str]], manager: str) -> Raw:
        """
        Append the finalizers that `names_for` returns, and return the newest body, which may be marked for deletion.

        Raises `ObjectGone`, or `ApiError` if the patch keeps failing.
        """
        return await finalizer_list.append(self._writer, self._resource.current, raw, names_for, manager)

    async def detach(self, raw: Raw, name: str, manager: str) -> Raw | None:
        """
        Remove a finalizer, and return the resulting body, or `None` if that deleted the object.

        The removal finishes even if the caller is cancelled. Raises `ApiError` if the patch keeps failing.
        """
        self._cleanups.succeeded.add((identity(raw), name))
        return await self._remove(raw, name, manager)

    async def _remove(self, raw: Raw, name: str, manager: str) -> Raw | None:
        removal = asyncio.get_running_loop().create_task(self._detach(raw, name, manager), name=f"removal of {name}")
        self._removals.add(removal)  # the loop itself keeps only weak references
        removal.add_done_callback(self._removals.discard)
        removal.add_done_callback(lambda task: task.cancelled() or task.exception())  # its caller may be gone by then
        return await asyncio.shield(removal)

    async def _detach(self, raw: Raw, name: str, manager: str) -> Raw | None:
        try:
            left = await finalizer_list.remove(self._writer, self._resource.current, raw, name, manager, self.record)
        except ObjectGone:
            left = None
        self._cleanups.remove(raw, name)
        # Removing the last finalizer deletes the object, although the response still contains it.
        return left if left is not None and (finalizers(left) or not is_deleting(left)) else None

    def has_succeeded(self, raw: Raw, name: str) -> bool:
        """Return whether a finalizer's handler has already succeeded for an object, so that it need not run again."""
        return self._cleanups.is_done(raw, name)

    async def strip(self, raw: Raw, manager: str, only: Collection[str] | None = None) -> None:
        """
        Remove this operator's finalizers (or those in `only`) from an object without calling their handlers.

        Raises `ApiError`.
        """
        body: Raw | None = raw
        for finalizer in self.of(raw):
            if body is not None and (only is None or finalizer.name in only):
                body = await self._remove(body, finalizer.name, manager)

    def removals(self) -> Sequence[asyncio.Task[Raw | None]]:
        return tuple(self._removals)
