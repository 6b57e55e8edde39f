"""
Export an operator's Prometheus metrics from a program that runs its own metrics server.

`opkit run --metrics ADDRESS` serves the same metrics without any code. Both need prometheus-client.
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
