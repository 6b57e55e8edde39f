"""
Share the work queues between processes, through a backend such as PostgreSQL or Redis.

`shared_queue` implements one controller's queue on `queue_client`, which connects a process to the `backend`.
"""
