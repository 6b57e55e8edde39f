"""Simulate an operator's process, with its webhooks and kopf handlers, and let a test observe it."""
