"""
Export an operator's Prometheus metrics from a program that runs its own metrics server.

`opkit run --metrics ADDRESS` serves the same metrics without any code. Both need prometheus-client.
"""

lazy from opkit._endpoints.metrics.collector import Collector

__all__ = ["Collector"]
