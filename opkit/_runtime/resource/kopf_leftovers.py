"""
Report kopf's finalizer on the objects of a kind that no hosted kopf handler serves.

opkit never removes that finalizer, because it may belong to a kopf operator that runs elsewhere.
"""

import asyncio
import contextvars
import dataclasses
import math
from collections.abc import Callable, Collection, Mapping

from opkit._core.api.body import Raw, finalizers, identity, is_deleting, metadata, reference
from opkit._core.api.resource import Resource, TrackedResource
from opkit._core.api.watch import WatchOptions
from opkit._core.timing.clock import Clock
from opkit._leaderelection.leader_state import LeaderState
from opkit._logging import get_logger
from opkit._runtime.cache.store import Store, first_body
from opkit._runtime.resource.finalizers import Finalizers
from opkit._runtime.resource.selection import Selection
from opkit._runtime.writer.field_managers import managers_of_finalizer
from opkit._runtime.writer.kopf_cleanups import KOPF_FINALIZER, KOPF_MANAGER, is_cleaned_up
from opkit._runtime.writer.writer import Writer
from opkit.errors import ApiError

logger = get_logger("opkit.finalizers")

# Seconds that a kopf operator elsewhere has to remove its finalizer, before the deletion is reported.
_WAIT = 5.0

# Minimum seconds between two reports of waiting deletions of one kind.
_INTERVAL = 600.0

# The most finalizer names of one kind whose field manager is looked up.
_MAX_NAMES = 20

# kopf leaves one of these annotations under its prefix, which may be a custom one.
_KOPF_ANNOTATIONS = ("/last-handled-configuration", "/kopf-managed")


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class WatchedVersion:
    """Describe the API version through which an object with kopf's finalizer is watched."""

    resource: TrackedResource
    stores: Mapping[WatchOptions, Store]
    selection: Selection
    finalizers: Finalizers

    def handles(self, raw: Raw) -> bool:
        """Return whether a controller's selector matches an object, and the object is in this replica's shards."""
        return self.selection.is_selected(raw) and self.selection.is_ours(raw)


@dataclasses.dataclass(slots=True)
class _Deletion:
    served: WatchedVersion
    since: float
    is_reported: bool = False


class KopfLeftovers:
    """Warn once about kopf's finalizer on the live objects of one kind, and about the deletions that it blocks."""

    def __init__(
        self,
        declared: Collection[str],
        *,
        kopf_finalizer: str,
        is_hosted: Callable[[Resource], bool],
        writer: Writer,
        clock: Clock,
        leader_state: LeaderState,
    ) -> None:
        """
        Create the reporter. `declared` is a live view of this operator's own finalizer names.

        `is_hosted` returns whether hosted kopf handlers serve a resource.
        """
        self._declared = declared
        self._configured = kopf_finalizer
        self._is_served_by_kopf = is_hosted
        self._writer = writer
        self._clock = clock
        self._leader_state = leader_state
        self._is_kopfs = {KOPF_FINALIZER: False, self._configured: True}
        """By finalizer name: whether it may be left over from this operator's kopf version."""
        self._announced: set[str] = set()
        self._deletions: dict[str, _Deletion] = {}
        self._lookups: dict[str, asyncio.Task[None]] = {}
        self._context = contextvars.copy_context()  # a run's write can start a lookup, which is no part of that run
        self._timer: asyncio.TimerHandle | None = None
        self._reported_at = -math.inf
        self._hosted: bool | None = None
        self._is_closed = False

    def note(self, raw: Raw, served: WatchedVersion) -> None:
        """Check the finalizers of an object that was added to the cache, or that changed during its deletion."""
        name = self._leftover(raw)
        if name is None:
            self._identify_others(raw, served)
        elif self._is_hosted(served.resource.current):
            return
        elif is_deleting(raw):
            deletion = self._deletions.setdefault(identity(raw), _Deletion(served, self._clock.now()))
            if not deletion.is_reported:
                self.check_later()
        elif name not in self._announced and served.handles(raw):
            self._announced.add(name)
            logger.warning(
                "%s %s has kopf's finalizer %s, but no kopf handler of this operator serves that kind. Unless a kopf "
                "operator elsewhere removes it, it blocks the deletion of each object that has it. Remove it with: %s",
                served.resource.current.kind,
                reference(raw),
                name,
                self._command(served, name),
            )

    def forget(self, uid: str) -> None:
        """Stop tracking an object that is no longer cached."""
        self._deletions.pop(uid, None)

    def check_later(self) -> None:
        """Schedule a report of the waiting deletions that this replica handles."""
        if self._deletions and self._timer is None and not self._is_closed:
            due = max(self._clock.now() + _WAIT, self._reported_at + _INTERVAL)
            self._timer = self._clock.call_at(due, self._check)

    def close(self) -> None:
        """Cancel the scheduled report and the lookups."""
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()
        for lookup in self._lookups.values():
            lookup.cancel()

    def _leftover(self, raw: Raw) -> str | None:
        return next((name for name in finalizers(raw) if self._is_kopfs.get(name) and name not in self._declared), None)

    def _is_hosted(self, resource: Resource) -> bool:
        """Return whether hosted kopf watches this kind, and so removes its finalizer itself."""
        if self._hosted is None:
            self._hosted = self._is_served_by_kopf(resource)
        return self._hosted

    def _identify_others(self, raw: Raw, served: WatchedVersion) -> None:
        """Look up, once per name, whether kopf added the unknown finalizers of an object that kopf has handled."""
        names = [name for name in finalizers(raw) if name not in self._is_kopfs and name not in self._declared]
        if not names or len(self._is_kopfs) > _MAX_NAMES or self._is_closed:
            return
        was_handled = any(key.endswith(_KOPF_ANNOTATIONS) for key in metadata(raw).get("annotations") or ())
        if was_handled and not self._is_hosted(served.resource.current) and served.handles(raw):
            for name in names:
                if name not in self._lookups:
                    self._lookups[name] = asyncio.create_task(self._identify(name, raw, served), context=self._context)

    async def _identify(self, name: str, raw: Raw, served: WatchedVersion) -> None:
        try:
            # The cache has no managedFields.
            found = await self._writer.get_live(served.resource.current, raw)
        except ApiError as error:
            logger.debug("Failed to look up the field manager of the finalizer %s: %s", name, error)
            return
        finally:
            del self._lookups[name]
        if name in finalizers(found):
            self._is_kopfs[name] = KOPF_MANAGER in managers_of_finalizer(found, name)
            if self._is_kopfs[name]:
                self._note_cached(served)

    def _note_cached(self, served: WatchedVersion) -> None:
        """Check all cached primary objects for kopf's finalizer."""
        for store in dict.fromkeys(selector.store for selector in served.selection.selectors):
            for uid in store:
                if (raw := store.get(uid)) is not None:
                    self.note(raw, served)

    def _check(self) -> None:
        self._timer, now = None, self._clock.now()
        if not self._leader_state.is_open:
            return
        waiting: list[tuple[_Deletion, Raw, str]] = []
        has_recent = False
        for uid, deletion in self._deletions.items():
            raw = None if deletion.is_reported else first_body(deletion.served.stores.values(), uid)
            if raw is None or (name := self._leftover(raw)) is None or not deletion.served.handles(raw):
                continue
            # The end of a pending cleanup changes the object, which schedules another check.
            if not deletion.served.finalizers.pending(raw):
                if now - deletion.since < _WAIT - 0.01:  # timers may fire slightly early
                    has_recent = True
                else:
                    waiting.append((deletion, raw, name))
        if waiting:
            self._reported_at = now
            for deletion, _, _ in waiting:
                deletion.is_reported = True
            self._report(*waiting[0], others=len(waiting) - 1)
        if has_recent:
            self.check_later()

    def _report(self, deletion: _Deletion, raw: Raw, name: str, *, others: int) -> None:
        served = deletion.served
        if not self._declared or (name == self._configured and is_cleaned_up(raw)):
            remedy = f"run: {self._command(served, name)}"
        elif name != self._configured:
            remedy = (
                f'set settings.kopf.persistence.finalizer = "{name}" in a startup handler, so that opkit calls this '
                f"operator's finalizers for it. Then run: {self._command(served, name)}"
            )
        else:
            # No finalizer applies to this object, but other objects may still need their cleanup.
            remedy = f"run: {self._command(served, name, raw)} --skip-cleanup"
        logger.warning(
            "The deletion of %s %s%s waits for kopf's finalizer %s, but no kopf handler of this operator serves that "
            "kind. Unless the finalizer belongs to a kopf operator elsewhere, %s",
            served.resource.current.kind,
            reference(raw),
            f" (and of {others} more)" if others else "",
            name,
            remedy,
        )

    def _command(self, served: WatchedVersion, name: str, only: Raw | None = None) -> str:
        """Return the command that removes a finalizer from one object, or in all namespaces that are watched."""
        resource = served.resource.current
        namespaces = served.selection.namespaces if only is None else {metadata(only).get("namespace")}
        scope = "" if only is None else f" {metadata(only)['name']}"
        if resource.namespaced:
            scope += " -A" if None in namespaces else f" -n {','.join(sorted(map(str, namespaces)))}"
        renamed = f" --finalizer {name}" if name != KOPF_FINALIZER else ""
        # Without a finalizer of its own, this operator has no cleanup that the command could wait for.
        skip = "" if self._declared else " --skip-cleanup"
        return f"opkit adopt-from-kopf {resource.kind_name}{scope}{renamed} --yes{skip}"
