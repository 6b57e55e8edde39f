"""Export the operator's counters as Prometheus metrics."""
