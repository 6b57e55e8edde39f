"""Record a run of a test without faults: what the test changed, what the operator requested, and the results."""

import collections
import dataclasses
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from opkit._core.api.protocol import ApiRequest
from opkit._core.reconcile.report import Call
from opkit._runtime.handlers.run import current_run
from opkit.testing._callers import caller, location
from opkit.testing._cluster.recorder import KOPF
from opkit.testing._cluster.state import Key, State
from opkit.testing._requests.hooks import Hooks, Interference, MethodCall, describe_request, has_version
from opkit.testing._search.tracer import Position, Tracer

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
    checkpoint: str = ""
    """The line at which the test declares that the operator must see this round's state, if any."""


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
    rounds: list[Round] = dataclasses.field(default_factory=list)
    points: list[Point] = dataclasses.field(default_factory=list)
    calls: list[Call] = dataclasses.field(default_factory=list)
    watched: set[str] = dataclasses.field(default_factory=set)
    obstacle: str = ""
    """The reason why no fault can be injected into this test, if any."""

    def steps(self) -> Iterator[tuple[Position, Step]]:
        for number, round_ in enumerate(self.rounds):
            yield from (((number, index), step) for index, step in enumerate(round_.steps))

    def states(self) -> list[State]:
        return [state for round_ in self.rounds for state in (round_.changed, *(step.state for step in round_.steps))]


class RecordingHooks(Hooks):
    def __init__(self, tracer: Tracer) -> None:
        self._tracer = tracer
        self._controls = tracer.controls
        self.recording = Recording(calls=self._controls.recorder.calls)
        self._versions = self._versions_by_resource()
        self._repetitions: collections.Counter[object] = collections.Counter()

    def _round(self) -> Round:
        rounds = self.recording.rounds
        if len(rounds) <= self._tracer.position[0]:
            rounds.append(Round(is_started=bool(rounds)))
        return rounds[-1]

    def on_change(self, call: MethodCall) -> Any:
        current = self._round()
        result = call.run()
        key = self._controls.key_of(call)
        is_deletion = call.method == "delete" and "orphan" not in (*call.args[1:], call.options.get("propagation"))
        text = f"{_VERBS.get(call.method, 'changes')} {key or 'manifests'}"
        current.changes.append(Change(text, caller(), key if is_deletion else None))
        return result

    def on_step(self, call: MethodCall) -> Any:
        current = self._round()
        started = self._controls.loop.time()
        first_call = len(self._controls.recorder.calls)
        if not current.steps:
            current.changed = self._tracer.state()
        try:
            result = call.run()
        except Exception as error:
            self.recording.obstacle = f"it expects {type(error).__name__} from {call.method}()"
            raise
        current.steps.append(
            Step(call.method, self._controls.loop.time() - started, self._tracer.state(), self._controls.work())
        )
        current.calls += self._controls.recorder.calls[first_call:]
        current.handlers |= {run.handler: self._location_of(run.handler) for run in current.calls}
        before = self._versions
        self._versions = self._versions_by_resource()
        current.written |= {plural for plural, _ in before ^ self._versions}
        self.recording.watched |= self._controls.watched_resources()
        return result

    def _versions_by_resource(self) -> set[tuple[str, int]]:
        return {(kind.plural, record.version) for kind, record in self._controls.store.all_records()}

    def on_request(self, request: ApiRequest) -> Interference | None:
        store, resource = self._controls.store, request.resource
        exists = False
        if request.name and (kind := store.kind_at(resource.kind_key)) and kind.endpoint(resource.version):
            exists = store.find(store.endpoint_for(resource), request.name, request.namespace) is not None
        action = describe_request(request, exists)
        where = self._tracer.request_line or self._handler_for(request)
        repetition = self._repetitions[self._tracer.position, action, where]
        self._repetitions[self._tracer.position, action, where] += 1
        point = Point(
            self._tracer.request_name, action, where, request.is_write, exists and has_version(request), repetition
        )
        self.recording.points.append(point)
        return None

    def _handler_for(self, request: ApiRequest) -> str:
        """Return the location of the handler on whose behalf opkit or kopf sends a request."""
        if (handler := getattr(current_run.get(), "handler", None)) is not None:
            return location(handler.file, handler.line)
        for call in reversed(self._controls.recorder.calls):
            if call.controller == KOPF and call.name == request.name:
                return self._location_of(call.handler)
        for resource in self._controls.plan.resources:
            if resource.resource.select([request.resource]) and resource.controllers:
                is_finalizer = request.is_write and resource.finalizers
                handler = resource.finalizers[0].handler if is_finalizer else resource.controllers[0].reconcile
                return location(handler.file, handler.line)
        return self._location_of("")

    def _location_of(self, name: str) -> str:
        """Return the location of the handler with this name, or else of the first one."""
        handlers = sorted(self._controls.handlers(), key=lambda handler: handler.name != name)
        return location(handlers[0].file, handlers[0].line) if handlers else ""

    def on_ordering(self, method: str) -> None:
        if method == "checkpoint":
            self._round().checkpoint = caller() or "the test"
        else:
            self.recording.obstacle = f"it has a fault of its own: {method}()"

    def on_replay(self, call: MethodCall) -> Any:
        if call.method == "check_schema":
            self.recording.obstacle = "it calls check_schema(), which has its own search"
        return call.run()

    def finish(self) -> None:
        """Note the remaining obstacles, once the test's body has ended."""
        if self._tracer.has_handler_calls:
            self.recording.obstacle = "it changes the cluster from inside a handler"
        if own := [_OWN_FAULTS[entry.kind] for entry in self._controls.recorder.moments if entry.kind in _OWN_FAULTS]:
            self.recording.obstacle = f"it has a fault of its own: {own[0]}"
        if self._controls.remote_hosts:
            self.recording.obstacle = f"its handlers connect to {min(self._controls.remote_hosts)}; mock that service"


class LookAhead(Hooks):
    """
    Record where the operator goes after one step of a test, if it is called more often.

    A fault causes more calls, so these states are no findings.
    """

    def __init__(self, tracer: Tracer, stop: Position, result: Step, steps: int) -> None:
        """Create the hooks. `result` gets the states after the step `stop`, and the test has this many `steps`."""
        self._tracer = tracer
        self._controls = tracer.controls
        self.has_looked = False
        self._stop_at = stop
        self._result = result
        self._steps_left = steps

    def on_step(self, call: MethodCall) -> Any:
        self._steps_left -= 1
        if self._steps_left < 0:
            pytest.skip("the test waits for a state that has passed")
        result = call.run()
        if self._tracer.position != self._stop_at:
            return result
        self.has_looked = True
        states = [self._tracer.state()]
        limit = len(self._controls.recorder.calls) + _CALLS_AHEAD
        plan = self._controls.plan
        has_timers = bool(plan.kopf_handlers or plan.tasks) or any(resource.polls for resource in plan.resources)

        def goes_on() -> bool:
            if self._tracer.state() != states[-1]:
                states.append(self._tracer.state())
            return bool(has_timers or self._controls.work()) and len(self._controls.recorder.calls) < limit

        self._controls.run_while(goes_on)
        self._result.later = states[1:]
        self._result.resynced = self._twice(self._controls.reconcile_all)
        self._result.restarted = (
            self._twice(self._controls.injector.restart) if self._controls.plan.kopf_handlers else []
        )
        return result  # the test may still have to clean up its fakes

    def _twice(self, cause_calls: Callable[[], None]) -> list[State]:
        """Return the states after causing more handler calls twice, unless these fail or change nothing."""
        before = self._tracer.state()
        retrying = self._controls.work()["retrying"]
        states = []
        for _ in range(2):
            cause_calls()
            self._controls.injector.drain()
            self._controls.run_while(lambda: bool(self._controls.work()["running"]))
            states.append(self._tracer.state())
        return states if self._controls.work()["retrying"] <= retrying and states[0] != before else []
