"""
Decide which object is reconciled next, and when.

Each controller has a work queue with at most one reconcile request per object. The `coordinator` module starts the
reconciles for all queues of a kind.
"""
