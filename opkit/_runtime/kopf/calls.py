"""Wrap hosted kopf handlers, so that each call is checked for leadership, tracked and reported to observers."""

import asyncio
import functools
from collections.abc import Awaitable, Callable, Collection
from typing import Any, NamedTuple

import kopf

from opkit._client.transport import kopf_adapter
from opkit._core.reconcile.report import Call, Outcome
from opkit._core.timing.clock import Clock
from opkit._leaderelection.leader_state import LeaderState
from opkit._registry.plan.parts import KopfHandler
from opkit._runtime.kopf.finalizers import FinalizerGuard
from opkit._runtime.kopf.tasks import Tasks, adopting, has_progress
from opkit._runtime.observers.observer import Observer
from opkit._runtime.threads import ExecutorCalls, Threads

CONTROLLER = "kopf"
"""The controller name under which the calls of kopf handlers are reported."""

# kopf stores the progress of these handlers in the object, and they can have subhandlers.
CHANGING = frozenset({"create", "update", "field", "resume", "delete"})

# Before it calls these for a live object, kopf adds its finalizer if a delete handler needs one.
_PROTECTED = CHANGING | {"timer", "daemon"}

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
        self,
        settings: kopf.OperatorSettings,
        intercept: Intercept,
        threads: Threads,
        leader_state: LeaderState,
        observer: Observer,
        clock: Clock,
    ) -> None:
        self._settings = settings
        self._intercept = intercept
        self._threads = threads
        self._leader_state = leader_state
        self._observer = observer
        self._clock = clock
        self._running: dict[object, Running] = {}
        self._wrappers: dict[object, Wrapper] = {}
        self.guard: FinalizerGuard | None = None
        self.object_tasks = Tasks()
        """The tasks that the handlers of objects have started, which end with the leadership."""
        self.process_tasks = Tasks()
        """The tasks that the other handlers have started, which end with the operator."""

    def running(self) -> list[Running]:
        """Return the calls in progress. This is thread-safe."""
        return list(self._running.copy().values())

    def cancel_background_tasks(self) -> None:
        self.object_tasks.interrupt(spared=self._running)

    def wrap(self, handler: KopfHandler) -> Wrapper:
        """Return the function that kopf is to call instead of the handler's own."""

        async def wrapper(**arguments: Any) -> Any:
            invoke = functools.partial(self._invoke, handler, arguments)
            if handler.target:
                return await self._call_for_object(handler, invoke, arguments)
            invoke = functools.partial(_without_stray_cancellation, invoke)
            return await self._call(Running(handler, None), invoke, self.process_tasks)

        # kopf calls a function once if it has several matching decorators, and recognizes it by its identity.
        key = (handler.source.part, id(handler.function), handler.name)
        return self._wrappers.setdefault(key, wrapper)

    async def _invoke(self, handler: KopfHandler, arguments: dict[str, Any]) -> Any:
        result = await kopf_adapter.invoke(handler.function, self._settings, arguments)
        if handler.kind in CHANGING:
            has_progress.set(True)
            await kopf.execute()  # kopf would run the subhandlers after the call, where they can't be tracked
        return result

    async def _call_for_object(self, handler: KopfHandler, invoke: Wrapper, arguments: dict[str, Any]) -> Any:
        if not self._leader_state.is_held:  # the process was suspended, and the election has not noticed yet
            await self._leader_state.wait()
        guard = self.guard if handler.kind in _PROTECTED else None
        if guard is not None and not await guard.protect(arguments["resource"], arguments["body"]):
            # The event of the deletion comes first. kopf logs this exception only at the debug level.
            raise kopf_adapter.SubhandlersUnfinished("the object has been deleted", delay=1)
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
        executor_calls = ExecutorCalls(self._threads, id(running.handler.function))
        try:
            with adopting(tasks, key):
                return await self._intercept(running.handler.name, invoke)
        finally:
            try:
                if threads := executor_calls.close(include_unawaited=False):
                    await _outlast(threads)
            finally:
                del self._running[key]


async def _outlast(threads: Collection[asyncio.Future[Any]]) -> None:
    """Wait for a handler's functions in threads despite any cancellation, as kopf does for a synchronous handler."""
    cancellation: asyncio.CancelledError | None = None
    while not all(thread.done() for thread in threads):
        try:
            await asyncio.wait(threads)
        except asyncio.CancelledError as error:
            cancellation = error
    if cancellation is not None:
        raise cancellation


async def _without_stray_cancellation(invoke: Wrapper) -> Any:
    """Turn a handler's own `CancelledError` into a failure, because it would skip the remaining handlers."""
    try:
        return await invoke()
    except asyncio.CancelledError as error:
        if (task := asyncio.current_task()) is None or task.cancelling():
            raise
        raise RuntimeError("the handler awaited a cancelled task, and did not catch CancelledError") from error
