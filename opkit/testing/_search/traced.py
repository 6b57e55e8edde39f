"""
Follow a test's progress, so that the same moment can be found in each of its runs.

A test is a sequence of rounds. A round has the changes that the test makes in a row, and then the steps in which it
lets the operator run, such as `drain()`.
"""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import datetime
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Any, TypeVar

from opkit._core.api.body import Body
from opkit._core.api.resource import Resource
from opkit._core.reconcile.triggers import Trigger
from opkit._crd.library_objects import is_library_object
from opkit._registry.plan.parts import Handler, KopfHandler
from opkit.testing._callers import caller
from opkit.testing._cluster_state import ACTIVITY_KINDS, EVENT_KINDS, Key, State, snapshot
from opkit.testing._connection import ProcessConnection
from opkit.testing._injector import FakeEventInjector
from opkit.testing._process import RESYNCS
from opkit.testing._references import Reference, Target
from opkit.testing._search.requests import InterceptedConnection, Interference, Request

T = TypeVar("T")

Position = tuple[int, int]
"""The number of a round, and that of a step in it."""

RECOVERY_TIME = 600.0
"""The virtual seconds that an operator gets to recover from a fault, unless it has scheduled a run for later."""

_STEPS = frozenset({"drain", "advance", "settle", "trigger", "restart", "lose_leadership", "gain_leadership"})


class View:
    """Show a test everything as it is."""

    def observe(self, name: str, value: T) -> T:
        """Return what the test gets for a value that it has read."""
        return value

    def step(self, injector: TracedInjector) -> contextlib.AbstractContextManager[None]:
        """Wrap a block in which the operator runs."""
        return contextlib.nullcontext()


@dataclasses.dataclass(frozen=True, slots=True)
class Tracing:
    """Hold the options of a `TracedInjector`."""

    ignore: Collection[str]
    view: View
    salt: int = 0
    """A number that selects the UIDs, generated names and resource versions."""
    delay: float = 0
    """The seconds by which the wall clock is set ahead."""
    is_rerun: bool = True


def _observed(method: Callable[..., T]) -> Any:
    """Pass the result of an injector's method through the run's view."""
    return lambda self, *args, **options: self._observe(method.__name__, method(self, *args, **options))


class TracedInjector(FakeEventInjector):
    """Call a method for each change, step and API request. Subclasses override these."""

    def __init__(self, *args: Any, tracing: Tracing, number: int, **options: Any) -> None:
        """Create the injector. `number` counts those that the test has created before."""
        super().__init__(*args, **options)
        self.number = number
        self._tracing = tracing
        self.store.version += 1000 * tracing.salt
        self._start += datetime.timedelta(seconds=tracing.delay)
        self.position: Position = (0, 0)
        self._is_traced = True
        self._is_busy_with: str | None = None
        """The traced method that the test is calling."""
        self._counts: collections.Counter[object] = collections.Counter()
        self._snapshot: tuple[int, State] = (0, {})
        self._handler_files = {one.file for one in self._handlers()}

    def _change(self, method: str, call: Callable[[], T], args: tuple[Any, ...], options: Mapping[str, Any]) -> T:
        """Make one of the test's changes."""
        return call()

    def _step(self, method: str, call: Callable[[], T]) -> T | None:
        """Let the operator run."""
        return call()

    def _intercept(self, request: Request, name: str, where: str) -> Interference | None:
        """Decide on a request. Its `name` is the same in each run, and `where` is the handler's line, if any."""
        return None

    def end_tracing(self) -> None:
        """Behave as a plain injector from now on, because the test's body has ended."""
        self._is_traced = False

    def _perform(self, method: str, call: Callable[[], T], args: tuple[Any, ...], options: Mapping[str, Any]) -> T:
        def perform() -> T:
            return super(TracedInjector, self)._perform(method, call, args, options)

        if method == "_act_as":
            return perform()
        result: T = self._traced(method, perform, None if method in _STEPS else (args, options))
        return result

    def _traced(self, method: str, call: Callable[[], T], change: tuple[Any, Any] | None = None) -> Any:
        if not self._is_traced or self._is_busy_with:
            return call()
        self._is_busy_with = method
        number, step = self.position
        try:
            if change is None:
                with self._tracing.view.step(self):
                    return self._step(method, call)
            self.position = (number + bool(step), 0)
            # The test's objects get the same UIDs in each run, whatever the operator has created before.
            self._random.seed(f"{self.seed} {self._tracing.salt} {self._count('changes')}")
            return self._change(method, call, *change)
        finally:
            self._is_busy_with = None
            if change is None:
                self.position = (number, step + 1)

    def _key_of(self, method: str, args: tuple[Any, ...], options: Mapping[str, Any]) -> Key | None:
        """Return the object that one of the test's changes names."""
        if method == "apply":
            return None
        if method == "add":
            given = {**dict(zip(("resource", "name", "namespace"), args, strict=False)), **options}
            if isinstance(given["resource"], Mapping) or is_library_object(given["resource"]):
                return None
            target = self._target((given["resource"], given["name"], given.get("namespace", "default")))
        else:
            target = self._target(args[0] if args else options.get("ref") or options["pod"])
        kind = self.store.kind_at(target.resource.kind_key)
        group = target.resource.group
        return Key(kind.kind if kind else target.resource.kind, target.namespace or "", target.name, group)

    def _count(self, what: object) -> int:
        self._counts[what] += 1
        return self._counts[what]

    def check_idempotent(self, ref: Reference) -> None:
        self._require_reconciles("check_idempotent", ref)
        self.settle(allow_requeues=True)
        self._traced("check_idempotent", lambda: FakeEventInjector.check_idempotent(self, ref))

    def check_converges(self, *, ignore: Collection[str] = ()) -> None:
        self.settle(allow_requeues=True)
        if not self._tracing.is_rerun:  # its replays do not depend on the fault
            self._check_replays(ignore)

    def _connect(self, **options: Any) -> ProcessConnection:
        connection = InterceptedConnection(self.store, self._guesses, **options)
        connection.interceptor = self
        return connection

    def intercept(self, request: Request) -> Interference | None:
        """Decide on a request, unless a failure would reach the test itself, or only lose an Event."""
        if self._is_busy_with not in ("drain", "advance", "settle", "trigger"):
            return None
        if self.store.webhooks.dispatcher.in_flight:
            return None
        where, plural = caller(self._handler_files), request.resource.plural
        if not where and request.resource.kind_key in ACTIVITY_KINDS:
            return None
        name = f"{request.verb}:{plural}{f'.{request.subresource}' if request.subresource else ''}"
        return self._intercept(request, f"{name}:{self._count(name)}", where)

    def _observe(self, name: str, value: T) -> T:
        return value if self._is_busy_with else self._tracing.view.observe(name, value)

    calls = _observed(FakeEventInjector.calls)
    filtered = _observed(FakeEventInjector.filtered)
    writes = _observed(FakeEventInjector.writes)
    skipped_writes = _observed(FakeEventInjector.skipped_writes)
    scheduled = _observed(FakeEventInjector.scheduled)
    explain = _observed(FakeEventInjector.explain)
    metric = _observed(FakeEventInjector.metric)
    timeline = _observed(FakeEventInjector.timeline)

    @property
    def now(self) -> float:
        return self._observe("now", self._now())

    def _get(self, target: Target) -> Body:
        return self._observe_body(super()._get(target))

    def _list(self, resource: Resource, namespace: str | None) -> Sequence[Body]:
        bodies = super()._list(resource, namespace)
        if resource.kind_key in EVENT_KINDS:
            return self._observe("events", bodies)
        return [self._observe_body(body) for body in bodies]

    def _observe_body(self, body: Body) -> Body:
        return self._observe(f"body {body.get('kind')} {body.namespace}/{body.name}", body)

    def _state(self) -> State:
        if self._snapshot[0] != self.store.version:
            self._snapshot = (self.store.version, snapshot(self.store, self._tracing.ignore))
        return self._snapshot[1]

    def _work(self) -> collections.Counter[str]:
        """Count what the operator still has to do, apart from resyncs."""
        process = self._current
        work = collections.Counter({"unsynced": int(not self._is_watching()), "retrying": len(process.kopf_work())})
        for one in process.operator.pending():
            if one.running:
                work["running"] += 1
            elif not one.triggers <= RESYNCS:
                work["retrying" if Trigger.RETRY in one.triggers else "waiting"] += 1
        return +work

    def _run_while_time_lasts(self, condition: Callable[[], bool]) -> None:
        """Advance virtual time while a condition holds, but no further than `RECOVERY_TIME` or the scheduled runs."""
        dues = [one.due_in for one in self._current.operator.pending() if not one.triggers <= RESYNCS]
        with self._running():
            self._run_while(condition, self._now() + max(dues, default=0) + RECOVERY_TIME)

    def _reconcile_all(self) -> None:
        """Reconcile each cached object once, as a resync does."""

        def trigger() -> None:
            for served in self._current.operator._watches or ():
                for store in served.stores.values():
                    for meta in [raw["metadata"] for uid in store if (raw := store.get(uid)) is not None]:
                        served.trigger(meta["name"], meta.get("namespace"), 0, None, Trigger.MANUAL)

        with self._running():
            self._loop.run_now()
            self._loop.call_soon(trigger, context=self._current.context())
            self._loop.run_now()

    def _handlers(self) -> Iterator[Handler | KopfHandler]:
        for resource in self._plan.resources:
            yield from (one.reconcile for one in resource.controllers)
            yield from (one.delete for one in resource.controllers if one.delete is not None)
            yield from (one.handler for one in resource.finalizers)
        yield from (one for one in self._plan.kopf_handlers if one.target)
