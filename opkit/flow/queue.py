"""Keep a released import path of the queue protocol working. New code imports from `opkit.queue`."""

from opkit.flow.workqueue.queue import Added, InMemoryQueue, Queue, QueueStatistics
from opkit.flow.workqueue.requests import Request, merge

__all__ = ["Added", "InMemoryQueue", "Queue", "QueueStatistics", "Request", "merge"]
