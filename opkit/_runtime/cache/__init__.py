"""
Watch resources, cache their objects, and decide which changes need a reconcile.

This package does not depend on queues or handlers.
"""
