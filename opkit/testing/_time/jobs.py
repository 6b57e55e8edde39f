"""Run the executor functions of a virtual-time loop in threads that take turns with that loop."""

import asyncio
import concurrent.futures
import contextvars
import queue
import sys
import threading
from collections.abc import Callable, Coroutine
from types import FrameType
from typing import Any

from opkit._runtime.handlers.stacks import frames_of_thread
from opkit.testing._callers import is_debugging, user_line, waiting_frame

THREAD_NAME = "opkit-handler"

# Real seconds between two checks for a debugger.
_TICK = 0.1

# Real seconds for an idle thread to exit.
_EXIT = 1.0


class Workers:
    """Run the jobs of one simulated process. Threads are reused, because starting one takes longer than most jobs."""

    def __init__(self) -> None:
        self._idle: list[_Worker] = []
        self._is_closed = False

    def begin(self, job: Job) -> None:
        """Start a job in an idle thread, or else in a new one."""
        (self._idle.pop() if self._idle else _Worker(self._take_back)).jobs.put(job)

    def _take_back(self, worker: _Worker) -> None:
        if self._is_closed:
            worker.jobs.put(None)
        else:
            self._idle.append(worker)

    def close(self) -> None:
        """End each thread once it is idle."""
        self._is_closed = True
        while self._idle:
            worker = self._idle.pop()
            worker.jobs.put(None)
            worker.thread.join(_EXIT)  # so that its local variables, such as a connection, are gone


class _Worker:
    """Run jobs one after another in a thread, until `None` is queued."""

    def __init__(self, on_idle: Callable[[_Worker], None]) -> None:
        self.jobs: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
        self.thread = threading.Thread(target=self._work, args=[on_idle], name=THREAD_NAME, daemon=True)
        self.thread.start()

    def _work(self, on_idle: Callable[[_Worker], None]) -> None:
        while (job := self.jobs.get()) is not None:
            job.work(lambda: on_idle(self))
            del job  # keep no user objects alive while idle


class Job:
    """Run a function in a thread that takes turns with the event loop, so that only one of them runs at a time."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        function: Callable[..., Any],
        args: tuple[Any, ...],
        begin: Callable[[Job], None],
        wait_for_turn: Callable[[Job], None],
        line: str = "",
    ) -> None:
        """
        Create a job, which the user's code has submitted at `line`.

        `begin` makes a thread call `work`. `wait_for_turn` blocks the event loop whenever it starts or continues.
        """
        self.future: asyncio.Future[Any] = loop.create_future()
        self.is_running = False
        self.slept = 0.0
        """The seconds for which libraries have asked this job to sleep."""
        self.skipped = 0.0
        """The part of `slept` that has taken no real time."""
        self._loop = loop
        self._call = (function, args)
        self._line = line
        self._begin_thread = begin
        self._wait_for_turn = wait_for_turn
        self._is_joined = True
        # One side acquires each lock and the other releases it. This is much faster than semaphores.
        self._may_run, self._parked = threading.Lock(), threading.Lock()
        self._may_run.acquire()
        self._parked.acquire()
        self.thread: threading.Thread | None = None
        """The thread that runs the function, once it has started."""

    def resume_thread(self) -> None:
        """Block the event loop and let the job's thread run, until the thread finishes or waits for a coroutine."""
        if not self._is_joined:
            self._parked.acquire()  # the loop did not wait for the end of the thread's last turn
        self._is_joined = False
        self.is_running = True
        if self.thread is None:
            self._begin_thread(self)
        else:
            self._may_run.release()
        self._wait_for_turn(self)

    def join(self, timeout: float) -> bool:
        """Wait for the thread's turn to end, and return whether it has. Time in a debugger does not count."""
        while timeout > 0:
            if self._parked.acquire(timeout=min(timeout, _TICK)):
                self._is_joined = True
                return True
            if not is_debugging():
                timeout -= _TICK
        return False

    def is_importing(self) -> bool:
        return any(frame.f_code.co_name == "<module>" for frame in self._frames())

    def describe(self) -> str:
        """Return the line of user code that the thread is executing, or else the job's origin."""
        return user_line(self._frames()) or self._line or _describe(self._call[0])

    def _frames(self) -> list[FrameType]:
        return [] if self.thread is None else frames_of_thread(self.thread.ident or 0)

    def _end_turn(self) -> None:
        self.is_running = False
        self._parked.release()

    def wait[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """From the job's thread, run a coroutine in the event loop and wait for its result."""
        answer: concurrent.futures.Future[T] = concurrent.futures.Future()
        context = contextvars.copy_context()
        context.run(waiting_frame.set, sys._getframe())
        self._loop.call_soon_threadsafe(self._begin, coroutine, answer, context=context)
        del context  # it refers to this frame
        self._end_turn()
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

    def work(self, on_end: Callable[[], None]) -> None:
        """Call the job's function in this thread. `on_end` is called before the event loop continues."""
        self.thread = threading.current_thread()
        function, args = self._call
        _job.current = self
        result, failure = None, None
        try:
            result = function(*args)
        except BaseException as error:
            failure = error
        on_end()
        self.end(result, failure)

    def end(self, result: Any = None, failure: BaseException | None = None) -> None:
        """Pass the job's result or exception to the event loop, and let that continue."""
        if not self._loop.is_closed():  # otherwise the test has already ended
            self._loop.call_soon_threadsafe(_settle, self.future, result, failure)
        if _job.current is self:
            _job.current = None
        self._end_turn()


def call_into[T](result: concurrent.futures.Future[T], function: Callable[..., T], args: tuple[Any, ...]) -> None:
    """Call a function unless `result` is cancelled, and store the outcome there."""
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
    current: Job | None = None


_job = _Current()


def current_job() -> Job | None:
    return _job.current


def in_handler_thread() -> bool:
    """Return whether the caller runs in an executor thread of a virtual loop, and can therefore wait for that loop."""
    return _job.current is not None


def _describe(function: Any) -> str:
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
