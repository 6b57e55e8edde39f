"""
Define `Observer`, the callback interface for an operator's watch events, reconciles and API writes.

`opkit explain`, the test tools and `--until-idle` are built on it.
"""

import asyncio
import dataclasses
import functools
from collections.abc import Callable
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource
from opkit._core.reconcile.report import Call, Report
from opkit._core.reconcile.triggers import Trigger
from opkit._logging import get_logger

logger = get_logger("opkit.operator")


@dataclasses.dataclass(unsafe_hash=True, slots=True)
class FilteredEvent:
    """
    Describe a change of an object that an event filter rejected, so that it caused no reconcile. `by` names the filter,
    and `type` is the event type or trigger.

    ```python
    from opkit.observer import Observer, FilteredEvent


    class FilterLog(Observer):
        def on_filtered(self, event: FilteredEvent) -> None:
            print(event.type, event.uid, "was filtered out by", event.by)
    ```
    """

    type: str
    by: str
    controller: str
    resource: Resource
    uid: str
    body: Raw


@dataclasses.dataclass(unsafe_hash=True, slots=True)
class Write:
    """
    Describe an API write that was sent, or was skipped because it would have changed nothing.

    ```python
    from opkit.observer import Observer, Write


    class WriteLog(Observer):
        def on_write(self, write: Write) -> None:
            print(write.verb, write.resource, write.name)
    ```
    """

    verb: str
    resource: Resource
    name: str | None
    namespace: str | None
    subresource: str | None
    body: Any


class Observer:
    """
    Receive notifications of an operator's watch events, reconciles and API writes.

    Override the methods that you need, and pass an instance to `Operator(observers=...)`. The methods are called in the
    event loop, so they must not block. An observer that raises an exception is disabled. Times are in seconds.

    ```python
    from opkit.observer import Observer


    class RunLog(Observer):
        def on_run(self, uid, controller, attempt, triggers, report):
            print(controller, uid, report.outcome)


    def make_operator():
        return opkit.Operator(observers=[RunLog()])
    ```
    """

    def wants(self, method: str) -> bool:
        """Return whether this observer overrides a method. opkit skips building the arguments of unused methods."""
        return getattr(getattr(self, method), "__func__", None) is not getattr(Observer, method)

    def on_event(self, uid: str, type: str, controller: str, accepted: bool, by: str) -> None:
        """Observe whether a controller's filters accepted a change. If they did not, `by` names the filter."""

    def on_filtered(self, event: FilteredEvent) -> None:
        """Observe a change of an object that an event filter rejected."""

    def on_ignored(self, uid: str, new: Raw, old: Raw) -> None:
        """
        Observe the new and old body of an update that the default filters rejected. This follows its `on_event` call.
        """

    def on_request(
        self, uid: str, controller: str, triggers: frozenset[Trigger], added: str, due_in: float, attempt: int
    ) -> None:
        """
        Observe a reconcile request being added to the work queue. `added` says whether it was queued, merged or
        rejected.
        """

    def on_call(self, call: Call) -> None:
        """Observe the start of a handler call. Its outcome is filled into `call` when it ends."""

    def on_run(self, uid: str, controller: str, attempt: int, triggers: frozenset[Trigger], report: Report) -> None:
        """Observe the end of a reconcile, after the handler's patch was sent."""

    def on_next(self, uid: str, controller: str, due_in: float, triggers: frozenset[Trigger], attempt: int) -> None:
        """Observe the retry, requeue or resync that was scheduled after a reconcile."""

    def on_write(self, write: Write) -> None:
        """Observe an API write just before it is sent."""

    def on_skipped_write(self, write: Write) -> None:
        """Observe an API write that was skipped because it would have changed nothing."""

    def on_settled_write(self, uid: str, write: Write, sent: bool, why: str) -> None:
        """Observe an API write that has succeeded (`sent` is true), or was skipped for the reason `why`."""

    def on_warning(self, uid: str, message: str) -> None:
        """Observe a warning about an object, such as a handler that triggers itself."""

    def on_bug(self, error: BaseException) -> None:
        """Observe an internal error in opkit."""


_DISABLED = Observer()

_METHODS = {name for name in vars(Observer) if name.startswith("on_")}


class GuardedObserver(Observer):
    """Wrap a user's observer, and disable it if it raises an exception."""

    def __init__(self, member: Observer) -> None:
        self._member = member
        for method in _METHODS:
            if member.wants(method):
                setattr(self, method, functools.partial(self._notify, getattr(member, method)))

    def wants(self, method: str) -> bool:
        return method in vars(self)

    def _notify(self, listener: Callable[..., None], *args: Any) -> None:
        if self._member is _DISABLED:
            return
        try:
            listener(*args)
        except (Exception, asyncio.CancelledError) as error:
            name, self._member = type(self._member).__name__, _DISABLED
            logger.error("Observer %s raised an exception and was disabled: %s", name, error, exc_info=error)


class Observers(Observer):
    """Forward each notification to several observers, in order."""

    def __init__(self, *members: Observer) -> None:
        for method in _METHODS:
            listeners = [getattr(member, method) for member in members if member.wants(method)]
            if listeners:
                # In the common case of a single listener, bind it directly to save a call.
                setattr(self, method, listeners[0] if len(listeners) == 1 else _to_all(listeners))

    def wants(self, method: str) -> bool:
        return method in vars(self)


def _to_all(listeners: list[Callable[..., None]]) -> Callable[..., None]:
    def notify(*args: Any) -> None:
        for listener in listeners:
            listener(*args)

    return notify
