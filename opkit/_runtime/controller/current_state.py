"""
Give each run a state of its object that is at least as new as any that this operator has acted on or produced.

That is normally the cached body. See rules 1.17 and 7.28 in docs/reference/guarantees.md.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging

from opkit._core.api.body import Raw, identity, is_deleting, reference
from opkit._core.api.resource import TrackedResource
from opkit._core.config.settings import Role
from opkit._runtime.cache.store import Store
from opkit._runtime.controller.finalizers import Finalizers
from opkit._runtime.controller.kind import KindState
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.writer.writer import ObjectGone
from opkit.errors import ApiError, is_not_leading

logger = logging.getLogger("opkit.objects")

LAST_PATCH = 2.0
"""The seconds for delivering an unsent patch after a run was cancelled, and at shutdown."""

# Seconds between attempts to deliver a patch outside a run: at first, and at most.
_FIRST_PAUSE, _LONGEST_PAUSE = 0.25, 5.0


class CurrentState:
    """Decide for one controller whether a cached object is current enough for a handler, and make it so if not."""

    def __init__(
        self, resource: TrackedResource, store: Store, kind: KindState, finalizers: Finalizers, runtime: Runtime
    ) -> None:
        self._resource = resource
        self._store = store
        self._kind = kind
        self._finalizers = finalizers
        self._runtime = runtime
        self._is_shared = runtime.queue_client is not None
        self._is_just_read = self._is_shared and runtime.settings.queue.role is Role.WORK

    async def of(self, cached: Raw) -> Raw:
        """Return the state of an object for its next run. Raises `ObjectGone`, or another `ApiError`."""
        uid, raw, unsent = identity(cached), cached, self._kind.unsent
        if not self._is_just_read and self._may_be_outdated(uid, cached):
            raw = await self._runtime.writer.refresh(self._resource.now, cached)
        if uid in unsent:
            try:
                raw = await unsent.deliver(self._resource.now, raw)
            except ApiError as error:
                # A failing patch must not block a deletion. Finalizers get it through `with_unsent`.
                if not is_deleting(raw) or is_not_leading(error):
                    raise
        if len(self._kind.primary_stores) > 1:
            self._kind.note_seen(raw)  # another controller's watch may lag behind this run
        return raw

    def with_unsent(self, raw: Raw) -> Raw:
        """Return an object as it will be once its unsent patches are delivered, for a finalizer."""
        return self._kind.unsent.applied_to(raw)

    def _may_be_outdated(self, uid: str, cached: Raw) -> bool:
        return (
            self._is_shared  # the previous run may have been in another process
            or uid in self._kind.unsent
            or self._store.freshness.is_outdated(cached)
            # A cleanup can't be undone, and the name may belong to a successor by now.
            or (is_deleting(cached) and bool(self._finalizers.pending(cached)))
        )

    async def flush(self, uid: str, within: float) -> None:
        """Try for `within` seconds to deliver an object's unsent patches, because another process may run it next."""
        unsent, pause = self._kind.unsent, _FIRST_PAUSE
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(within):
                while (known := unsent.body_of(uid)) is not None and self._runtime.lead.is_held:
                    try:
                        resource = self._resource.now
                        await unsent.deliver(resource, await self._runtime.writer.refresh(resource, known))
                    except ObjectGone:
                        unsent.forget(uid)
                    except ApiError as error:
                        logger.debug("Failed to send the patch of an earlier run of %s: %s", reference(known), error)
                        await asyncio.sleep(pause)
                        pause = min(2 * pause, _LONGEST_PAUSE)
