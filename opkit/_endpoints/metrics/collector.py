"""
The collector: opkit's metrics for `prometheus_client`.

Takes readings; gives the library's families, with bucket bounds spelled as Go spells them. Needs the extra `metrics`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector as _Collector

from opkit._endpoints.metrics.families import ALL, Family
from opkit._endpoints.metrics.samples import Buckets, Sample, read

if TYPE_CHECKING:
    from opkit._runtime.operator import Operator


class Collector(_Collector):
    """
    The metrics of one operator, for a registry of `prometheus_client`, in a program with a server of its own.

    Can be collected from any thread, before the operator runs and after it has ended.
    """

    def __init__(self, operator: Operator) -> None:
        self._operator = operator

    def collect(self) -> Iterator[Metric]:
        """All metrics at this moment. Waits for the operator's loop, which needs a few milliseconds for it."""
        yield from metrics_of(self._operator.in_loop(read, self._operator))

    def describe(self) -> Iterable[Metric]:
        """The names alone: a registry asks for them when the collector is registered."""
        return metrics_of({family: [] for family in ALL})


def metrics_of(readings: Mapping[Family, Iterable[Sample]]) -> Iterator[Metric]:
    """Readings as the library has them."""
    for family, samples in readings.items():
        metric = _KINDS[family.kind](family.name, family.help, labels=family.labels)
        for sample in samples:
            if isinstance(metric, HistogramMetricFamily):
                assert isinstance(sample.value, Buckets)
                counts = map(float, sample.value.counts)
                bounds = (*family.buckets, "+Inf")
                metric.add_metric(sample.labels, list(zip(bounds, counts, strict=True)), sample.value.sum)
            else:
                metric.add_metric(sample.labels, sample.value)
        yield metric


_KINDS = {"counter": CounterMetricFamily, "gauge": GaugeMetricFamily, "histogram": HistogramMetricFamily}
