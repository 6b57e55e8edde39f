"""Long-running tests. Run them after a change to the cache, the queue or leader election."""
