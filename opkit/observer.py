"""
Write a custom observer, to pass to `Operator(observers=[...])`.

Subclass `Observer` and override the methods that you need. They are called in the event loop for every object, so they
must be fast. An observer can't change what the operator does, and is disabled if it raises an exception.
"""

from opkit._core.reconcile.report import Call, Outcome, Report, Subject
from opkit._runtime.observers.observer import FilteredEvent, Observer, Write

__all__ = ["Call", "FilteredEvent", "Observer", "Outcome", "Report", "Subject", "Write"]
