"""
Serve `/metrics` in the Prometheus text format, including the user's own `prometheus_client` metrics.

Samples are read in the event loop and rendered in a thread. Concurrent scrapes share one rendering.
"""

import asyncio
import copy
import functools
from collections.abc import Iterable, Iterator, Mapping

import aiohttp.typedefs
import aiohttp.web
import prometheus_client
from prometheus_client import Metric
from prometheus_client.registry import Collector

from opkit._core.timing.clock import LoopClock
from opkit._endpoints.metrics.collector import metrics_of
from opkit._endpoints.metrics.families import Family
from opkit._endpoints.metrics.samples import Sample, read, versions
from opkit._endpoints.server.routes import RouteGroup
from opkit._endpoints.status.authentication import Authenticator
from opkit._logging import get_logger
lazy from opkit._runtime.operator import Operator

logger = get_logger("opkit.metrics")

# Sent whatever the client accepts, because other formats spell bucket bounds differently.
_TYPE = "text/plain; version=0.0.4; charset=utf-8"


def route_group(operator: Operator) -> RouteGroup:
    return RouteGroup("metrics", (aiohttp.web.get("/metrics", MetricsHandler(operator).handle),))


class MetricsHandler:
    def __init__(self, operator: Operator) -> None:
        self._operator = operator
        self._rendering: asyncio.Task[bytes] | None = None
        self._is_broken = False
        self._hidden: set[str] = set()
        versions()  # fill the cache now, so that no scrape waits for file reads

    async def handle(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        """Respond with the metrics, or with status 500 if a user's collector fails."""
        if self._rendering is None:
            self._rendering = asyncio.create_task(self._read_and_render(), name="metrics")
            self._rendering.add_done_callback(self._on_rendered)
        try:
            text = await asyncio.shield(self._rendering)
        except Exception as error:
            return aiohttp.web.Response(status=500, text=f"a collector failed: {type(error).__name__}\n")
        return aiohttp.web.Response(body=text, headers={"Content-Type": _TYPE})

    async def _read_and_render(self) -> bytes:
        readings = read(self._operator)
        return await asyncio.to_thread(self._render, readings)

    def _on_rendered(self, rendering: asyncio.Task[bytes]) -> None:
        """
        Clear the finished task that rendered the metrics, so that the next scrape starts a new one.

        If it failed, log the error, unless the previous rendering failed too.
        """
        self._rendering = None
        error = None if rendering.cancelled() else rendering.exception()
        if error is not None and not self._is_broken:
            logger.error("Cannot serve metrics because a collector failed: %s", error, exc_info=error)
        self._is_broken = error is not None

    def _render(self, readings: Mapping[Family, list[Sample]]) -> bytes:
        try:
            return prometheus_client.generate_latest(_Collected(self._all_metrics(readings)))
        except (SystemExit, KeyboardInterrupt) as error:
            # Propagated to the event loop, these would stop the operator.
            raise RuntimeError(f"a Prometheus collector raised {type(error).__name__}") from error

    def _all_metrics(self, readings: Mapping[Family, list[Sample]]) -> Iterator[Metric]:
        """Yield opkit's metrics, then those that the user registered with `prometheus_client`."""
        yield from (metric for metric in metrics_of(readings) if metric.samples)
        ours = {name for family in readings for name in (family.name, family.name.removesuffix("_total"))}
        for metric in prometheus_client.REGISTRY.collect():
            # prometheus_client adds suffixes such as `_info` to some names.
            taken = max(ours & {metric.name, *(sample.name for sample in metric.samples)}, key=len, default="")
            if not taken:
                yield metric
            elif taken not in self._hidden:
                self._hidden.add(taken)
                logger.warning(
                    "Ignoring the metric %s registered with prometheus_client: opkit exports a metric of that name.",
                    taken,
                )


class _Collected(Collector):
    """Wrap collected metrics for `prometheus_client.generate_latest`."""

    def __init__(self, metrics: Iterable[Metric]) -> None:
        self._metrics = metrics

    def collect(self) -> Iterable[Metric]:
        return self._metrics


def with_authentication(group: RouteGroup, authenticator: Authenticator) -> RouteGroup:
    """Return the same routes with a token check. Other routes on their port, such as the probes, are not affected."""

    async def serve(handler: aiohttp.typedefs.Handler, request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        rejection = await authenticator.check_bearer(request.headers, request.remote or "", LoopClock().now())
        if rejection is None:
            return await handler(request)
        status, reason = rejection
        headers = {"WWW-Authenticate": "Bearer"} if status == 401 else {}
        return aiohttp.web.Response(status=status, text=f"{reason}\n", headers=headers)

    routes = (
        aiohttp.web.route(route.method, route.path, functools.partial(serve, route.handler)) for route in group.routes
    )
    return copy.replace(group, routes=tuple(routes))
