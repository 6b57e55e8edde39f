"""
The judge of a town: sees to it that no two replicas work on one object.

Is told of each run as it begins, and of each write as it reaches the store. Both are wrong while another replica may
work on the same object, whether it does or not: what keeps them apart is the election, and never luck.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence
from typing import Any, Protocol

from opkit._core.api.body import Raw, identity, reference
from opkit._core.reconcile.report import Call
from opkit._runtime.observers.observer import Observer
from opkit.errors import OpkitError

# What every replica may write at any time: the election itself, and what is said of it.
_FREE = frozenset({"leases", "selfsubjectaccessreviews", "events"})


class Overlap(OpkitError):
    """Two replicas could work on one object at the same time."""


class Worker(Protocol):
    """A replica, as far as it can be in the way of another."""

    name: str

    def may_work_on(self, uid: str) -> bool:
        """Whether it would begin a run of this object now, or write for it."""


class Judge:
    """One for all replicas."""

    def __init__(self, workers: Sequence[Worker]) -> None:
        self._workers = workers
        self.is_watching = True
        self.overlap: str | None = None
        """The first that it has seen, until somebody takes it."""

    def of(self, worker: Worker) -> Witness:
        """What is to be told of a replica."""
        return Witness(functools.partial(self._look, worker))

    def _look(self, worker: Worker, uid: str, what: str) -> None:
        if self.overlap is not None or not self.is_watching:
            return
        others = [other.name for other in self._workers if other is not worker and other.may_work_on(uid)]
        if others:
            self.overlap = f"{worker.name} {what}, while {' and '.join(others)} may work on the same object"


class Witness(Observer):
    """Tells the judge what one replica does."""

    def __init__(self, look: Callable[[str, str], None]) -> None:
        self._look = look

    def on_call(self, call: Call) -> None:
        where = f"{call.namespace}/{call.name}" if call.namespace else call.name
        self._look(call.uid, f"runs {call.handler} for {where}")

    def see_write(self, verb: str, plural: str, sent_for: str | None, answer: Any) -> None:
        """A write was carried out; `sent_for` is the object (UID) whose handler has sent it, if one has."""
        if plural not in _FREE:
            body: Raw = answer if isinstance(answer, dict) else {}
            self._look(sent_for or identity(body), f"writes {plural} {reference(body)} ({verb})")
