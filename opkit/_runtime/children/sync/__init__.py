"""Implement `cluster.sync`. Start with `steps.py`."""
