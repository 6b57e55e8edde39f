"""
The face that shows the metrics at `/metrics`, in the text format that every Prometheus reads.

What the author's code has registered with `prometheus_client` is shown beside them. The numbers are read in the loop,
and written down in a thread, once for all who ask in the meantime.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING

import aiohttp.web
import prometheus_client
from prometheus_client import Metric
from prometheus_client.registry import Collector

from opkit._endpoints.metrics.collector import metrics_of
from opkit._endpoints.metrics.families import Family
from opkit._endpoints.metrics.samples import Sample, read, versions
from opkit._endpoints.server.routes import RouteGroup

if TYPE_CHECKING:
    from opkit._runtime.operator import Operator

logger = logging.getLogger("opkit.metrics")

# Also where others are asked for: their names of histograms' buckets differ.
_TYPE = "text/plain; version=0.0.4; charset=utf-8"


def face(operator: Operator) -> RouteGroup:
    """The metrics of an operator, at `/metrics`."""
    return RouteGroup("metrics", (aiohttp.web.get("/metrics", Page(operator).answer),))


class Page:
    """The metrics of one operator as text."""

    def __init__(self, operator: Operator) -> None:
        self._operator = operator
        self._writing: asyncio.Task[bytes] | None = None
        self._is_broken = False
        self._hidden: set[str] = set()
        versions()  # read from files, which no answer should wait for

    async def answer(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        """The text; status 500 if a collector of the author's fails."""
        if self._writing is None:
            self._writing = asyncio.create_task(self._write(), name="metrics")
            self._writing.add_done_callback(self._written)
        try:
            text = await asyncio.shield(self._writing)
        except Exception as error:
            return aiohttp.web.Response(status=500, text=f"a collector failed: {type(error).__name__}\n")
        return aiohttp.web.Response(body=text, headers={"Content-Type": _TYPE})

    async def _write(self) -> bytes:
        readings = read(self._operator)
        return await asyncio.to_thread(self._render, readings)

    def _written(self, writing: asyncio.Task[bytes]) -> None:
        """Who asks from now on wants newer numbers."""
        self._writing = None
        error = None if writing.cancelled() else writing.exception()
        if error is not None and not self._is_broken:
            logger.error("The metrics can't be shown, since a collector failed: %s", error, exc_info=error)
        self._is_broken = error is not None

    def _render(self, readings: Mapping[Family, list[Sample]]) -> bytes:
        try:
            return prometheus_client.generate_latest(_Collected(self._all(readings)))
        except (SystemExit, KeyboardInterrupt) as error:
            # In the loop it would end the operator.
            raise RuntimeError(f"it raised {type(error).__name__}") from error

    def _all(self, readings: Mapping[Family, list[Sample]]) -> Iterator[Metric]:
        """opkit's own, then what the author's code has registered."""
        yield from (metric for metric in metrics_of(readings) if metric.samples)
        ours = {name for family in readings for name in (family.name, family.name.removesuffix("_total"))}
        for metric in prometheus_client.REGISTRY.collect():
            # The library adds endings to some names, as `_info`.
            taken = max(ours & {metric.name, *(sample.name for sample in metric.samples)}, key=len, default="")
            if not taken:
                yield metric
            elif taken not in self._hidden:
                self._hidden.add(taken)
                logger.warning(
                    "%s is registered with prometheus_client, but is a metric of opkit's, which is shown instead.",
                    taken,
                )


class _Collected(Collector):
    """Metrics that have been collected, for the library to write down."""

    def __init__(self, metrics: Iterable[Metric]) -> None:
        self._metrics = metrics

    def collect(self) -> Iterable[Metric]:
        return self._metrics
