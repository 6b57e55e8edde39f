"""
Observers: what an author needs for one of their own, to be given in `Operator(observers=[...])`.

Subclass `Observer` and override the methods that you are interested in. They are called in the event loop, for every
object, so they must be quick; nothing that they do changes what happens. One that raises is logged, and is told nothing
any more.
"""

from __future__ import annotations

from opkit._core.reconcile.report import Call, Outcome, Report, Subject
from opkit._runtime.observers.observer import Observer, Refusal, Write

__all__ = ["Call", "Observer", "Outcome", "Refusal", "Report", "Subject", "Write"]
