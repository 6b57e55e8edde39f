"""
Decide which object is reconciled next, and when.

Each controller has a queue with one request per object, either in memory or in a backend that several processes share.
The `coordinator` starts the runs of all queues of a kind.
"""
