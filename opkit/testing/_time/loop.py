"""
Provide an event loop with virtual time: its clock stands still while there is work, then jumps to the next timer.

All asyncio sleeps, timeouts and timers follow this clock, also in user code. Functions in executor threads run one at a
time and take no virtual time. A seed other than 0 reorders the tasks that are ready at the same time, so each seed
gives one valid, repeatable interleaving. One subclass rejects all I/O, and another waits for it.

The loop relies on private parts of asyncio. tests/unit/testing/test_asyncio_contract.py detects changes to them.
"""

import asyncio
import collections
import concurrent.futures
import contextlib
import contextvars
import heapq
import itertools
import random
import threading
from collections.abc import Callable, Coroutine, Iterable, Iterator
from typing import Any

from opkit.errors import OpkitError
from opkit.testing._callers import calling_line
from opkit.testing._time.forgotten_tasks import HandlerTasks
from opkit.testing._time.jobs import Job, Workers, call_into, current_job, in_handler_thread

# Real seconds that a thread may run, or a handler may wait for I/O, unless the test sets `real_timeout`.
THREAD_TIMEOUT = 30.0

TIMEOUT_REMEDY = "to allow more time, pass real_timeout= or set the ini option opkit_real_timeout"

# Further seconds for a thread that is importing. The `kubernetes` library imports its API classes on first use.
_IMPORT_TIMEOUT = 60.0

# The timeout once the test has failed, so that it does not wait long for each object.
_FAILED_TIMEOUT = 1.0

# The loop iterations at one virtual instant that count as endless. 100,000 objects need far fewer.
MAX_ITERATIONS = 300_000

# Calls of one handler for one object at one moment, after which it counts as a reconcile loop.
MAX_CALLS = 1_000

# The unfinished tasks of closed loops. Collecting them would run their `finally` blocks during a later test.
_abandoned: set[asyncio.Task[Any]] = set()


class RealSleep(OpkitError):
    """Report that code under test called `time.sleep` or has waited too long in real time."""


class Endless(OpkitError):
    """Report an endless loop of tasks or reconciles, which keeps a test's virtual time from advancing."""


class NumberedTask(asyncio.Task[Any]):
    """Hash a task by its position in the order of creation, instead of by its address."""

    def __init__(self, number: int, coroutine: Any, **options: Any) -> None:
        self._number = number
        super().__init__(coroutine, **options)

    def __hash__(self) -> int:
        return self._number


class VirtualLoop(asyncio.BaseEventLoop):
    """Run asyncio code in virtual time. Of other threads, only those of `run_in_executor` may call this loop."""

    # Base class attributes that the type stubs omit.
    _scheduled: list[Any]
    _ready: collections.deque[asyncio.Handle]
    _thread_id: int | None

    has_real_io = False
    is_test_over = False

    def __init__(self, seed: int = 0, real_timeout: float | None = None) -> None:
        super().__init__()
        self._real_timeout = THREAD_TIMEOUT if real_timeout is None else real_timeout
        self.handler_calls: dict[asyncio.Task[Any], int] = {}
        """The tasks that are calling a handler, each with the number from `next_number` at which the call began."""
        self.handler_tasks = HandlerTasks()
        self.next_number = itertools.count().__next__
        self._now = 0.0
        self._limit = 0.0
        self._random = random.Random(seed) if seed else None
        self._jobs: set[Job] = set()
        self._rounds = 0
        self._calls: collections.Counter[str] = collections.Counter()
        self._fatal: OpkitError | None = None
        """The error that the next iteration raises."""
        self._suspensions: list[tuple[contextvars.ContextVar[Any], object, list[asyncio.Handle]]] = []
        self._interruptions: list[Callable[[], None]] = []
        self._workers = Workers()
        self.timeout: RealSleep | None = None
        """The last error about a wait that has exceeded `real_timeout`."""
        self.hints: set[str] = set()
        """Advice to show if the test fails."""
        self.errors: list[BaseException] = []
        """The errors that must fail the test, such as calls of `time.sleep`."""

    def time(self) -> float:
        return self._now

    def number_tasks(self) -> None:
        """Give sets of new tasks the same order in every run, and make `hash` sort these tasks by age."""
        if self.get_task_factory() is None:
            numbers = itertools.count()
            self.set_task_factory(lambda loop, call, **options: NumberedTask(next(numbers), call, loop=loop, **options))

    @property
    def is_calling(self) -> bool:
        """Return whether the caller is code that this loop runs, in its own thread or in an executor's."""
        return self._thread_id is not None and (threading.get_ident() == self._thread_id or in_handler_thread())

    def can_wait(self) -> bool:
        """Return whether the calling thread can use `wait_from_thread`."""
        return in_handler_thread()

    @contextlib.contextmanager
    def calling_handler(self) -> Iterator[None]:
        """Record that the current task calls a handler during a `with` block."""
        task = asyncio.current_task()
        assert task is not None
        self.handler_calls[task] = self.next_number()
        try:
            with self.handler_tasks.collecting():
                yield
        finally:
            self.handler_calls.pop(task, None)

    def begin_process(self, context: contextvars.Context) -> None:
        """Prepare for the simulated process that has this context."""

    def end_process(self, context: contextvars.Context) -> None:
        """Close the connections and kill the subprocesses of the simulated process that has this context."""

    def unwinding(self) -> contextlib.AbstractContextManager[None]:
        """Wrap a block that cancels the tasks of a process that has ended."""
        return contextlib.nullcontext()

    def is_library_task(self, task: asyncio.Task[Any]) -> bool:
        """Return whether a library is known to have started a task, such as the worker of a connection pool."""
        return False

    def create_task[T](self, coro: Coroutine[Any, Any, T], **options: Any) -> asyncio.Task[T]:
        task = super().create_task(coro, **options)
        self.handler_tasks.add(task)
        return task

    def suspend(self, marker: contextvars.ContextVar[Any], value: object) -> Callable[[], None]:
        """Set aside all callbacks in whose context `marker` has this value. Return a function that resumes them."""
        waiting: list[asyncio.Handle] = []
        suspension = (marker, value, waiting)
        self._suspensions.append(suspension)

        def resume() -> None:
            self._suspensions = [one for one in self._suspensions if one is not suspension]
            self._ready.extend(waiting)

        return resume

    def _sets_aside(self, handle: Any) -> bool:
        for marker, value, waiting in self._suspensions:
            if handle._context.get(marker) is value:
                waiting.append(handle)
                return True
        return False

    def interrupt(self, callback: Callable[[], None]) -> None:
        """Stop after the current iteration, call a function outside the loop, and then continue."""
        self._interruptions.append(callback)
        self.stop()

    def run_in_executor[T](  # type: ignore[override]  # a plain Future, as the base class returns too
        self, executor: Any, func: Callable[..., T], *args: Any
    ) -> asyncio.Future[T]:
        return self._start_soon(Job(self, func, args, self._workers.begin, self._wait_for_turn))

    def _start_soon(self, job: Job) -> asyncio.Future[Any]:
        self._jobs.add(job)
        job.future.add_done_callback(lambda _: self._jobs.discard(job))
        self.call_soon(job.resume_thread)
        return job.future

    def _wait_for_turn(self, job: Job) -> None:
        """Block the loop while a job's thread runs, and fail the test if that takes too long."""
        if job.join(_FAILED_TIMEOUT if self.errors or (self.timeout and self.is_test_over) else self._real_timeout):
            return
        if job.is_importing() and job.join(_IMPORT_TIMEOUT):
            return
        self._time_out(
            f"{job.describe()} blocks its thread for more than {self._real_timeout:g} s of real time; mock that "
            "call, or pass real_io=True if it waits for another handler or the event loop"
        )

    def _time_out(self, problem: str) -> None:
        """Fail the test because of a long real wait, before virtual time passes and causes further errors."""
        error = RealSleep(f"{problem}; {TIMEOUT_REMEDY}")
        if not self.is_test_over:
            self._fatal = error
        elif self.timeout is None:
            self.fail(error)
        self.timeout = error

    def submit_to_thread[T](
        self, executor: Any, function: Callable[..., T], *args: Any
    ) -> concurrent.futures.Future[T]:
        """Run a function as `executor.submit` does, but in a thread that takes turns with this loop."""
        result: concurrent.futures.Future[T] = concurrent.futures.Future()
        call = (result, function, args)
        self._start_soon(Job(self, call_into, call, self._workers.begin, self._wait_for_turn, calling_line()))
        return result

    def close(self) -> None:
        self._workers.close()
        _abandoned.update(asyncio.all_tasks(self))
        super().close()

    def wait_from_thread[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """From a synchronous handler's thread, run a coroutine in this event loop and wait for its result."""
        job = current_job()
        if job is None:
            coroutine.close()
            raise RuntimeError(
                "in a virtual-time test, a blocking opkit call must come from the handler's own thread, not "
                "from a thread that it started, unless the test passes real_io=True"
            )
        return job.wait(coroutine)

    def call_soon_threadsafe(  # type: ignore[override]  # the base class takes any context as well
        self, callback: Callable[..., Any], *args: Any, context: Any = None
    ) -> asyncio.Handle:
        # Threads and the loop never run at the same time, so no locking is needed.
        return self.call_soon(callback, *args, context=context)

    def _check_thread(self) -> None:
        """Skip asyncio's debug check for calls from other threads, which never run concurrently with this loop."""

    def _run_once(self) -> None:
        """Run all ready callbacks, or else jump to the next timer."""
        if self._fatal is not None:
            error, self._fatal = self._fatal, None
            raise error
        scheduled, ready = self._scheduled, self._ready
        while scheduled and (scheduled[0]._cancelled or scheduled[0]._when <= self._now):
            timer = heapq.heappop(scheduled)
            timer._scheduled = False
            if not timer._cancelled:
                ready.append(timer)
        if not ready:
            if self._wait_for_real_work():
                return
            if scheduled and scheduled[0]._when <= self._limit:
                self._now = scheduled[0]._when
                self._rounds = 0
                self._calls.clear()
            else:
                # Nothing is due before the limit, so return to the caller.
                self._stopping = True
            return
        self._rounds += 1
        if self._rounds > MAX_ITERATIONS:
            self._rounds = 0
            raise Endless(
                f"virtual time is stuck at {self._now:g} s, because some task is always ready to run. "
                "Look for a requeue after 0 s, a loop around sleep(0), or a handler that keeps creating "
                f"objects that it also handles. Running tasks: {'; '.join(self.waiting_tasks())}"
            )
        batch = self._take_ready()
        if self._random is not None and len(batch) > 1:
            self._shuffle(batch)
        for handle in batch:
            if not handle._cancelled and not (self._suspensions and self._sets_aside(handle)):
                handle._run()

    def _take_ready(self) -> list[asyncio.Handle]:
        """Remove and return the ready callbacks, without losing one that a thread adds meanwhile."""
        take = self._ready.popleft
        return [take() for _ in range(len(self._ready))]

    def _wait_for_real_work(self) -> bool:
        """Wait briefly for real work, if there is any. Return whether the clock must stand still."""
        return False

    def _shuffle(self, batch: list[asyncio.Handle]) -> None:
        """Shuffle the order in which ready tasks resume. Other callbacks keep their order, as asyncio guarantees."""
        assert self._random is not None
        places = [place for place, handle in enumerate(batch) if _is_step(handle)]
        steps = [batch[place] for place in places]
        self._random.shuffle(steps)
        for place, handle in zip(places, steps, strict=True):
            batch[place] = handle

    def _timer_handle_cancelled(self, handle: asyncio.TimerHandle) -> None:
        """Remove cancelled timers from the heap once they are the majority."""
        self._cancelled_timers = getattr(self, "_cancelled_timers", 0) + 1
        scheduled = self._scheduled
        if self._cancelled_timers > 100 and self._cancelled_timers * 2 > len(scheduled):
            self._cancelled_timers = 0
            scheduled[:] = [timer for timer in scheduled if not timer._cancelled]
            heapq.heapify(scheduled)

    def run_until(self, when: float) -> None:
        """
        Run all work that is due until the virtual time `when`, and set the clock to that time.

        Inside another running loop, this uses a temporary thread.
        """
        self._limit = when
        self._calls.clear()
        self._rounds = 0
        call_outside_running_loop(self.run_forever)
        while self._interruptions:
            self._interruptions.pop(0)()
            call_outside_running_loop(self.run_forever)
        self._now = max(self._now, when)

    def run_now(self) -> None:
        self.run_until(self._now)

    def run_apart(self, begin: Callable[[], None]) -> None:
        """Call `begin`, and run only the work that it causes now, until `stop` is called. Earlier work stays ready."""
        earlier = self._take_ready()
        try:
            self.call_soon(begin)
            self.run_now()
        finally:
            self._ready.extendleft(reversed(earlier))

    def sleep_until(self, when: float) -> None:
        """Advance the clock without running anything, as in a paused process."""
        self._now = max(self._now, when)

    @property
    def has_work(self) -> bool:
        return bool(self._ready)

    def next_timer(self) -> float | None:
        scheduled = self._scheduled
        while scheduled and scheduled[0]._cancelled:
            heapq.heappop(scheduled)._scheduled = False
        return scheduled[0]._when if scheduled else None

    def count_call(self, call: str, triggers: Iterable[str]) -> None:
        """
        Count a call of a handler for an object, to detect a reconcile loop.

        If the same call repeats about 1,000 times without virtual time advancing, the event loop raises `Endless`.
        """
        self._calls[call] += 1
        # Every other object may trigger this one once.
        if self._calls[call] > MAX_CALLS + len(self._calls):
            self._fatal = Endless(
                f"endless reconcile loop: {call} was called {self._calls[call]} times at {self._now:g} s, so time "
                f"can't advance (last trigger: {', '.join(sorted(triggers))}). Look for a requeue after 0 s, or for "
                "handlers that keep overwriting each other's changes in op.writes()"
            )

    def fail(self, error: BaseException) -> None:
        self.errors.append(error)

    def waiting_tasks(self) -> list[str]:
        """Describe where each task is waiting, for error messages."""
        return [f"{task.get_name()}: {_where(task)}" for task in asyncio.all_tasks(self)]


_STEPS = ("TaskStepMethWrapper", "TaskWakeupMethWrapper")


def _is_step(handle: asyncio.Handle) -> bool:
    """Return whether an event loop callback resumes an asyncio task."""
    callback = getattr(handle, "_callback", None)
    owner = getattr(callback, "__self__", None)
    return isinstance(owner, asyncio.Task) or type(callback).__name__ in _STEPS


def _where(task: asyncio.Task[Any]) -> str:
    stack = task.get_stack(limit=1)
    if not stack:
        return "nowhere"
    frame = stack[0]
    return f"{frame.f_code.co_name} ({frame.f_code.co_filename}:{frame.f_lineno})"


def _in_running_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


def call_outside_running_loop(run: Callable[[], None]) -> None:
    """Call `run`, which runs an event loop. Use a temporary thread if this thread already has a running loop."""
    if not _in_running_loop():
        run()  # outside any except block, whose exception would become the context of user errors
        return
    errors: collections.deque[BaseException] = collections.deque()

    def call() -> None:
        try:
            run()
        except BaseException as error:
            errors.append(error)

    thread = threading.Thread(target=call, name="virtual time")
    thread.start()
    thread.join()
    if errors:
        raise errors[0]
