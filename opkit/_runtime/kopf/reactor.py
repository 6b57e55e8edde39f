"""
Run kopf's watches, workers and daemons for one period of leadership.

kopf's own shutdown gives handlers a fixed time, spends it on objects that only wait for a retry, and then cancels every
task of the loop. Here, no new event is processed after a stop, waiting workers are woken, and running handlers may
finish and store their progress, so that they are not called again.
"""

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncGenerator, Callable, Collection
from typing import Any

import kopf

from opkit._client.transport import kopf_adapter
from opkit._client.transport.kopf_hosted_session import HostedSession
from opkit._core.api.body import Raw
from opkit._leaderelection.leader_state import LeaderState
from opkit._runtime.kopf.calls import Calls
from opkit._runtime.kopf.finalizers import FinalizerGuard, may_remove_finalizer
from opkit._runtime.kopf.objects import KopfObjects
from opkit._runtime.kopf.tasks import CancellingExecutor, Tasks, adopting, has_progress
from opkit._runtime.kopf.watches import MISSED, KnownObjects, retry_if_forbidden
from opkit.errors import Forbidden

# Seconds to wait for cancelled tasks at a time.
_CANCEL_TIMEOUT = 1.0

# kopf shields its cleanup from one cancellation at each of these levels: watcher, queue depletion and scheduler.
_CANCEL_ROUNDS = 3

# A handler has this many timeouts for its own cleanup, before it is cancelled again.
_ROUNDS_PER_CANCEL = 5


@dataclasses.dataclass(frozen=True, slots=True)
class Processing:
    """Describe an object whose watch event kopf is handling. That includes waiting for the next retry of a handler."""

    body: Raw
    since: float
    wake: asyncio.Event
    """The event that ends kopf's wait for a retry."""
    indexed: Any
    """kopf's flag that is on once all indices are filled, or `None` if they already were."""


class Reactor:
    """Start kopf once, and stop it either gracefully or at once."""

    def __init__(
        self,
        shared: kopf_adapter.Shared,
        calls: Calls,
        executor: CancellingExecutor,
        leader_state: LeaderState,
        cluster: Any,
        guard: FinalizerGuard,
        objects: KopfObjects,
        on_watch: Callable[[str], None],
    ) -> None:
        self.objects = objects
        self.recording = objects.recording
        self.engine = kopf_adapter.Engine(shared)
        self.session = HostedSession(self._send, self._check_write, on_watch)
        self.processing: dict[asyncio.Task[Any], Processing] = {}
        self.forbidden: set[str] = set()
        """The URL paths whose list or watch has got a 403."""
        self.is_closed = False
        """Whether a stop has begun, so that no more watch events are processed."""
        self._calls = calls
        self._executor = executor
        self._leader_state = leader_state
        self._cluster = cluster
        self._guard = guard
        self._loop = asyncio.get_running_loop()
        self._tasks = Tasks()
        self._known = KnownObjects()
        self._roots: list[asyncio.Task[Any]] = []
        self._starting: asyncio.Task[None] | None = None
        self._ending: asyncio.Task[None] | None = None
        self._drained = asyncio.Event()
        self._interrupted: asyncio.Future[None] = self._loop.create_future()
        self._cancelled: set[asyncio.Future[Any]] = set()

    async def run(self, registry: kopf.OperatorRegistry, namespaces: Collection[str]) -> BaseException | None:
        """Start kopf, and wait until it fails or `interrupt` is called. Return its error. Call `stop` afterwards."""

        async def start() -> None:
            info = self.session.info(getattr(self._cluster, "default_namespace", None))
            self._roots = await self.engine.spawn(registry, info, namespaces, self)

        # In a task, because kopf sets context variables.
        with adopting(self._tasks):
            self._starting = self._loop.create_task(start(), name="start of kopf")
        await asyncio.shield(self._starting)
        await asyncio.wait([*self._roots, self._interrupted], return_when=asyncio.FIRST_COMPLETED)
        if self._interrupted.done():
            return None
        ended = [task for task in self._roots if task.done()]
        errors = [error for task in ended if not task.cancelled() and (error := task.exception()) is not None]
        return errors[0] if errors else RuntimeError(f"its task {ended[0].get_name()!r} has ended")

    async def _send(self, method: str, path: str, **options: Any) -> Any:
        with adopting(None):  # the connection's tasks may also serve opkit's requests
            if may_remove_finalizer(options["payload"]):
                await self._guard.check(path)
                self._check_write()  # leadership may have ended meanwhile
            try:
                return await self._cluster.request(method, path, **options)
            except Forbidden:
                if method == "GET":
                    self.forbidden.add(path)
                raise

    def _check_write(self) -> None:
        if self._interrupted.done():
            raise asyncio.CancelledError  # kopf would retry after any other error
        self._leader_state.check()

    def wrap_watch(
        self, events: AsyncGenerator[Any], resource: kopf.Resource, namespace: str | None
    ) -> AsyncGenerator[Any]:
        """Add an event for each missed deletion, and forget the objects if kopf ends the watch for good."""
        watcher = asyncio.current_task()
        assert watcher is not None
        watcher.remove_done_callback(self._on_watcher_end)  # it lists again whenever its watch expires
        watcher.add_done_callback(self._on_watcher_end)
        return self._known.follow(retry_if_forbidden(events, resource, namespace), resource, namespace)

    def _on_watcher_end(self, _watcher: object) -> None:
        async def forget(bodies: list[Raw]) -> None:
            for body in bodies:
                # The object may still exist, and a daemon may treat a deletion as the time to clean up.
                await self._forget(body, kopf.DaemonStoppingReason.FILTERS_MISMATCH)

        if not self.is_closed and (bodies := self._known.pop_unwatched(self.engine)):
            self._loop.create_task(forget(bodies), name="stopper of unwatched daemons")

    async def _forget(self, body: Raw, reason: kopf.DaemonStoppingReason) -> None:
        await self.engine.forget(body, reason)
        self.objects.remove(body)

    def wrap_processor(self, process: kopf_adapter.Process) -> kopf_adapter.Process:
        """Return a function that passes watch events to `process` until a stop begins."""

        async def processor(**options: Any) -> str | None:
            if self.is_closed or self._leader_state.is_leaving:
                return None
            task, event = asyncio.current_task(), options["raw_event"]
            assert task is not None
            body, indexed = event["object"], options["operator_indexed"]
            if event["type"] == MISSED:
                if indexed is not None and options["resource_indexed"] is not None:
                    await indexed.drop_toggle(options["resource_indexed"])  # the other objects would wait for this one
                await self._forget(body, kopf.DaemonStoppingReason.RESOURCE_DELETED)
                return None
            self.processing[task] = Processing(body, self._loop.time(), options["stream_pressure"], indexed)
            has_progress.set(False)
            try:
                self.objects.on_event(options["resource"], event)
                return await process(**options)
            finally:
                if event["type"] == "DELETED":
                    self.objects.remove(body)
                del self.processing[task]
                if self.is_closed and not self.processing:
                    self._drained.set()

        return processor

    def interrupt(self) -> None:
        """Cancel all handlers and their tasks and reject kopf's writes, as after a loss of leadership."""
        if not self._interrupted.done():
            self._interrupted.set_result(None)
            self._close(keep_progress=False)
            self._calls.cancel_background_tasks()
            with adopting(None):
                self._ending = self._loop.create_task(self._cancel_work(), name="interruption of kopf")

    async def _cancel_work(self) -> None:
        """Cancel the handlers, and then the tasks that they did not cancel themselves, as `asyncio.gather` does."""
        self._cancel_handlers()
        if self._cancelled:
            await asyncio.wait(self._cancelled, timeout=_CANCEL_TIMEOUT)
        self._cancelled.update(self._calls.object_tasks.interrupt())

    async def drain(self, grace: float) -> None:
        """Let the running handlers and daemons finish for up to `grace` seconds, and start no new ones."""
        self._close(keep_progress=True)
        with contextlib.ExitStack() as stack, contextlib.suppress(TimeoutError):
            for task, delay in self.engine.stop_daemons().items():
                if delay is not None:
                    stack.callback(self._loop.call_later(delay, self._cancel, task).cancel)
            async with asyncio.timeout(grace):
                if self.processing:
                    await self._drained.wait()
                # Again, because the last workers may have started daemons.
                if daemons := self.engine.stop_daemons():
                    await asyncio.wait(daemons)

    async def stop(self) -> None:
        """Cancel the remaining handlers and kopf's own tasks, and wait for them and for the handlers' threads."""
        if earlier := [task for task in (self._starting, self._ending) if task is not None]:
            await asyncio.wait(earlier)
        self._cancel_handlers()
        for root in self._roots:
            self._cancel(root)
        rounds = 0
        while self._cancelled and (left := (await asyncio.wait(self._cancelled, timeout=_CANCEL_TIMEOUT))[1]):
            self.engine.release_abandoned_lock()
            rounds += 1
            if rounds % _ROUNDS_PER_CANCEL == 0:  # a handler may have swallowed the cancellation
                for task in left.difference(self._roots):
                    task.cancel()
        for root in self._roots:
            if not root.cancelled():
                root.exception()  # mark it as retrieved: kopf has logged it
        # If one of kopf's watches fails, it leaves the others running.
        for _ in range(_CANCEL_ROUNDS):
            self._tasks.cancel()
            await self._tasks.wait(_CANCEL_TIMEOUT)

    def _close(self, *, keep_progress: bool) -> None:
        self.is_closed = True
        self._executor.cancel_waiting(keep_progress=keep_progress)
        for task, one in self.processing.items():
            one.wake.set()
            if one.indexed is not None and not one.indexed.is_on():  # the indices can't be completed any more
                self._cancel(task)

    def _cancel_handlers(self) -> None:
        self._close(keep_progress=False)
        for task in (*self.processing, *self.engine.stop_daemons()):
            self._cancel(task)

    def _cancel(self, task: asyncio.Future[Any]) -> None:
        """Cancel a task unless it has been cancelled, so that its own cleanup can finish."""
        if task not in self._cancelled:
            self._cancelled.add(task)
            task.cancel()
