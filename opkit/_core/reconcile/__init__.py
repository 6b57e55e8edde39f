"""Describe a reconcile as values: its triggers, its result and its retry policy."""
