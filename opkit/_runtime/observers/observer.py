"""
The observer: is told what happens in the rooms. Never changes anything, and nothing waits for it.

The journal, tests, the summary of `--until-idle` and metrics are observers. Each overrides the methods that it looks
at; the rest costs nothing. Times are seconds.
"""

from __future__ import annotations

import dataclasses
import functools
import logging
from collections.abc import Callable
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource
from opkit._core.reconcile.report import Call, Report
from opkit._core.reconcile.triggers import Trigger

logger = logging.getLogger("opkit.operator")


@dataclasses.dataclass(unsafe_hash=True, slots=True)
class Refusal:
    """A change that did not become a request, and who refused it."""

    type: str
    by: str
    controller: str
    resource: Resource
    uid: str
    body: Raw


@dataclasses.dataclass(unsafe_hash=True, slots=True)
class Write:
    """A write that was sent, or was not because it would have changed nothing."""

    verb: str
    resource: Resource
    name: str | None
    namespace: str | None
    subresource: str | None
    body: Any


class Observer:
    """This one looks at nothing."""

    def wants(self, method: str) -> bool:
        """Whether it looks at what this method is told: what nobody looks at need not be made."""
        return getattr(getattr(self, method), "__func__", None) is not getattr(Observer, method)

    def on_event(self, uid: str, type: str, controller: str, accepted: bool, by: str) -> None:
        """A change of an object was judged for a controller; `by` names the filter that refused it, if one did."""

    def on_refusal(self, refusal: Refusal) -> None:
        """A change was refused."""

    def on_ignored(self, uid: str, new: Raw, old: Raw) -> None:
        """The change that was told just before was refused by the default filters: nothing in it asks for a run."""

    def on_request(
        self, uid: str, controller: str, triggers: frozenset[Trigger], added: str, due_in: float, attempt: int
    ) -> None:
        """A request was handed to the queue; `added` says what became of it."""

    def on_call(self, call: Call) -> None:
        """A function of the author is about to be called. The call is filled in when it is over."""

    def on_run(self, uid: str, controller: str, attempt: int, triggers: frozenset[Trigger], report: Report) -> None:
        """A run is over, and what it wanted to be written has been."""

    def on_next(self, uid: str, controller: str, due_in: float, triggers: frozenset[Trigger], attempt: int) -> None:
        """What a run is followed by waits in the queue from now on."""

    def on_write(self, write: Write) -> None:
        """A write is about to be sent."""

    def on_skipped_write(self, write: Write) -> None:
        """A write was not sent, because it would have changed nothing."""

    def on_settled_write(self, uid: str, write: Write, sent: bool, why: str) -> None:
        """A write of an object has been answered, or needed no answer."""

    def on_warning(self, uid: str, message: str) -> None:
        """Something about an object looks wrong, and the author is warned."""

    def on_bug(self, error: BaseException) -> None:
        """Something failed inside opkit itself."""


_NOBODY = Observer()

_METHODS = tuple(name for name in vars(Observer) if name.startswith("on_"))


class GuardedObserver(Observer):
    """An observer of the author's, which may fail: it is told of nothing any more then, and nobody else notices."""

    def __init__(self, member: Observer) -> None:
        self._member = member
        for method in _METHODS:
            if member.wants(method):
                setattr(self, method, functools.partial(self._tell, getattr(member, method)))

    def wants(self, method: str) -> bool:
        return method in vars(self)

    def _tell(self, listener: Callable[..., None], *args: Any) -> None:
        if self._member is _NOBODY:
            return
        try:
            listener(*args)
        except Exception as error:
            name, self._member = type(self._member).__name__, _NOBODY
            logger.error("The observer %s failed and is told nothing any more: %s", name, error, exc_info=error)


class Observers(Observer):
    """Several observers as one: each is told what it looks at, in the order in which they are given."""

    def __init__(self, *members: Observer) -> None:
        for method in _METHODS:
            listeners = [getattr(member, method) for member in members if member.wants(method)]
            if listeners:
                # On the instance: where one listens, as is the rule, it is called without a detour.
                setattr(self, method, listeners[0] if len(listeners) == 1 else _to_all(listeners))

    def wants(self, method: str) -> bool:
        return method in vars(self)


def _to_all(listeners: list[Callable[..., None]]) -> Callable[..., None]:
    def tell(*args: Any) -> None:
        for listener in listeners:
            listener(*args)

    return tell
