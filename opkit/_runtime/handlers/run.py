"""
Runs: one run of a handler for one object, with everything that the handler may ask for by name.
"""

from __future__ import annotations

import contextvars
import datetime
import logging
from collections.abc import Callable, Iterable, MutableMapping
from typing import Any, Protocol

from opkit._core.api.body import Body, Raw
from opkit._core.api.conditions import Conditions
from opkit._core.api.resource import Resource
from opkit._core.config.settings import Settings
from opkit._core.reconcile.report import Subject
from opkit._core.reconcile.triggers import DeleteReason, Trigger
from opkit._registry.declarations.arguments import ARGUMENTS
from opkit._registry.plan.parts import Handler
from opkit._runtime.handlers.calls import Calls
from opkit._runtime.handlers.source import OBJECT_MAKERS, Makers, ObjectSource
from opkit._runtime.handlers.values import Event, Memo, Patch, Requeue, Stopping

logger = logging.getLogger("opkit.objects")


class Run(ObjectSource):
    """One run. Each argument is made when it is first asked for, and once."""

    handler: Handler
    """What is called: set by whoever calls it."""
    requeue_after: float | None = None
    """The delay with which the handler has called `requeue` for its own object."""
    retry: int
    logger: logging.LoggerAdapter[logging.Logger]
    patch: Patch
    stopping: Stopping
    # Made by the controller's tools.
    memo: Memo
    cluster: Any
    requeue: Requeue
    event: Event
    conditions: Conditions
    secondary: Callable[[str], list[Body]]
    typed: dict[str, Any]
    """The values of parameters with types of the author's, once they are read."""
    errors: tuple[tuple[str, str], ...]
    """What does not fit these types, for the handler that is called then."""
    now: datetime.datetime
    term: int | None

    def __init__(
        self,
        *,
        raw: Raw,
        resource: Resource,
        controller: str,
        settings: Settings,
        number: int,
        attempt: int,
        trigger: frozenset[Trigger],
        tools: Tools,
        reason: DeleteReason | None = None,
    ) -> None:
        self.raw = raw
        self.resource = resource
        self.controller = controller
        self.settings = settings
        self.number = number
        self.attempt = attempt
        self.trigger = trigger
        self.reason = reason
        self.tools = tools

    def names(self) -> Iterable[str]:
        if "errors" in self.__dict__:
            return (*_ALL, "errors")
        return _ALL if self.reason is None else (*_ALL, "reason")

    def log_fields(self) -> dict[str, Any]:
        """What a log line from inside of it carries beside its text."""
        return Subject(self.raw, self.resource, self.controller, self.number, self.attempt).log_fields()

    def stop(self) -> None:
        """Tell the handler to end early, if it can be told."""
        self.stopping.set()


class Tools(Protocol):
    """What a run takes from its controller."""

    def cluster(self, run: Run) -> Any: ...

    def requeue(self, run: Run) -> Requeue: ...

    def event(self, run: Run) -> Event: ...

    def conditions(self, run: Run) -> Conditions: ...

    def memo(self, run: Run) -> Memo: ...

    def secondary(self, run: Run) -> Callable[[str], list[Body]]: ...

    def now(self) -> datetime.datetime: ...

    def term(self) -> int | None: ...


class RunLogger(logging.LoggerAdapter[logging.Logger]):
    """A logger that names the object and the controller in each line."""

    def __init__(self, run: Run) -> None:
        super().__init__(logger)
        self._run = run

    def process(self, msg: Any, kwargs: MutableMapping[str, Any]) -> tuple[Any, MutableMapping[str, Any]]:
        kwargs["extra"] = {**self._run.log_fields(), **(kwargs.get("extra") or {})}
        return msg, kwargs


_MAKERS: Makers = {
    **OBJECT_MAKERS,
    "retry": lambda run: run.attempt - 1,
    "logger": RunLogger,
    "patch": lambda run: Patch(stored=run.raw),
    "stopping": lambda run: Stopping(),
    "calls": lambda run: Calls(),
    "memo": lambda run: run.tools.memo(run),
    "cluster": lambda run: run.tools.cluster(run),
    "requeue": lambda run: run.tools.requeue(run),
    "event": lambda run: run.tools.event(run),
    "conditions": lambda run: run.tools.conditions(run),
    "secondary": lambda run: run.tools.secondary(run),
    "now": lambda run: run.tools.now(),
    "term": lambda run: run.tools.term(),
}

Run.makers = _MAKERS

# What every run has. The others are for one role each.
_ALL = tuple(name for name in sorted(ARGUMENTS) if name not in ("reason", "errors"))

current_run: contextvars.ContextVar[Run | None] = contextvars.ContextVar("opkit_run", default=None)
"""The run that the current code belongs to, in threads too: for whoever writes a log line."""
