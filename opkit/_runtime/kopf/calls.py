"""Wrap hosted kopf handlers, so that each call is checked for leadership, tracked and reported to observers."""

from __future__ import annotations

import concurrent.futures
import functools
import weakref
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

import kopf

from opkit._client.transport import kopf_adapter
from opkit._core.reconcile.report import Call, Outcome
from opkit._core.timing.clock import Clock
from opkit._leaderelection.leader_state import LeaderState
from opkit._registry.plan.parts import KopfHandler
from opkit._runtime.kopf.tasks import Tasks, adopting
from opkit._runtime.observers.observer import Observer

CONTROLLER = "kopf"
"""The controller name under which the calls of kopf handlers are reported."""

Wrapper = Callable[..., Awaitable[Any]]

Intercept = Callable[[str, Wrapper], Awaitable[Any]]
"""A function through which every call passes with its handler's name: `Invoker.call_hosted`."""


class Running(NamedTuple):
    """Describe a call in progress. `call` is `None` for startup, cleanup, login and probe handlers."""

    handler: KopfHandler
    call: Call | None

    def __str__(self) -> str:
        if (call := self.call) is None:
            return f"the kopf {self.handler.kind} handler {self.handler.name}"
        where = f"{call.namespace}/{call.name}" if call.namespace else call.name
        return f"the kopf handler {self.handler.name} on {where}"


class Calls:
    """Call hosted kopf handlers, and keep track of the calls in progress and of the tasks that they start."""

    def __init__(
        self, settings: kopf.OperatorSettings, intercept: Intercept, lead: LeaderState, observer: Observer, clock: Clock
    ) -> None:
        self._settings = settings
        self._intercept = intercept
        self._lead = lead
        self._observer = observer
        self._clock = clock
        self._running: dict[object, Running] = {}
        self._wrappers: dict[object, Wrapper] = {}
        self.object_tasks = Tasks()
        """The tasks that the handlers of objects have started, which end with the leadership."""
        self.process_tasks = Tasks()
        """The tasks that the other handlers have started, which end with the operator."""

    def running(self) -> list[Running]:
        """Return the calls in progress. This is thread-safe."""
        return list(self._running.copy().values())

    def wrap(self, handler: KopfHandler) -> Wrapper:
        """Return the function that kopf is to call instead of the handler's own."""

        async def wrapper(**arguments: Any) -> Any:
            invoke = functools.partial(kopf_adapter.invoke, handler.function, self._settings, arguments)
            if handler.target:
                return await self._call_for_object(handler, invoke, arguments)
            return await self._call(Running(handler, None), invoke, self.process_tasks)

        # kopf calls a function once if it has several matching decorators, and recognizes it by its identity.
        return self._wrappers.setdefault((handler.source.part, id(handler.function), handler.name), wrapper)

    async def _call_for_object(self, handler: KopfHandler, invoke: Wrapper, arguments: dict[str, Any]) -> Any:
        if not self._lead.is_held:  # the process was suspended, and the election has not noticed yet
            await self._lead.wait()
        name, namespace, uid = arguments["name"], arguments["namespace"], arguments["uid"] or ""
        attempt = arguments["retry"] + 1
        call = Call(handler.name, name, namespace, uid, attempt, frozenset(), self._clock.now(), controller=CONTROLLER)
        self._observer.on_call(call)
        outcome = Outcome.CANCELLED
        try:
            result = await self._call(Running(handler, call), invoke, self.object_tasks)
            outcome = Outcome.SUCCESS
            return result
        except Exception as error:
            # kopf runs one subhandler per call, and asks for the next call without a delay.
            if isinstance(error, kopf_adapter.SubhandlersUnfinished) and not error.delay:
                outcome = Outcome.SUCCESS
            else:
                outcome, call.error = Outcome.FAILURE, error
            raise
        finally:
            call.outcome, call.duration = outcome, self._clock.now() - call.at

    async def _call(self, running: Running, invoke: Wrapper, tasks: Tasks) -> Any:
        key = object()
        self._running[key] = running
        try:
            with adopting(tasks):
                return await self._intercept(running.handler.name, invoke)
        finally:
            del self._running[key]


class CancellingExecutor(concurrent.futures.Executor):
    """Pass calls to kopf's executor, and cancel those that still wait for a thread, which kopf would always start."""

    def __init__(self, inner: concurrent.futures.Executor) -> None:
        self._inner = inner
        self._futures: weakref.WeakSet[concurrent.futures.Future[Any]] = weakref.WeakSet()

    def submit(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> concurrent.futures.Future[Any]:
        future = self._inner.submit(function, *args, **kwargs)
        self._futures.add(future)
        return future

    def cancel_waiting(self) -> None:
        """Cancel the calls that have not started."""
        for future in list(self._futures):
            future.cancel()
