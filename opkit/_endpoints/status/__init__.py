"""
Serve the read-only status API behind `opkit status`, `opkit explain` and the web UI.

Object bodies, labels and annotations are never exposed. All data is read in the event loop, in small batches, so the
loop is blocked for a few milliseconds at most, however many objects there are.
"""
