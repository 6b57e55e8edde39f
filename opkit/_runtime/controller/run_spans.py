"""Give each run of a queue its root span."""

from collections.abc import Awaitable, Callable

from opkit import _tracing
from opkit._core.api.body import Raw, metadata
from opkit._core.api.resource import TrackedResource
from opkit._workqueue.coordinator import Serve
from opkit._workqueue.requests import RESYNC_ONLY, Request


def traced(
    serve: Serve, controller: str, resource: TrackedResource, find: Callable[[str], Raw | None] = lambda uid: None
) -> Serve:
    """Wrap a function that processes requests. `find` returns the object of a request that has no body."""

    async def serve_in_span(request: Request) -> Request | None:
        meta = {**metadata(request.body or find(request.key) or {}), "uid": request.key}
        attributes = {
            **_tracing.object_attributes(resource.current.api_version, resource.current.kind, meta),
            "opkit.controller": controller,
            "opkit.attempt": 1 if request.triggers == RESYNC_ONLY else request.attempt,  # as in `Runner`
            "opkit.triggers": sorted(map(str, request.triggers)),
            "opkit.queue_time": max(0.0, request.started - request.due),
        }
        with _tracing.root_span(f"reconcile {controller}", attributes):
            return await serve(request)

    def choose(request: Request) -> Awaitable[Request | None]:
        # Not async, so that a run without tracing needs no further coroutine.
        return serve_in_span(request) if _tracing.is_enabled() else serve(request)

    return choose
