"""Test shared queues and their backends."""
