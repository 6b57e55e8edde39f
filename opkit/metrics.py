"""
Metrics of a running operator, in Prometheus' terms and under controller-runtime's names.

    families      every metric: its name, type, labels and meaning, as values
    readings      what each of them is at this moment, read from an operator
    values        single values of them, for tests
    collector     the same for `prometheus_client`, for programs with a server of their own
    page          the face that shows them at `/metrics`

    prometheus_client.REGISTRY.register(opkit.metrics.Collector(operator))

What is counted is counted anyway, as plain numbers. Only `collector` and `page` need prometheus-client.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from opkit._endpoints.metrics.collector import Collector

__all__ = ["Collector"]


def __getattr__(name: str) -> Any:
    if name == "Collector":
        return importlib.import_module("opkit._endpoints.metrics.collector").Collector
    raise AttributeError(f"module 'opkit.metrics' has no attribute {name!r}")
