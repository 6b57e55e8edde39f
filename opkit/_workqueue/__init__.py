"""
Decide which object is reconciled next, and when.

Each controller has a work queue with at most one reconcile request per object, either in memory or in a backend that
several processes share. The `coordinator` module starts the reconciles for all queues of a kind.
"""
