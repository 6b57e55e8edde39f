"""
Write a custom work queue, to set as `settings.queue.strategy`.

`Queue` is the protocol, and `InMemoryQueue` is the default implementation. A queue holds at most one reconcile request
(`Request`) per object, and `merge` combines two requests for the same object.
"""

from opkit._workqueue.queue import Added, InMemoryQueue, Queue, QueueStatistics
from opkit._workqueue.requests import Request, merge

__all__ = ["Added", "InMemoryQueue", "Queue", "QueueStatistics", "Request", "merge"]
