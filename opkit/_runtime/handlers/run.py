"""
Runs: one run of a handler for one object, with everything that the handler may ask for by name.

Calls: the requests of one run that are to be awaited, and which of them nobody has.

A forgotten `await` would mean that nothing was sent, in silence (docs/failure-modes.md): it fails the run instead.

Sources: where the arguments of an author's function come from.

Takes what the caller knows; gives a value for each name that a function asks for, made when it is first asked for and
once: copying is most of what a small handler costs. `run` has the one for handlers of objects. Parameters that ask for
types of the author's are read by these. Never calls a function.
"""

from __future__ import annotations

import asyncio
import contextvars
import datetime
import inspect
import logging
from collections.abc import Callable, Coroutine, Iterable, Mapping, MutableMapping
from typing import Any, ClassVar, Protocol, TypeVar

from opkit._core.api.body import Body, Meta, Raw, clone, metadata
from opkit._core.api.conditions import Conditions
from opkit._core.api.resource import Resource
from opkit._core.config.settings import Settings
from opkit._core.crd.objects import Object, read
from opkit._core.reconcile.report import Subject
from opkit._core.reconcile.triggers import DeleteReason, Trigger
from opkit._registry.declarations.arguments import ARGUMENTS
from opkit._registry.declarations.signature import TypedArgument
from opkit._registry.plan.parts import Handler
from opkit._runtime.handlers.values import Event, Memo, Patch, Requeue, Stopping
from opkit.errors import ForgottenAwait, InvalidObject

T = TypeVar("T")

# Calls of one run after which those that have begun are forgotten.
_MANY = 100


class Calls:
    """The calls of one run's `cluster`."""

    def __init__(self) -> None:
        self._made: list[tuple[str, Coroutine[Any, Any, Any]]] = []
        self._many = _MANY
        self.may_await = False
        """Whether a plain function has returned an awaitable, which goes on in the event loop."""

    def __bool__(self) -> bool:
        """Whether there are any that have not begun."""
        return bool(self._untouched())

    def note(self, name: str, coroutine: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
        """Remember a call; its coroutine."""
        if len(self._made) >= self._many:  # a run may make thousands, one after another or all at once
            self._made = self._untouched()
            self._many = max(_MANY, 2 * len(self._made))
        self._made.append((name, coroutine))
        return coroutine

    async def check(self) -> None:
        """Raise `ForgottenAwait`, with the names of the calls, if there are any that nobody awaits."""
        await asyncio.sleep(0)  # those that a task was made of have begun by then
        forgotten = self._untouched()
        for _, coroutine in forgotten:
            coroutine.close()
        if forgotten:
            names = ", ".join(f"cluster.{name}(...)" for name, _ in forgotten)
            raise ForgottenAwait(f"{names}: called without `await`, so nothing was done")

    def _untouched(self) -> list[tuple[str, Coroutine[Any, Any, Any]]]:
        return [call for call in self._made if inspect.getcoroutinestate(call[1]) == inspect.CORO_CREATED]


logger = logging.getLogger("opkit.objects")

Makers = Mapping[str, Callable[[Any], Any]]


class Source:
    """What a function may ask for by name: the given values, and those that `makers` make."""

    makers: ClassVar[Makers] = {}

    calls: Calls
    """The requests that the function has begun, if it was given the means to make any."""

    def __init__(self, what: str = "", **values: Any) -> None:
        """`what` names the call for people, as long as it works in a thread."""
        self.what = what
        self.__dict__.update(values)
        self._given = tuple(values)

    def __getattr__(self, name: str) -> Any:
        # Only what is missing comes here: faster than properties, of which most runs need few and most need twice.
        make = self.makers.get(name)
        if make is None:
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
        # From now on Python finds it without asking us.
        value = self.__dict__[name] = make(self)
        return value

    def names(self) -> Iterable[str]:
        """All that a `**kwargs` gets."""
        return (*self._given, *self.makers)


class ObjectSource(Source):
    """The same for functions that are called for an object."""

    # Typed here, and made by `__getattr__` on the first look.
    body: Body
    spec: dict[str, Any]
    meta: Meta
    status: dict[str, Any]
    name: str | None
    namespace: str | None
    uid: str | None
    labels: dict[str, str]
    annotations: dict[str, str]

    def __init__(self, raw: Raw, resource: Resource, what: str = "", **values: Any) -> None:
        super().__init__(what, resource=resource, **values)
        self.raw = raw


def _body(source: ObjectSource) -> Body:
    """The object, of the parts that are arguments of their own: what an author changes in one is seen in the other."""
    body = Body()
    for key, value in source.raw.items():
        body[key] = getattr(source, key) if key in _PARTS and value else clone(value)
    body["metadata"] = source.meta
    return body


_PARTS = frozenset({"spec", "status"})

OBJECT_MAKERS: Makers = {
    # The author's own copies, each only of what is asked for. An empty part comes from the body, to share its edits.
    "body": _body,
    "spec": lambda source: clone(source.raw.get("spec")) or source.body.spec,
    "meta": lambda source: Meta(clone(metadata(source.raw))),
    "status": lambda source: clone(source.raw.get("status")) or source.body.status,
    "name": lambda source: metadata(source.raw).get("name"),
    "namespace": lambda source: metadata(source.raw).get("namespace"),
    "uid": lambda source: metadata(source.raw).get("uid"),
    "labels": lambda source: source.meta.labels,
    "annotations": lambda source: source.meta.annotations,
}

ObjectSource.makers = OBJECT_MAKERS


# Types of the author's.


def typed_values(handler: Handler, source: ObjectSource) -> dict[str, Any]:
    """The values of a handler's typed parameters. Raises `InvalidObject` for what it can't do without."""
    values: dict[str, Any] = {}
    errors: dict[tuple[str, str], None] = {}
    cause: BaseException | None = None
    made: dict[type[Object], Object] = {}
    for one in handler.typed:
        if one.cls is not None and one.cls not in made:
            made[one.cls] = one.cls(source)
        try:
            values[one.parameter] = _value(one, source, made)
        except InvalidObject as error:
            values[one.parameter] = None
            if not one.may_lack:
                errors |= dict.fromkeys(error.errors)
                cause = error.__cause__ or cause
            elif one.part == "status":
                logger.debug("The status is not given to %s: %s", handler.name, error)
    if errors:
        raise InvalidObject(errors) from cause
    return values


def _value(one: TypedArgument, source: ObjectSource, made: dict[type[Object], Object]) -> Any:
    if not one.part:
        return _whole(made[one.type])
    if one.cls is not None and ((value := getattr(made[one.cls], one.part)) is not None or one.takes_none):
        return value
    stored = source.raw.get(one.part)
    if stored is None and one.takes_none and one.part == "status":
        return None
    # What is not there yet reads as the defaults of all its fields.
    return read(one.type, stored or {}, one.part)


def _whole(found: Object) -> Object:
    """An object whose parts are all read, so that none surprises its handler."""
    errors: list[tuple[str, str]] = []
    cause: BaseException | None = None
    for name in found.__opkit_parts__:
        try:
            getattr(found, name)
        except InvalidObject as error:
            if name == "status":
                # What an older release wrote must not hold anything up: the next write mends it.
                found.__dict__[name] = None
            else:
                errors += error.errors
                cause = error.__cause__ or cause
    if errors:
        raise InvalidObject(errors) from cause
    return found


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
