"""Expose opkit's metrics to `prometheus_client`, with histogram bucket bounds spelled as the Go client spells them."""

from collections.abc import Iterable, Iterator, Mapping

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector as _Collector

from opkit._endpoints.metrics.families import ALL, Family
from opkit._endpoints.metrics.samples import Buckets, Sample, read
lazy from opkit._runtime.operator import Operator


class Collector(_Collector):
    """
    Expose an operator's metrics to a `prometheus_client` registry, for programs that run their own metrics server.

    Metrics can be collected from any thread, also before the operator starts and after it stops. Requires the `metrics`
    extra.

    ```python
    import prometheus_client

    from opkit.metrics import Collector


    def serve_metrics(operator: opkit.Operator) -> None:
        prometheus_client.REGISTRY.register(Collector(operator))
        prometheus_client.start_http_server(8080, addr="127.0.0.1")
    ```
    """

    def __init__(self, operator: Operator) -> None:
        self._operator = operator

    def collect(self) -> Iterator[Metric]:
        """Yield the current metrics. Blocks for a few milliseconds while the operator's event loop reads them."""
        yield from metrics_of(self._operator.in_loop(read, self._operator))

    def describe(self) -> Iterable[Metric]:
        """Return the metrics without samples, for the Prometheus registry to check their names."""
        return metrics_of({family: [] for family in ALL})


def metrics_of(readings: Mapping[Family, Iterable[Sample]]) -> Iterator[Metric]:
    """Convert samples to `prometheus_client` metric families."""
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
