"""Keep a released import path of queue requests working. New code imports from `opkit.queue`."""

from opkit.flow.workqueue.requests import Request, merge

__all__ = ["Request", "merge"]
