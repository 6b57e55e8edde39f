"""Provide the conformance suites for custom queues and shared queue backends."""
