"""
Elect a leader, or divide objects into shards among replicas, with Kubernetes Leases.

The electors (`lease_lock` for a single leader, `shard_elector` for sharded replicas) are state machines without I/O:
they receive the time and API responses, and return the Lease requests to send. `election_loop` sends those requests.
Start reading at `lease_lock`.
"""
