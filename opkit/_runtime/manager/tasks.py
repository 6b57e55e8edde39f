"""
Run an `@opkit.task` for as long as this replica leads.

A call lasts until its threads have ended too, and the next one never starts before that. After an interruption its
writes stay rejected, even if the Lease is renewed.
"""

import asyncio
import contextlib
import enum

from opkit._core.timing.backoff import Backoff
from opkit._leaderelection.leader_state import Period
from opkit._logging import get_logger
from opkit._registry.plan.parts import Handler
from opkit._runtime.handlers.background import begin_background_call
from opkit._runtime.handlers.failures import describe_failure
from opkit._runtime.handlers.run import Calls, Source
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.handlers.values import Stopping, TaskTrigger
from opkit.errors import is_not_leading

logger = get_logger("opkit.activities")

# Seconds until the first restart.
_FIRST_PAUSE = 1.0


class TaskState(enum.StrEnum):
    WAITING = "waiting"
    """The caches are not synced, or this replica does not lead."""
    RUNNING = "running"
    STOPPING = "stopping"
    """The task was asked to stop, or has left a function in a thread."""
    FAILING = "failing"
    """The task has raised an exception, and waits for its restart."""
    DONE = "done"


class LeaderTask:
    """Start, interrupt and restart one task. Only `is_active` is thread-safe."""

    def __init__(self, handler: Handler, runtime: Runtime, trigger: TaskTrigger) -> None:
        self.name = handler.name
        self.state = TaskState.WAITING
        self.failures = 0
        self.error = ""
        """The last exception, also after a restart."""
        self._handler = handler
        self._runtime = runtime
        self._leader = runtime.leader_state
        self._trigger = trigger
        self._backoff = Backoff(_FIRST_PAUSE, runtime.random.random)
        self._what = f"task {handler.name}"
        self._supervisor: asyncio.Task[None] | None = None
        self._call: asyncio.Task[BaseException | None] | None = None
        self._stopping = Stopping()
        self._interrupted = asyncio.Event()
        self._writes = Period()
        """The period in which the task may write. Unlike that of leadership, an overdue Lease ends it."""

    @property
    def is_active(self) -> bool:
        """Return whether the function is running, even if it was asked to stop."""
        is_calling = self._call is not None and not self._call.done()
        return is_calling or self._what in self._runtime.invoker.pool.activities.working()

    @property
    def is_started(self) -> bool:
        return self._supervisor is not None

    def start(self) -> None:
        """Run the task from now on, whenever this replica leads."""
        if not self._leader.is_leaving:
            self._supervisor = self._runtime.loop.create_task(self._supervise(), name=f"supervisor of {self._what}")

    def interrupt(self) -> None:
        """Reject the task's writes and stop it, because another replica may take over."""
        self._writes.is_lost = True
        self._writes = Period()
        self._stop_call()

    def close(self) -> asyncio.Task[BaseException | None] | None:
        """Stop the task for good, and return its last call. That may still write, as a reconcile may at shutdown."""
        if self._supervisor is not None:
            self._supervisor.cancel()
        self._stop_call()
        return self._call

    def _stop_call(self) -> None:
        self._interrupted.set()
        # A second cancellation would end the wait for the threads.
        if self._call is not None and self.state is TaskState.RUNNING:
            self.state = TaskState.STOPPING
            self._stopping.set()
            self._call.cancel()

    async def _supervise(self) -> None:
        done_in: Period | None = None
        while True:
            await self._leader.wait()
            if self._leader.is_leaving:
                return
            self._interrupted.clear()
            if done_in is not self._leader.period and await self._run_until_done():
                done_in = self._leader.period
            if not self._interrupted.is_set():
                self.state = TaskState.DONE
                await self._interrupted.wait()
            self.state = TaskState.WAITING

    async def _run_until_done(self) -> bool:
        """Call the function until it returns or is interrupted, and return whether it has returned."""
        clock = self._runtime.clock
        while not (self._interrupted.is_set() or self._leader.is_leaving):
            started = clock.now()
            self.state = TaskState.RUNNING
            self._stopping = self._runtime.invoker.new_stopping()
            self._call = self._runtime.loop.create_task(self._call_once(self._stopping), name=self._what)
            await asyncio.wait([self._call])
            if self._interrupted.is_set():
                break
            if (error := self._call.result()) is None:
                logger.info("The task %s is done.", self.name)
                return True
            pause = self._note_failure(error, clock.now() - started)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._interrupted.wait(), pause)
        return False

    def _note_failure(self, error: BaseException, lasted: float) -> float:
        """Record and log an exception, and return the seconds until the restart."""
        pause = self._backoff.failed(lasted)
        before, self.error = self.error, describe_failure(error, None)
        self.state = TaskState.FAILING
        self.failures += 1
        traceback = error if self.error != before else None
        logger.error("The task %s failed and restarts in %.1f s: %s", self.name, pause, self.error, exc_info=traceback)
        return pause

    async def _call_once(self, stopping: Stopping) -> BaseException | None:
        """Call the function, wait for the threads that it has left, and return its exception."""
        runtime, calls = self._runtime, Calls()
        source = Source(
            self._what,
            settings=runtime.settings,
            memo=runtime.memo,
            logger=logger,
            stopping=stopping,
            cluster=begin_background_call(runtime, self._handler, self._writes, calls),
            fencing_token=self._leader.fencing_token,
            trigger=self._trigger,
        )
        source.calls = calls
        failure = None
        try:
            await runtime.invoker.call_task(self._handler, source)
        except GeneratorExit:
            raise
        except BaseException as error:  # not even `SystemExit` may stop the operator
            failure = error
        self.state = TaskState.STOPPING
        stopping.set()
        if threads := runtime.invoker.pool.activities.running(self._what):
            await asyncio.wait(threads)
        for late in (failure, *(thread.exception() for thread in threads if not thread.cancelled())):
            if self._interrupted.is_set() and isinstance(late, Exception) and not is_not_leading(late):
                logger.warning("The task %s failed while it was stopping.", self.name, exc_info=late)
        return failure
