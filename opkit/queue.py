"""
Queues: what an author needs for one of their own, to be given in `settings.queue.strategy`.

`Queue` is the protocol, and `InMemoryQueue` the implementation that comes with opkit. A queue holds `Request`s, one for
each object at most: `merge` is the rule by which two become one.
"""

from __future__ import annotations

from opkit._workqueue.queue import Added, InMemoryQueue, Queue, QueueStatistics
from opkit._workqueue.requests import Request, merge

__all__ = ["Added", "InMemoryQueue", "Queue", "QueueStatistics", "Request", "merge"]
