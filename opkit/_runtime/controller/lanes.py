"""
Lanes: the queue that a controller has, and how what comes out of it is served.

Usually that is a queue of its own in memory, and the controller itself. With a queue that several processes share, an
object may be unknown here: then it is read before its run, and forgotten after it.
"""

from __future__ import annotations

import asyncio
from typing import Protocol

from opkit._core.api.body import Raw, identity, reference
from opkit._core.api.resource import ServedAs
from opkit._core.config.choices import QueueStrategy, Role
from opkit._core.counters import ControllerMeter
from opkit._core.reconcile.report import Outcome, Report, Subject
from opkit._runtime.cache.store import Store
from opkit._runtime.controller.kind import Kind
from opkit._runtime.controller.results import Results
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.writer.writer import Gone
from opkit._workqueue.coordinator import Lane, Serve
from opkit._workqueue.queue import InMemoryQueue, Queue
from opkit._workqueue.requests import Request
from opkit.errors import ApiError, is_not_leading

# Seconds until a watch shows what another process has seen already.
_SIGHT = 1.0


class Controller(Protocol):
    """The controller whose lane it is."""

    name: str
    store: Store
    results: Results
    meter: ControllerMeter

    def wants(self, raw: Raw) -> bool:
        """Whether this controller is for an object that may not be in its store."""

    def note_run(self, request: Request, report: Report, again: Request | None, now: float) -> None:
        """A run is over by now, and this one comes next."""


def make_lane(controller: Controller, serve: Serve, resource: ServedAs, runtime: Runtime, kind: Kind) -> Lane:
    """The lane of a controller. `serve` runs a request for an object that is in its store."""
    settings, exchange = runtime.settings.queue, runtime.exchange
    queue: Queue
    if exchange is not None:
        from opkit._workqueue.shared_queue import BackedQueue

        takes = settings.role is not Role.WATCH
        queue = BackedQueue(exchange, runtime.clock, resource.now.kind_name, controller.name, takes=takes)
        reader = Reader(controller, serve, resource, runtime, kind)
        serve = reader.serve if settings.role is Role.WORK else reader.serve_known
    elif isinstance(settings.strategy, QueueStrategy):
        queue = InMemoryQueue(keeps_bodies=False)
    else:
        queue = settings.strategy  # checked when the plan was compiled: it has the queue's methods
    return Lane(controller.name, queue, serve, meter=controller.meter)


class Reader:
    """Reads the objects of a controller that watches nothing, each for its run alone."""

    def __init__(self, controller: Controller, serve: Serve, resource: ServedAs, runtime: Runtime, kind: Kind) -> None:
        self._controller = controller
        self._serve = serve
        self._resource = resource
        self._runtime = runtime
        self._kind = kind

    async def serve_known(self, request: Request) -> Request | None:
        """Run a request for an object that is watched here; later, if others have seen it first."""
        if request.key in self._controller.store:
            return await self._serve(request)
        raw = await self._read(request)
        if isinstance(raw, dict):
            request.due = self._runtime.clock.now() + _SIGHT
            return request
        return raw

    async def serve(self, request: Request) -> Request | None:
        """Run a request for the newest state of its object."""
        raw = await self._read(request)
        if not isinstance(raw, dict):
            return raw
        self._controller.store.show(raw)
        try:
            return await self._serve(request)
        finally:
            self._forget(raw)

    async def _read(self, request: Request) -> Raw | Request | None:
        """
        The object of a request. Without one the request that comes next; `None` if the object is gone, if another one
        has its name, or if it has left the selector: who watches sees to what that means.
        """
        assert request.body is not None
        try:
            raw = await self._runtime.writer.fresh(self._resource.now, request.body)
        except Gone:
            return None
        except ApiError as error:
            if is_not_leading(error):
                raise asyncio.CancelledError from error
            return await self._fail(request, request.body, error)
        return raw if self._controller.wants(raw) else None

    async def _fail(self, request: Request, known: Raw, error: ApiError) -> Request | None:
        """It could not be read: that is a failure like any other of the API server."""
        now = self._resource.now
        subject = Subject({"apiVersion": now.api_version, "kind": now.kind, **known}, now, self._controller.name)
        report = Report(
            Outcome.FAILURE,
            why=f"reading {reference(known)}: {error}",
            error=error,
            subject=subject,
            by_runtime=True,
            handler="reading the object",
        )
        again = await self._controller.results.settle(request, report)
        self._controller.note_run(request, report, again, self._runtime.clock.now())
        self._controller.results.forget(request.key)
        return again

    def _forget(self, raw: Raw) -> None:
        """Keep nothing: the next run of the object may be another worker's."""
        uid = identity(raw)
        self._controller.store.let_go([uid])
        self._controller.results.forget(uid)
        self._kind.forget(uid, reference(raw))
