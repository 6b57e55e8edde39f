"""
Simulate a Kubernetes API server in memory, for tests and `--embedded`.

Start reading at `store`, which implements the API verbs; `cluster` and `http` expose it in process and over HTTP. The
store is deterministic and has no event loop, clock or randomness of its own. Each write is one synchronous step that
assigns a resourceVersion, stores the object and notifies watchers.
"""
