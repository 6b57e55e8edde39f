"""
Give each run a state of its object that is at least as new as any that this operator has acted on or produced.

That is normally the cached body. See rules 1.17 and 7.28 in the specification.
"""

import asyncio
import contextlib

from opkit._core.api.body import Raw, identity, is_deleting, reference
from opkit._core.api.resource import TrackedResource
from opkit._leaderelection.leader_state import LeaderState
from opkit._logging import get_logger
from opkit._runtime.cache.store import Store
from opkit._runtime.resource.finalizers import Finalizers
from opkit._runtime.resource.kind import KindState
from opkit._runtime.resource.selection import Selection
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit.errors import ApiError, is_not_leading

logger = get_logger("opkit.objects")

LAST_PATCH = 2.0
"""The seconds for delivering an unsent patch after a run was cancelled, and at shutdown."""

# Seconds for which a finished run keeps its object from other processes, in order to deliver its patch.
_PATCH_BEFORE_HANDOVER = 60.0

# Seconds between attempts to deliver a patch outside a run: at first, and at most.
_FIRST_PAUSE, _LONGEST_PAUSE = 0.25, 5.0


class CurrentState:
    """Decide for one controller whether a cached object is current enough for a handler, and make it so if not."""

    def __init__(
        self,
        resource: TrackedResource,
        store: Store,
        *,
        kind: KindState,
        selection: Selection,
        finalizers: Finalizers,
        writer: Writer,
        leader_state: LeaderState,
    ) -> None:
        self.unsent = kind.unsent
        self._resource = resource
        self._store = store
        self._kind = kind
        self._selection = selection
        self._finalizers = finalizers
        self._writer = writer
        self._leader_state = leader_state

    async def of(self, cached: Raw) -> Raw:
        """Return the state of an object for its next run. Raises `ObjectGone`, or another `ApiError`."""
        uid, raw, unsent = identity(cached), cached, self.unsent
        if self._may_be_outdated(uid, cached):
            raw = await self._writer.refresh(self._resource.current, cached)
        if uid in unsent:
            try:
                raw = await unsent.deliver(self._resource.current, raw)
            except ApiError as error:
                # A failing patch must not block a deletion. The finalizers see it applied to their body.
                if not is_deleting(raw) or is_not_leading(error):
                    raise
        if len(self._kind.primary_stores) > 1:
            self._kind.note_seen(raw)  # another controller's watch may lag behind this run
        return raw

    def _may_be_outdated(self, uid: str, cached: Raw) -> bool:
        return (
            uid in self.unsent
            or self._store.freshness.is_outdated(cached)
            # A cleanup can't be undone, and the name may belong to a successor by now.
            or (is_deleting(cached) and bool(self._finalizers.pending(cached)))
        )

    def has_only_patches_left(self, uid: str) -> bool:
        """Return whether a terminating object has unsent patches, but no handler whose run would deliver them."""
        raw = self._store.get(uid)
        return uid in self.unsent and raw is not None and is_deleting(raw) and not self._finalizers.pending(raw)

    def _may_run_elsewhere(self, uid: str) -> bool:
        return (raw := self._store.get(uid)) is None or not self._selection.is_ours(raw)

    async def flush_if_leaving(self, uid: str) -> None:
        """Try to deliver an object's unsent patches now, unless its next run will be in this process."""
        if self._may_run_elsewhere(uid):
            await self.flush(uid, _PATCH_BEFORE_HANDOVER)

    async def flush(self, uid: str, within: float) -> None:
        """Try for `within` seconds to deliver an object's unsent patches, because another process may run it next."""
        unsent, pause, leader = self.unsent, _FIRST_PAUSE, self._leader_state
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(within):
                while (known := unsent.body_of(uid)) is not None and leader.is_held_since(leader.period_of(uid)):
                    try:
                        resource = self._resource.current
                        await unsent.deliver(resource, await self._writer.refresh(resource, known))
                    except ObjectGone:
                        unsent.forget(uid)
                    except ApiError as error:
                        logger.debug("Failed to send the patch of an earlier run of %s: %s", reference(known), error)
                        await asyncio.sleep(pause)
                        pause = min(2 * pause, _LONGEST_PAUSE)
