"""
Provide the arguments of the user's functions.

Each argument is built on first use and only once, because copying the object dominates the cost of a small handler.
`Run` holds the arguments of one handler call for an object. `Calls` fails a handler that did not await a `cluster`
method, which would otherwise silently do nothing.
"""

import asyncio
import contextvars
import datetime
import inspect
import logging
from collections.abc import Callable, Collection, Coroutine, Iterable, Mapping, MutableMapping, Sequence
from typing import Any, ClassVar, NoReturn

import msgspec

from opkit._core.api.body import Body, Meta, Raw, copy_json, metadata
from opkit._core.api.conditions import Conditions
from opkit._core.api.resource import Resource
from opkit._core.api.watch import MetadataBody
from opkit._core.config.settings import Settings
from opkit._core.reconcile.report import Subject
from opkit._core.reconcile.triggers import DeleteReason, Trigger
from opkit._crd.objects import Object, is_foreign, read_object, read_part
from opkit._crd.write_back.readings import Readings
from opkit._leaderelection.leader_state import Period
from opkit._logging import get_logger
from opkit._redaction.inputs import repeated_inputs, with_inputs
from opkit._registry.declarations.arguments import NEED_CONTENT, ArgumentGroup, names
from opkit._registry.declarations.signature import TypedArgument
from opkit._registry.plan.parts import Handler
from opkit._runtime.children.call import ObjectCall
from opkit._runtime.children.collector_wait import CollectorWait
from opkit._runtime.handlers.copying import share_with_copies
from opkit._runtime.handlers.patch import Patch
from opkit._runtime.handlers.values import Event, Memo, Requeue, Secondary, Stopping
from opkit._runtime.writer.own_writes import OwnWrite
from opkit.errors import ForgottenAwait, InvalidObject
lazy from opkit._crd.models import adapter

# Prune the started calls when a handler has made this many.
_MANY = 100


class Calls(msgspec.Struct, eq=False):
    """Track the `cluster` methods that one handler call has invoked, to detect a forgotten `await`."""

    made: list[tuple[str, Coroutine[Any, Any, Any]]] = []
    may_await: bool = False
    """Whether a synchronous handler has returned an awaitable, so that `cluster` may return coroutines."""
    _many: int = _MANY

    def note[T](self, name: str, coroutine: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
        """Record a call, and return its coroutine. A name without a dot is that of a `cluster` method."""
        if len(self.made) >= self._many:  # a handler may make thousands of calls
            self.made = self.untouched()
            self._many = max(_MANY, 2 * len(self.made))
        self.made.append((name, coroutine))
        return coroutine

    async def check(self) -> None:
        """Raise `ForgottenAwait` if the handler called a `cluster` method and never awaited it."""
        await asyncio.sleep(0)  # let calls that were wrapped in tasks start
        forgotten = self.untouched()
        for _, coroutine in forgotten:
            coroutine.close()
        if forgotten:
            names = ", ".join(f"{name}(...)" if "." in name else f"cluster.{name}(...)" for name, _ in forgotten)
            raise ForgottenAwait(f"{names}: called without `await`, so nothing was done")

    def untouched(self) -> list[tuple[str, Coroutine[Any, Any, Any]]]:
        return [call for call in self.made if inspect.getcoroutinestate(call[1]) == inspect.CORO_CREATED]


logger = get_logger("opkit.objects")

Makers = Mapping[str, Callable[[Any], Any]]


class Source:
    """Provide a handler's arguments by name: the values passed in, and those that `makers` builds on first use."""

    makers: Makers = frozendict()

    is_webhook: ClassVar[bool] = False
    """Whether a synchronous handler runs in a thread pool of its own."""

    has_timed_out = False
    """Whether opkit has cancelled the call at its timeout. The duration can't tell, because timers may fire early."""

    thread: int | None = None
    """The ID of the thread in which a synchronous handler is running."""

    received: Collection[str] = ()
    """The names of the arguments that the handler has received. The object under another name counts as `body`."""

    calls: Calls
    """Set at least if the handler takes `cluster`."""

    __deepcopy__ = share_with_copies

    def __init__(self, what: str = "", **values: Any) -> None:
        """Store arguments. `what` is the display name of the call while it runs in a thread."""
        self.what = what
        self.__dict__.update(values)
        self._given = tuple(values)

    def __getattr__(self, name: str) -> Any:
        # Faster than properties: this runs only for missing attributes, and most arguments are read twice.
        make = self.makers.get(name)
        if make is None:
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
        # Later lookups bypass `__getattr__`.
        value = self.__dict__[name] = make(self)
        return value

    def names(self) -> Iterable[str]:
        return (*self._given, *self.makers)


class ObjectSource(Source):
    """Provide the arguments, such as `body` and `name`, of a function that is called for an object."""

    proposes_status = False

    # Declared for type checkers. `__getattr__` builds them on first use.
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
        self.readings = Readings()


def _body(source: ObjectSource) -> Body:
    """Build `body`. It shares its dicts with `spec`, `status` and `meta`, so that edits show in both."""
    body = MetadataBody() if isinstance(source.raw, MetadataBody) else Body()
    for key, value in source.raw.items():
        body[key] = getattr(source, key) if key in _PARTS and value else copy_json(value)
    body["metadata"] = source.meta
    return body


_PARTS = frozenset({"spec", "status"})

_ARGUMENTS_OF_PARTS = {"spec": {"spec"}, "status": {"status", "conditions"}, "metadata": {"meta"}}

OBJECT_MAKERS: Makers = {
    # Each part is copied only on request. An empty part comes from the body, to share its edits.
    "body": _body,
    "spec": lambda source: copy_json(source.raw.get("spec")) or source.body.spec,
    "meta": lambda source: Meta(copy_json(metadata(source.raw))),
    "status": lambda source: copy_json(source.raw.get("status")) or source.body.status,
    "name": lambda source: metadata(source.raw).get("name"),
    "namespace": lambda source: metadata(source.raw).get("namespace"),
    "uid": lambda source: metadata(source.raw).get("uid"),
    "labels": lambda source: source.meta.labels,
    "annotations": lambda source: source.meta.annotations,
}

ObjectSource.makers = OBJECT_MAKERS


def note_foreign_kind(handler: Handler, source: ObjectSource) -> None:
    """Record that an object's kind is another project's, if the handler's resource class says so."""
    if is_foreign(handler.resource_class):
        source.readings.of(source.raw).is_foreign = True


def typed_values(handler: Handler, source: ObjectSource) -> dict[str, Any]:
    """
    Parse an object into the models that a handler's parameters are annotated with, and return them by parameter name.

    Raises `InvalidObject` if a required one fails validation.
    """
    values: dict[str, Any] = {}
    errors: list[InvalidObject] = []
    made: dict[type[Object], Object] = {}
    note_foreign_kind(handler, source)
    for one in handler.typed:
        if one.cls is not None and one.cls not in made:
            made[one.cls] = one.cls(source)
        try:
            values[one.parameter] = _value(one, source, made)
        except InvalidObject as error:
            values[one.parameter] = None
            if not one.is_none_if_invalid:
                errors.append(error)
    if errors:
        _raise_combined(errors)
    if isinstance(source, Run):
        statuses = [typed.__dict__.get("status") for typed in made.values()]
        statuses += [values[argument.parameter] for argument in handler.typed if argument.part == "status"]
        objects = [values[argument.parameter] for argument in handler.typed if argument.is_kubernetes_object]
        statuses += [getattr(model, "status", None) for model in objects]
        source.status_snapshots = [(status, status_snapshot(status)) for status in statuses if status is not None]
    return values


def _raise_combined(errors: list[InvalidObject]) -> NoReturn:
    problems = dict.fromkeys(problem for error in errors for problem in error.errors)
    cause = next((error.__cause__ for error in reversed(errors) if error.__cause__), None)
    raise with_inputs(InvalidObject(problems), repeated_inputs(*errors)) from cause


def status_snapshot(status: Any) -> bytes:
    """Return a typed status as JSON, to detect later edits. It is empty if the status can't be serialized."""
    try:
        return adapter(type(status)).dump_json(status, by_alias=True, round_trip=True, warnings=False)
    except TypeError, ValueError:
        return b""


def _value(one: TypedArgument, source: ObjectSource, made: dict[type[Object], Object]) -> Any:
    if one.is_kubernetes_object:
        return read_object(one.type, source.raw)
    if not one.part:
        return _validate_all_parts(made[one.type], needs_status=not (one.is_none_if_invalid or source.is_webhook))
    if one.cls is not None and ((value := getattr(made[one.cls], one.part)) is not None or one.takes_none):
        return value
    if source.raw.get(one.part) is None and one.takes_none and one.part == "status":
        return None
    return read_part(one.type, source, one.part)


def _validate_all_parts(found: Object, *, needs_status: bool) -> Object:
    """
    Validate the spec, status and other parts of a typed object now, so that accessing them can't raise in the handler.

    Without `needs_status`, a status that can't be read is `None`, so that the handler still gets the other parts.
    """
    errors: list[InvalidObject] = []
    for name in found.__opkit_parts__:
        try:
            getattr(found, name)
        except InvalidObject as error:
            if name == "status" and not needs_status:
                found.__dict__[name] = None
            else:
                errors.append(error)
    if errors:
        _raise_combined(errors)
    return found


class Run(ObjectSource):
    """Represent one handler call for one object. Each argument is built once, on first use."""

    handler: Handler
    """The handler being called, set by the invoker."""
    is_patch_skipped = False
    """Whether the patch of the finished handler would change nothing."""
    requeue_after: float | None = None
    """The seconds that the handler has passed to `requeue()` for its own object."""
    collector_wait: CollectorWait | None = None
    """The wait for the garbage collector, if the handler is called for a terminating object."""
    retry: int
    logger: logging.LoggerAdapter[logging.Logger]
    stopping: Stopping
    # Built by the controller's tools.
    patch: Patch
    memo: Memo
    cluster: Any
    external: Any
    call: ObjectCall
    requeue: Requeue
    event: Event
    conditions: Conditions
    secondary: Secondary
    typed: dict[str, Any]
    """The validated models for the handler's parameters that are annotated with a model class, by parameter name."""
    status_snapshots: Sequence[tuple[Any, bytes]] = ()
    """The status models that the handler has received, each with its JSON at that time."""
    errors: tuple[tuple[str, str], ...]
    """The validation errors, for the `on_invalid` handler."""
    now: datetime.datetime
    fencing_token: int | None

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
        period: Period,
        makers: Makers,
        reason: DeleteReason | None = None,
        collector_wait: CollectorWait | None = None,
        has_default_timeout: bool = False,
    ) -> None:
        self.raw = raw
        self.resource = resource
        self.controller = controller
        self.settings = settings
        self.number = number
        self.attempt = attempt
        self.trigger = trigger
        self.reason = reason
        self.collector_wait = collector_wait
        self.period = period
        self.makers = makers
        self.calls = Calls()
        self.readings = Readings()
        self.has_default_timeout = has_default_timeout
        self.own_writes: list[OwnWrite] = []
        """The handler's writes to this object through `cluster` and injected clients."""
        self.own_reads: list[Raw] = []
        """The states of this object that the handler has read with `cluster.get`."""
        self.pruning_delays: list[float] = []
        """The seconds after which `sync` needs another call, for each pruning that it has postponed."""

    def names(self) -> Iterable[str]:
        if isinstance(self.raw, MetadataBody):
            return [name for name in self._all_names() if name not in NEED_CONTENT]
        return self._all_names()

    def _all_names(self) -> Iterable[str]:
        if "errors" in self.__dict__:
            return (*_WITH_EXTERNAL, "errors")
        return _WITH_EXTERNAL if self.reason is None else (*_ALL, "reason")

    def unseen_parts(self) -> list[str]:
        """Return the top-level fields of the object that the finished handler has not been given in any form."""
        has_model = self.handler.typed or ("patch" in self.received and self.patch._edit is not None)
        if has_model or self.handler.clients or "body" in self.received or "secondary" in self.received:
            return []
        return [part for part, names in _ARGUMENTS_OF_PARTS.items() if names.isdisjoint(self.received)]

    def log_fields(self) -> dict[str, Any]:
        return Subject(self.raw, self.resource, self.controller, self.number, self.attempt).log_fields()

    def stop(self) -> None:
        """Set the handler's `stopping` argument, to ask it to end early."""
        self.stopping.set()


class RunLogger(logging.LoggerAdapter[logging.Logger]):
    """Add the object and the controller to each log record."""

    def __init__(self, run: Run) -> None:
        super().__init__(logger)
        self._run = run

    def process(self, msg: Any, kwargs: MutableMapping[str, Any]) -> tuple[Any, MutableMapping[str, Any]]:
        kwargs["extra"] = {**self._run.log_fields(), **(kwargs.get("extra") or {})}
        return msg, kwargs


RUN_MAKERS: Makers = {
    **OBJECT_MAKERS,
    "retry": lambda run: run.attempt - 1,
    "logger": RunLogger,
    "stopping": lambda run: Stopping(),
}
"""The makers that need no controller. `tools.py` adds the others."""

# The arguments of every `Run`. `reason` and `errors` are specific to one kind of handler.
_ALL = tuple(sorted(names(ArgumentGroup.OBJECT, ArgumentGroup.OPERATOR, ArgumentGroup.RUN, ArgumentGroup.API)))
_WITH_EXTERNAL = (*_ALL, *names(ArgumentGroup.EXTERNAL))

current_run: contextvars.ContextVar[Run | None] = contextvars.ContextVar("opkit_run", default=None)
"""The handler call that the current task or thread is executing, so that log records can name its object."""
