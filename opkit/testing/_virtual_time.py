"""
Provide an event loop with virtual time: its clock stands still while there is work, then jumps to the next timer.

All asyncio sleeps, timeouts and timers follow this clock, also in user code. Functions in executor threads run one at a
time and take no virtual time. The loop has no sockets. A seed other than 0 reorders the tasks that are ready at the
same time, so each seed gives one valid, repeatable interleaving.

The loop relies on private parts of asyncio. tests/unit/testing/test_asyncio_contract.py detects changes to them.
"""

from __future__ import annotations

import asyncio
import collections
import concurrent.futures
import contextlib
import contextvars
import heapq
import itertools
import queue
import random
import sys
import threading
import time
import traceback
from collections.abc import Callable, Coroutine, Iterable, Iterator
from typing import Any, TypeVar

from opkit.errors import OpkitError
from opkit.testing._callers import waiting_frame
from opkit.testing._sockets import LoopWithoutSockets

T = TypeVar("T")

# Real seconds that a thread may run before it counts as sleeping or hung.
THREAD_TIMEOUT = 2.0

# The number of such periods that a thread may spend on imports.
_IMPORT_TIMEOUTS = 30

# The loop iterations at one virtual instant that count as endless. 100,000 objects need far fewer.
MAX_ITERATIONS = 300_000

# Calls of one handler for one object at one moment, after which it counts as a reconcile loop.
MAX_CALLS = 1_000

_REALLY_SLEEP = time.sleep

# The unfinished tasks of closed loops. Collecting them would run their `finally` blocks during a later test.
_abandoned: set[asyncio.Task[Any]] = set()

thread_sleep: contextvars.ContextVar[Callable[[float], None] | None] = contextvars.ContextVar("sleep", default=None)
"""The function that replaces `time.sleep` in a handler's thread. Without one, sleeping fails the test."""


class RealSleep(OpkitError):
    """Report that code under test called `time.sleep` or blocked its thread, which virtual time cannot skip."""


class Endless(OpkitError):
    """Report an endless loop of tasks or reconciles, which keeps a test's virtual time from advancing."""


class _Thread:
    """
    Run executor jobs one after another in a thread. Threads are reused, because starting one takes longer than most
    jobs.
    """

    def __init__(self) -> None:
        self._jobs: queue.SimpleQueue[_Job | None] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._work, name="opkit-handler", daemon=True)
        self._thread.start()

    def is_importing(self) -> bool:
        """Return whether the thread is in the middle of importing a module."""
        frame = sys._current_frames().get(self._thread.ident or 0)
        return frame is not None and any(one.f_code.co_name == "<module>" for one, _ in traceback.walk_stack(frame))

    def begin(self, job: _Job) -> None:
        """Start a job. The thread must be idle."""
        self._jobs.put(job)

    def end(self) -> None:
        """End the thread after its current job."""
        self._jobs.put(None)

    def _work(self) -> None:
        while (job := self._jobs.get()) is not None:
            job.work()
            del job  # keep no user objects alive while idle


class _Job:
    """
    Run a synchronous function in a thread, taking turns with the event loop so that only one of them runs at a time.
    """

    def __init__(self, loop: VirtualLoop, function: Callable[..., Any], args: tuple[Any, ...]) -> None:
        self.future: asyncio.Future[Any] = loop.create_future()
        self._loop = loop
        self._call = (function, args)
        # One side acquires each lock and the other releases it. This is much faster than semaphores.
        self._may_run, self._parked = threading.Lock(), threading.Lock()
        self._may_run.acquire()
        self._parked.acquire()
        self._answer: concurrent.futures.Future[Any] | None = None
        self._thread: _Thread | None = None

    def resume_thread(self) -> None:
        """Block the event loop and let the job's thread run, until the thread finishes or waits for a coroutine."""
        modules = len(sys.modules)
        if self._thread is None:
            self._thread = self._loop.idle_threads.pop() if self._loop.idle_threads else _Thread()
            self._thread.begin(self)
        else:
            self._may_run.release()
        for _ in range(_IMPORT_TIMEOUTS):
            if self._parked.acquire(timeout=THREAD_TIMEOUT):
                return
            # The `kubernetes` library imports its API classes on first use, which takes seconds.
            if len(sys.modules) == modules and not self._thread.is_importing():
                break
            modules = len(sys.modules)
        self._loop.fail(
            RealSleep(
                f"{describe(self._call[0])} blocks its thread for more than {THREAD_TIMEOUT:g} s of real time; "
                "if it waits for a socket or a subprocess, mock that call"
            )
        )

    def wait(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """From the job's thread, run a coroutine in the event loop and wait for its result."""
        answer: concurrent.futures.Future[T] = concurrent.futures.Future()
        context = contextvars.copy_context()
        context.run(waiting_frame.set, sys._getframe())
        self._loop.call_soon(self._begin, coroutine, answer, context=context)
        del context  # it refers to this frame
        self._parked.release()
        self._may_run.acquire()
        if answer.cancelled():
            raise asyncio.CancelledError  # the process is gone, so `except Exception` must not continue
        return answer.result()

    def _begin(self, coroutine: Coroutine[Any, Any, Any], answer: concurrent.futures.Future[Any]) -> None:
        task = self._loop.create_task(coroutine)
        task.add_done_callback(lambda done: self._finish(done, answer))

    def _finish(self, task: asyncio.Task[Any], answer: concurrent.futures.Future[Any]) -> None:
        if task.cancelled():
            answer.cancel()
        elif (error := task.exception()) is not None:
            answer.set_exception(error)
        else:
            answer.set_result(task.result())
        self.resume_thread()

    def work(self) -> None:
        """Call the job's function in the worker thread, and pass its result or exception to the event loop."""
        assert self._thread is not None
        function, args = self._call
        _job.current = self
        result, failure = None, None
        try:
            result = function(*args)
        except BaseException as error:
            failure = error
        _job.current = None
        if self._loop.is_closed():  # the test has already ended
            self._thread.end()
        else:
            self._loop.call_soon(_settle, self.future, result, failure)
            self._loop.idle_threads.append(self._thread)
        self._parked.release()


def _call_into(result: concurrent.futures.Future[T], function: Callable[..., T], args: tuple[Any, ...]) -> None:
    if result.set_running_or_notify_cancel():
        try:
            result.set_result(function(*args))
        except BaseException as error:
            result.set_exception(error)


def _settle(future: asyncio.Future[Any], result: Any, error: BaseException | None) -> None:
    if future.cancelled():
        return
    if error is None:
        future.set_result(result)
    else:
        future.set_exception(error)


class _Current(threading.local):
    current: _Job | None = None


_job = _Current()


def in_handler_thread() -> bool:
    """Return whether the caller runs in an executor thread of a virtual loop, and can therefore wait for that loop."""
    return _job.current is not None


class _NumberedTask(asyncio.Task[Any]):
    """Hash a task by its position in the order of creation, instead of by its address."""

    def __init__(self, number: int, coroutine: Any, **options: Any) -> None:
        self._number = number
        super().__init__(coroutine, **options)

    def __hash__(self) -> int:
        return self._number


class VirtualLoop(LoopWithoutSockets):
    """
    Run asyncio code in virtual time. The only other threads that may call this loop are those of its `run_in_executor`.
    """

    # Base class attributes that the type stubs omit.
    _scheduled: list[Any]
    _ready: collections.deque[asyncio.Handle]
    _thread_id: int | None

    def __init__(self, seed: int = 0) -> None:
        super().__init__()
        self._now = 0.0
        self._limit = 0.0
        self._random = random.Random(seed) if seed else None
        self._jobs: set[_Job] = set()
        self._rounds = 0
        self._calls: collections.Counter[str] = collections.Counter()
        self._endless: Endless | None = None
        self._suspensions: list[tuple[contextvars.ContextVar[Any], object, list[asyncio.Handle]]] = []
        self._interruptions: list[Callable[[], None]] = []
        self.idle_threads: list[_Thread] = []
        self.errors: list[BaseException] = []
        """The errors that must fail the test, such as calls of `time.sleep`."""

    def time(self) -> float:
        return self._now

    def number_tasks(self) -> None:
        """Give sets of new tasks the same order in every run, and make `hash` sort these tasks by age."""
        if self.get_task_factory() is None:
            numbers = itertools.count()
            self.set_task_factory(
                lambda loop, call, **options: _NumberedTask(next(numbers), call, loop=loop, **options)
            )

    @property
    def is_calling(self) -> bool:
        """Return whether the caller is code that this loop runs, in its own thread or in an executor's."""
        return self._thread_id is not None and (threading.get_ident() == self._thread_id or in_handler_thread())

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

    def run_in_executor(  # type: ignore[override]  # a plain Future, as the base class returns too
        self, executor: Any, func: Callable[..., T], *args: Any
    ) -> asyncio.Future[T]:
        job = _Job(self, func, args)
        self._jobs.add(job)
        job.future.add_done_callback(lambda _: self._jobs.discard(job))
        self.call_soon(job.resume_thread)
        return job.future

    def submit_to_thread(self, function: Callable[..., T], *args: Any) -> concurrent.futures.Future[T]:
        """Run a function as `Executor.submit` does, but in a thread that takes turns with this loop."""
        result: concurrent.futures.Future[T] = concurrent.futures.Future()
        VirtualLoop.run_in_executor(self, None, _call_into, result, function, args)
        return result

    def close(self) -> None:
        while self.idle_threads:
            self.idle_threads.pop().end()
        _abandoned.update(asyncio.all_tasks(self))
        super().close()

    def wait_from_thread(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """From a synchronous handler's thread, run a coroutine in this event loop and wait for its result."""
        job = _job.current
        if job is None:
            coroutine.close()
            raise RuntimeError(
                "in a virtual-time test, a blocking opkit call must come from the handler's own thread, not "
                "from a thread that it started"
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
        if self._endless is not None:
            error, self._endless = self._endless, None
            raise error
        scheduled, ready = self._scheduled, self._ready
        while scheduled and (scheduled[0]._cancelled or scheduled[0]._when <= self._now):
            timer = heapq.heappop(scheduled)
            timer._scheduled = False
            if not timer._cancelled:
                ready.append(timer)
        if not ready:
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
        batch = list(ready)
        ready.clear()
        if self._random is not None and len(batch) > 1:
            self._shuffle(batch)
        for handle in batch:
            if not handle._cancelled and not (self._suspensions and self._sets_aside(handle)):
                handle._run()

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
        earlier = list(self._ready)
        self._ready.clear()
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
        """Return whether any callback is ready to run."""
        return bool(self._ready)

    def next_timer(self) -> float | None:
        """Return the time of the next timer, or `None`."""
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
            self._endless = Endless(
                f"endless reconcile loop: {call} was called {self._calls[call]} times at {self._now:g} s, so time "
                f"can't advance (last trigger: {', '.join(sorted(triggers))}). Look for a requeue after 0 s, or for "
                "handlers that keep overwriting each other's changes in op.writes()"
            )

    def fail(self, error: BaseException) -> None:
        """Record an error that must fail the test."""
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


def describe(function: Any) -> str:
    """Return a function's name and source location, looking through wrappers."""
    inner = function
    while True:
        if getattr(inner, "func", None) is not None:
            args = getattr(inner, "args", ())
            inner = args[0] if args and callable(args[0]) else inner.func
        elif getattr(inner, "__wrapped__", None) is not None:
            inner = inner.__wrapped__
        else:
            break
    code = getattr(inner, "__code__", None)
    where = f" ({code.co_filename}:{code.co_firstlineno})" if code is not None else ""
    return f"{getattr(inner, '__name__', inner)}{where}"


@contextlib.contextmanager
def no_real_sleep(*loops: VirtualLoop) -> Iterator[None]:
    """During a `with` block, make any `time.sleep` call by code in these event loops fail the test with `RealSleep`."""

    def sleep(seconds: Any) -> None:
        # Only one loop runs at a time.
        running = [loop for loop in loops if loop.is_calling]
        if not running:
            _REALLY_SLEEP(seconds)  # a thread that the loops do not manage
            return
        if _job.current is not None and (virtual := thread_sleep.get()) is not None:
            virtual(seconds)
            return
        instead = "use `await asyncio.sleep()` instead"
        if thread_sleep.get() is None:
            instead += ", or return a result with `requeue_after` from the handler"
        running[0].fail(RealSleep(f"{_caller()} calls time.sleep(), which virtual time cannot skip; {instead}"))

    before, time.sleep = time.sleep, sleep  # affects callers that use `time.sleep`
    try:
        yield
    finally:
        time.sleep = before


def _caller() -> str:
    frame = sys._getframe(2)
    return f"{frame.f_code.co_name} ({frame.f_code.co_filename}:{frame.f_lineno})"
