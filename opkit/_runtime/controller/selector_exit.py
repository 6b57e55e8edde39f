"""
Remove this operator's finalizers from objects that no longer match any selector, so that they stay deletable.

Each such object is first read from the API server. Depending on `finalizers.on_leave`, the finalizer handlers are
called before the removal. A list at startup finds the objects that stopped matching while the operator was down. See
rule 8.11 in docs/reference/guarantees.md.
"""

from __future__ import annotations

import logging
from collections.abc import Collection
from typing import Protocol

from opkit._core.api.body import Raw, identity, is_deleting, reference
from opkit._core.api.resource import TrackedResource
from opkit._core.config.settings import OnLeave
from opkit._core.reconcile.report import Outcome, Report
from opkit._core.reconcile.triggers import Trigger
from opkit._runtime.controller.finalizers import Finalizers
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.writer.writer import ObjectGone
from opkit._workqueue.coordinator import ControllerQueue, Coordinator
from opkit._workqueue.queue import InMemoryQueue
from opkit._workqueue.requests import Request
from opkit.errors import ApiError

logger = logging.getLogger("opkit.finalizers")

_FINALIZER = frozenset({Trigger.FINALIZER})

# The key prefix of sweep requests, which share the queue. The space keeps it distinct from UIDs.
_SWEEP = "sweep "


class SelectorExitOwner(Protocol):
    """Define the controller methods needed to remove finalizers from objects that no longer match any selector."""

    def is_wanted(self, raw: Raw) -> bool:
        """Return whether any controller of the resource handles an object."""

    def is_ours(self, raw: Raw) -> bool:
        """Return whether an object is in this replica's shards. This is always true without sharding."""

    def attached(self, raw: Raw) -> list[str]:
        """Return the finalizers that this operator installation attached to an object."""

    async def finalize(self, raw: Raw, request: Request, only: Collection[str] | None = None) -> Report:
        """
        Call this operator's finalizer handlers for an object, and remove its finalizers. `only` limits them by name.
        """


class SelectorExit:
    """Remove our finalizers from the objects of one resource that no longer match any controller's selector."""

    def __init__(
        self,
        controller: SelectorExitOwner,
        *,
        resource: TrackedResource,
        runtime: Runtime,
        finalizers: Finalizers,
        coordinator: Coordinator,
    ) -> None:
        self._controller = controller
        self._resource = resource
        self._runtime = runtime
        self._finalizers = finalizers
        self._policy = runtime.settings.finalizers.on_leave
        self._coordinator = coordinator
        # Urgent, like the delete handlers, which concern the same objects.
        self._queue = ControllerQueue(f"{resource.now.plural} (leaving)", InMemoryQueue(), self._serve, urgent=True)
        coordinator.join(self._queue)
        self._terminating: set[str] = set()
        """
        The UIDs of the objects that stopped matching the selectors after their deletion began, and await finalizer
        removal.
        """

    def note(self, body: Raw, *, was_selected: bool = True, was_deleting: bool = False) -> None:
        """
        Queue the removal of our finalizers from an object that no selector matches.

        Without `was_selected`, the object may belong to another installation of the operator, so only the finalizers
        that this installation attached are removed.
        """
        if self._finalizers.of(body) and self._policy is not OnLeave.KEEP and self._controller.is_ours(body):
            if was_deleting:
                self._terminating.add(identity(body))
            self._add(identity(body), body, was_selected)

    def sweep(self, namespace: str | None) -> None:
        """
        Queue a search of a namespace (or all) for objects that have this operator's finalizers but match no selector.
        """
        if self._finalizers.declared and self._policy is not OnLeave.KEEP:
            self._add(f"{_SWEEP}{namespace or ''}", {}, False)

    def _add(self, key: str, body: Raw, was_selected: bool) -> None:
        # `listed` survives a merge only if both requests have it.
        request = Request(key, self._runtime.clock.now(), _FINALIZER, body=body, listed=not was_selected)
        self._coordinator.add(self._queue, request)

    async def _serve(self, request: Request) -> Request | None:
        try:
            if request.key.startswith(_SWEEP):
                await self._sweep(request.key.removeprefix(_SWEEP) or None)
                return None
            if (again := await self._remove_finalizers(request)) is None:
                self._terminating.discard(request.key)
            return again
        except ApiError as error:
            logger.warning(
                "Failed to remove the finalizers of unselected %s; will retry: %s", self._resource.now, error
            )
            return self._again(request, request.attempt + 1)

    def _again(self, request: Request, attempt: int, delay: float | None = None) -> Request:
        if delay is None:
            delay = self._runtime.settings.retry.delay(request.attempt, self._runtime.random.random())
        due = self._runtime.clock.now() + delay
        return Request(request.key, due, _FINALIZER, attempt=attempt, body=request.body, listed=request.listed)

    async def _remove_finalizers(self, request: Request) -> Request | None:
        """
        Remove this operator's finalizers from an object, if it still matches no selector. Return a retry request if
        needed.
        """
        assert request.body is not None
        try:
            raw = await self._runtime.writer.fresh(self._resource.now, request.body)
        except ObjectGone:
            return None
        # It is selected again, or belongs to another replica.
        if self._controller.is_wanted(raw) or not self._controller.is_ours(raw):
            return None
        only = self._controller.attached(raw) if request.listed else None
        if only is not None and not only:
            return None
        is_pending = request.key in self._terminating
        if is_pending and self._runtime.queue_client is not None:
            logger.warning(
                "%s left its selector during its deletion, so no shared-queue worker can finish its "
                "finalizers. Make it match the selector again, or skip the cleanup and remove them with "
                "kubectl edit.",
                reference(raw),
            )
            return None
        if is_pending or self._policy is OnLeave.FINALIZE:
            report = await self._controller.finalize(raw, request, only)
            if report.outcome not in (Outcome.SUCCESS, Outcome.SKIPPED):
                return self._again(request, request.attempt + 1, report.requeue_after)
            return None if report.requeue_after is None else self._again(request, 1, report.requeue_after)
        level = logging.WARNING if is_deleting(raw) else logging.INFO
        logger.log(level, "%s is no longer selected: its finalizers are removed without calling them.", reference(raw))
        await self._finalizers.strip(raw, self._runtime.settings.name, only)
        return None

    async def _sweep(self, namespace: str | None) -> None:
        for raw in await self._runtime.cluster.list(self._resource.now, namespace):
            if not self._controller.is_wanted(raw) and self._controller.is_ours(raw) and self._controller.attached(raw):
                self._add(identity(raw), raw, False)
