"""
Get objects from the API server for the requests of a shared queue, whose previous run may have been in any process.

A process that also watches reads each object again before its run. A worker has no watch: it reads the object, caches
it for the run, and then evicts it.
"""

import asyncio
from collections.abc import Callable

from opkit._core.api.body import Raw, identity, reference
from opkit._core.api.resource import TrackedResource
from opkit._core.reconcile.report import Outcome, Report, Subject
from opkit._runtime.controller.current_state import CurrentState
from opkit._runtime.controller.reporter import Reporter
from opkit._runtime.controller.results import Results
from opkit._runtime.controller.shared_failures import SharedFailures
from opkit._runtime.resource.selection import ControllerSelector
from opkit._runtime.resource.tracking import ObjectTracker
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit._workqueue.coordinator import Serve
from opkit._workqueue.requests import Request
from opkit.errors import ApiError, is_not_leading

# Seconds to wait for our watch to deliver an object that another process has already seen.
_WATCH_LAG = 1.0


class LiveState(CurrentState):
    """Read each object from the API server before its run, and deliver its patches before the run ends."""

    def _may_be_outdated(self, uid: str, cached: Raw) -> bool:
        return True

    def _may_run_elsewhere(self, uid: str) -> bool:
        return True


class WorkerState(LiveState):
    """Use the cached object, because `WorkerReader` has just read it."""

    def _may_be_outdated(self, uid: str, cached: Raw) -> bool:
        return False


class UncachedReader:
    """Fetch the objects that shared-queue requests name, if they are not cached here."""

    def __init__(
        self,
        serve: Serve,
        *,
        name: str,
        resource: TrackedResource,
        selector: ControllerSelector,
        tracker: ObjectTracker,
        results: Results,
        failures: SharedFailures,
        reporter: Reporter,
        writer: Writer,
        now: Callable[[], float],
    ) -> None:
        """Create the reader for the controller with this name. `serve` reconciles a cached object."""
        self._serve = serve
        self._name = name
        self._resource = resource
        self._selector = selector
        self._tracker = tracker
        self._results = results
        self._failures = failures
        self._reporter = reporter
        self._writer = writer
        self._now = now

    async def serve(self, request: Request) -> Request | None:
        """
        Reconcile the cached object that a shared-queue request names. If the watch has yet to deliver it, requeue the
        request.
        """
        if request.key in self._selector.store:
            return self._failures.attach(request.key, await self._serve(request))
        raw = await self._read(request)
        if isinstance(raw, dict):
            request.due = self._now() + _WATCH_LAG
            return request
        return raw

    async def _read(self, request: Request) -> Raw | Request | None:
        """
        Fetch the object that a reconcile request names from the API server. If that fails, return a retry request
        instead.

        Return `None` if the object was deleted, was recreated or no longer matches the selector. The process that
        watches the cluster handles those cases.
        """
        assert request.body is not None
        try:
            raw = await self._writer.get_live(self._resource.current, request.body)
        except ObjectGone:
            return None
        except ApiError as error:
            if is_not_leading(error):
                raise asyncio.CancelledError from error
            return await self._fail(request, request.body, error)
        return raw if self._selector.wants(raw) else None

    async def _fail(self, request: Request, known: Raw, error: ApiError) -> Request | None:
        """Record a failure to fetch an object as a failed reconcile, and return the request for its retry."""
        resource = self._resource.current
        subject = Subject({"apiVersion": resource.api_version, "kind": resource.kind, **known}, resource, self._name)
        report = Report(
            Outcome.FAILURE,
            why=f"reading {reference(known)}: {error}",
            error=error,
            subject=subject,
            by_runtime=True,
            handler="reading the object",
        )
        again = await self._results.settle(request, report)
        self._reporter.on_run(request, report, again, self._now())
        again = self._failures.attach(request.key, again)
        self._results.forget(request.key)
        return again


class WorkerReader(UncachedReader):
    """Fetch the object of every request, because a worker has no watch."""

    async def serve(self, request: Request) -> Request | None:
        """
        Fetch the object that a shared-queue request names from the API server, reconcile it, and evict it from the
        cache.
        """
        raw = await self._read(request)
        if not isinstance(raw, dict):
            return raw
        self._selector.store.insert(raw)
        try:
            return self._failures.attach(request.key, await self._serve(request))
        finally:
            self._forget(raw)

    def _forget(self, raw: Raw) -> None:
        """Drop all local state of an object, because another shared-queue worker may reconcile it next."""
        uid = identity(raw)
        self._selector.store.evict([uid])
        self._results.forget(uid, may_return=True)
        self._tracker.forget(uid, reference(raw))
