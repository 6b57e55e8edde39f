"""Record a run of a test without faults: what the test changed, what the operator requested, and the results."""

from __future__ import annotations

import collections
import contextlib
import dataclasses
from collections.abc import Callable, Iterator, Mapping
from typing import Any, TypeVar

import pytest

from opkit._core.reconcile.report import Call
from opkit._runtime.handlers.run import current_run
from opkit.testing._callers import caller, location
from opkit.testing._cluster_state import Key, State
from opkit.testing._recorder import KOPF
from opkit.testing._references import endpoint_of
from opkit.testing._search.requests import Interference, Request
from opkit.testing._search.traced import Position, TracedInjector

T = TypeVar("T")

_OWN_FAULTS = {
    "fault": "fail(), watch() or a webhook fault",
    "restart": "restart()",
    "leadership": "a change of leadership",
    "injected": "inject()",
}
_VERBS = {"add": "creates", "apply": "applies", "delete": "deletes", "modify_status": "changes the status of"}

# The handler calls for which a look ahead lets time pass.
_CALLS_AHEAD = 20


@dataclasses.dataclass(frozen=True, slots=True)
class Change:
    """Describe one of the test's changes."""

    text: str
    where: str
    deletes: Key | None
    """The object that it deletes, unless its dependents are orphaned."""


@dataclasses.dataclass(slots=True)
class Step:
    """Hold the result of a call in which the test let the operator run."""

    method: str
    duration: float
    state: State
    work: collections.Counter[str]
    later: list[State] = dataclasses.field(default_factory=list)
    """The states that the operator would have gone through, if the test had waited."""
    resynced: list[State] = dataclasses.field(default_factory=list)
    """The states after that, and after each of two more successful reconciles."""
    restarted: list[State] = dataclasses.field(default_factory=list)
    """For kopf handlers, which have no resync, the states after each of two restarts."""

    @property
    def ahead(self) -> list[State]:
        return [*self.later, *self.resynced, *self.restarted]


@dataclasses.dataclass(slots=True)
class Round:
    """Hold consecutive changes of the test, and the steps that follow them."""

    is_started: bool
    """Whether the operator was running before the changes."""
    changes: list[Change] = dataclasses.field(default_factory=list)
    changed: State = dataclasses.field(default_factory=dict)
    """The state after the changes, before the operator has run."""
    steps: list[Step] = dataclasses.field(default_factory=list)
    calls: list[Call] = dataclasses.field(default_factory=list)
    handlers: dict[str, str] = dataclasses.field(default_factory=dict)
    """The locations of the called handlers, by name."""
    written: set[str] = dataclasses.field(default_factory=set)
    """The resources whose objects the test or the operator has changed."""


@dataclasses.dataclass(frozen=True, slots=True)
class Point:
    """Describe a request at which a fault can be injected."""

    name: str
    action: str
    where: str
    is_write: bool
    can_conflict: bool
    repetition: int
    """How often the same line has sent this request in the same step before."""


@dataclasses.dataclass(slots=True)
class Recording:
    """Hold what happened to one injector."""

    rounds: list[Round] = dataclasses.field(default_factory=list)
    points: list[Point] = dataclasses.field(default_factory=list)
    calls: list[Call] = dataclasses.field(default_factory=list)
    watched: set[str] = dataclasses.field(default_factory=set)
    obstacle: str = ""
    """The reason why no fault can be injected into this test, if any."""

    def steps(self) -> Iterator[tuple[Position, Step]]:
        for number, one in enumerate(self.rounds):
            yield from (((number, index), step) for index, step in enumerate(one.steps))

    def states(self) -> list[State]:
        return [state for one in self.rounds for state in (one.changed, *(step.state for step in one.steps))]


class RecordingInjector(TracedInjector):
    """Run a test as usual, and fill `recording`."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.recording = Recording(calls=self._recorder.calls)
        self._versions = self._versions_by_resource()

    def _round(self) -> Round:
        rounds = self.recording.rounds
        if len(rounds) <= self.position[0]:
            rounds.append(Round(is_started=bool(rounds)))
        return rounds[-1]

    def _perform(self, method: str, call: Callable[[], T], args: tuple[Any, ...], options: Mapping[str, Any]) -> T:
        if self._loop.is_running():
            self.recording.obstacle = "it changes the cluster from inside a handler"
        return super()._perform(method, call, args, options)

    def _change(self, method: str, call: Callable[[], T], args: tuple[Any, ...], options: Mapping[str, Any]) -> T:
        current = self._round()
        result = call()
        key = self._key_of(method, args, options)
        is_deletion = method == "delete" and "orphan" not in (*args[1:], options.get("propagation"))
        text = f"{_VERBS.get(method, 'changes')} {key or 'manifests'}"
        current.changes.append(Change(text, caller(), key if is_deletion else None))
        return result

    def _step(self, method: str, call: Callable[[], T]) -> T:
        current, started, first_call = self._round(), self._now(), len(self._recorder.calls)
        if not current.steps:
            current.changed = self._state()
        try:
            result = call()
        except Exception as error:
            self.recording.obstacle = f"it expects {type(error).__name__} from {method}()"
            raise
        current.steps.append(Step(method, self._now() - started, self._state(), self._work()))
        current.calls += self._recorder.calls[first_call:]
        current.handlers |= {one.handler: self._location_of(one.handler) for one in current.calls}
        before, self._versions = self._versions, self._versions_by_resource()
        current.written |= {plural for plural, _ in before ^ self._versions}
        self.recording.watched |= {stream.resource for stream in self._faults.streams()}
        return result

    def _versions_by_resource(self) -> set[tuple[str, int]]:
        return {(kind.plural, record.version) for kind, record in self.store.all_records()}

    def _intercept(self, request: Request, name: str, where: str) -> Interference | None:
        sent, resource = request.sent, request.resource
        exists = False
        if sent.name and (kind := self.store.kind_at(resource.kind_key)) and kind.endpoint(resource.version):
            namespace = sent.namespace if resource.namespaced else None
            exists = self.store.find(endpoint_of(self.store, resource), sent.name, namespace) is not None
        action, where = request.describe(exists), where or self._handler_for(request)
        repetition = self._count((self.position, action, where)) - 1
        point = Point(name, action, where, request.is_write, exists and request.has_version, repetition)
        self.recording.points.append(point)
        return None

    def _handler_for(self, request: Request) -> str:
        """Return the location of the handler on whose behalf opkit or kopf sends a request."""
        if (handler := getattr(current_run.get(), "handler", None)) is not None:
            return location(handler.file, handler.line)
        for call in reversed(self._recorder.calls):
            if call.controller == KOPF and call.name == request.sent.name:
                return self._location_of(call.handler)
        for resource in self._plan.resources:
            if resource.resource.select([request.resource]) and resource.controllers:
                is_finalizer = request.is_write and resource.finalizers
                handler = resource.finalizers[0].handler if is_finalizer else resource.controllers[0].reconcile
                return location(handler.file, handler.line)
        return self._location_of("")

    def _location_of(self, name: str) -> str:
        """Return the location of the handler with this name, or else of the first one."""
        handlers = sorted(self._handlers(), key=lambda one: one.name != name)
        return location(handlers[0].file, handlers[0].line) if handlers else ""

    @contextlib.contextmanager
    def burst(self) -> Iterator[None]:
        self.recording.obstacle = "it has a fault of its own: burst()"
        with super().burst():
            yield

    @contextlib.contextmanager
    def pause(self, handler: str) -> Iterator[None]:
        self.recording.obstacle = "it has a fault of its own: pause()"
        with super().pause(handler):
            yield

    def check_schema(self, *args: Any, **options: Any) -> str:
        self.recording.obstacle = "it calls check_schema(), which has its own search"
        return super().check_schema(*args, **options)

    def end_tracing(self) -> None:
        super().end_tracing()
        if own := [_OWN_FAULTS[one.kind] for one in self._recorder.moments if one.kind in _OWN_FAULTS]:
            self.recording.obstacle = f"it has a fault of its own: {own[0]}"
        if self._remote_hosts:
            self.recording.obstacle = f"its handlers connect to {min(self._remote_hosts)}; mock that service"


class LookAheadInjector(TracedInjector):
    """
    Record where the operator goes after one step of a test, if it is called more often.

    A fault causes more calls, so these states are no findings.
    """

    def __init__(self, *args: Any, stop: Position, result: Step, steps: int, **options: Any) -> None:
        """Create the injector. `result` gets the states after the step `stop`, and the test has this many `steps`."""
        super().__init__(*args, **options)
        self.has_looked = False
        self._stop_at = stop
        self._result = result
        self._steps = steps

    def _step(self, method: str, call: Callable[[], T]) -> T:
        if self._count("steps") > self._steps:
            pytest.skip("the test waits for a state that has passed")
        result = call()
        if self.position != self._stop_at:
            return result
        self.has_looked = True
        states, limit = [self._state()], len(self._recorder.calls) + _CALLS_AHEAD
        has_timers = bool(self._plan.kopf_handlers) or any(one.polls for one in self._plan.resources)

        def goes_on() -> bool:
            if self._state() != states[-1]:
                states.append(self._state())
            return bool(has_timers or self._work()) and len(self._recorder.calls) < limit

        self._run_while_time_lasts(goes_on)
        self._result.later = states[1:]
        self._result.resynced = self._twice(self._reconcile_all)
        self._result.restarted = self._twice(self.restart) if self._plan.kopf_handlers else []
        return result  # the test may still have to clean up its fakes

    def _twice(self, cause_calls: Callable[[], None]) -> list[State]:
        """Return the states after causing more handler calls twice, unless these fail or change nothing."""
        before, retrying, states = self._state(), self._work()["retrying"], []
        for _ in range(2):
            cause_calls()
            self.drain()
            self._run_while_time_lasts(lambda: bool(self._work()["running"]))
            states.append(self._state())
        return states if self._work()["retrying"] <= retrying and states[0] != before else []
