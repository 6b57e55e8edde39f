"""
Provide the virtual-time event loop of `real_io=True`, which has asyncio's sockets and subprocesses.

Real events are delivered only when nothing else is ready, so their speed does not change the order of simulated work.
"""

import asyncio
import collections
import concurrent.futures
import contextlib
import contextvars
import functools
import gc
import selectors
import sys
import threading
import warnings
import weakref
from collections.abc import Callable, Coroutine, Iterator, Mapping
from time import perf_counter
from typing import Any

from opkit.testing._callers import calling_line, current_handler, is_debugging, waiting_frame
from opkit.testing._loading.collectors import current_process
from opkit.testing._real_io.futures import Kind, Recorded, RecordedTask, Wait, running_task, waits_of
from opkit.testing._real_io.holds import LIKELY, Hold, Holds
from opkit.testing._real_io.process_pools import call_as_pickled, pickles_calls
from opkit.testing._real_io.resources import Resources, borrowed
from opkit.testing._real_io.thread_pools import ThreadPools, is_named_pool
from opkit.testing._time.jobs import Job, Workers, call_into, in_handler_thread
from opkit.testing._time.loop import VirtualLoop

# Real seconds between two checks of what the handlers wait for.
_TICK = 0.02

# Real seconds after which the loop continues beside a handler's thread, which may be waiting for it.
_TURN = 0.2

# Real seconds after which the loop, or a handler that waits, may be blocked by other code of the test.
_STALL = 2.0

# The iterations after which a loop that is never idle looks for real events, because a task may poll with `sleep(0)`.
_BUSY_ITERATIONS = 1000

# A killed process can't close its clients, so their destructors must not warn in this test or a later one.
_IGNORE_UNCLOSED = ("ignore", None, ResourceWarning, None, 0)

# The number of the handler call that has started the running code.
_current_call: contextvars.ContextVar[int | None] = contextvars.ContextVar("opkit_call", default=None)


class RealIOLoop(VirtualLoop, asyncio.SelectorEventLoop):
    """Run asyncio code in virtual time, and stop the clock while a handler call waits for real work."""

    # Base class attributes that the type stubs omit.
    _selector: selectors.BaseSelector
    _transports: Mapping[int, asyncio.Transport]
    _write_to_self: Callable[[], None]
    _process_events: Callable[[Any], None]

    has_real_io = True

    def __init__(self, seed: int, real_timeout: float | None, remote_hosts: set[str]) -> None:
        super().__init__(seed, real_timeout)
        self._pools = ThreadPools(lambda: self.is_calling)
        self.resources = Resources(self.next_number, self._is_dead, remote_hosts, self._pools)
        self.has_overlapped = False
        """Whether handlers have waited for several real things at once, which may finish in any order."""
        self.on_stall: Callable[[], None] | None = None
        """A function to call once, outside the loop, when a handler has waited for a while without any real event."""
        self._holds = Holds(self._real_timeout, library_wait=real_timeout or 0)
        self._inbox: collections.deque[asyncio.Handle] = collections.deque()
        self._slow_jobs: dict[Job, tuple[contextvars.Context, int]] = {}
        """The jobs that run beside the loop, each with its context and the number of its turn."""
        self._thread_waits: dict[concurrent.futures.Future[Any], int | None] = {}
        """The coroutines that other libraries' threads wait for, each with its handler call."""
        self._closables: weakref.WeakSet[asyncio.Server | asyncio.SubprocessTransport] = weakref.WeakSet()
        self._ended: set[object] = set()
        self._is_unwinding = False
        self._has_unclosed_clients = False
        self._cleanups = contextlib.ExitStack()
        self.set_task_factory(
            lambda loop, call, **options: RecordedTask(self.next_number(), call, loop=loop, **options)
        )

    # Recording

    def run_forever(self) -> None:
        with self.resources.tracking():
            super().run_forever()

    def create_future(self) -> asyncio.Future[Any]:
        future = Recorded(loop=self)
        future.record(self.next_number(), sys._getframe(1))
        return future

    @contextlib.contextmanager
    def calling_handler(self) -> Iterator[None]:
        with super().calling_handler():
            _current_call.set(next(reversed(self.handler_calls.values())))
            yield

    def is_library_task(self, task: asyncio.Task[Any]) -> bool:
        return isinstance(task, RecordedTask) and task.origin.is_library

    # Transports bypass the public `add_reader` and `add_writer`.
    def _add_reader(self, file: Any, *arguments: Any, **options: Any) -> asyncio.Handle:
        return self._record_watch(file, super()._add_reader(file, *arguments, **options))  # type: ignore[misc]

    def _add_writer(self, file: Any, *arguments: Any, **options: Any) -> asyncio.Handle:
        return self._record_watch(file, super()._add_writer(file, *arguments, **options))  # type: ignore[misc]

    def _record_watch(self, file: Any, handle: asyncio.Handle) -> asyncio.Handle:
        if self.is_running():  # the constructor adds a reader too
            self.resources.add_watched(self._selector.get_key(file).fd)
            if (task := running_task()) is not None:
                task.add_socket_watch(handle, sys._getframe(2))
        return handle

    async def create_server(self, *arguments: Any, **options: Any) -> asyncio.Server:
        server: asyncio.Server = await super().create_server(*arguments, **options)
        self._closables.add(server)
        return server

    async def create_unix_server(self, *arguments: Any, **options: Any) -> asyncio.Server:
        server = await super().create_unix_server(*arguments, **options)
        self._closables.add(server)
        return server

    async def subprocess_exec(self, *arguments: Any, **options: Any) -> Any:
        transport, protocol = await super().subprocess_exec(*arguments, **options)
        self._closables.add(transport)
        return transport, protocol

    async def subprocess_shell(self, *arguments: Any, **options: Any) -> Any:
        transport, protocol = await super().subprocess_shell(*arguments, **options)
        self._closables.add(transport)
        return transport, protocol

    # Threads

    def run_in_executor[T](  # type: ignore[override]  # a plain Future, as the base class returns too
        self, executor: Any, func: Callable[..., T], *args: Any
    ) -> asyncio.Future[T]:
        if pickles_calls(executor) or is_named_pool(executor):
            return asyncio.wrap_future(self.submit_to_thread(executor, func, *args), loop=self)
        return super().run_in_executor(executor, func, *args)

    def submit_to_thread[T](
        self, executor: Any, function: Callable[..., T], *args: Any
    ) -> concurrent.futures.Future[T]:
        if pickles_calls(executor):
            return super().submit_to_thread(None, call_as_pickled, function, args, current_handler.get())
        # A test may have shut its pool down before the operator's shutdown handlers run.
        if not is_named_pool(executor) or (self.is_test_over and self._pools.is_shut_down(executor)):
            return super().submit_to_thread(None, function, *args)
        result: concurrent.futures.Future[T] = concurrent.futures.Future()
        begin = functools.partial(self._pools.begin, executor, result)
        # At once, because the handler may shut the pool down before it awaits the result.
        Job(self, call_into, (result, function, args), begin, self._wait_for_turn, calling_line()).resume_thread()
        return result

    def can_wait(self) -> bool:
        if self.is_calling or not self.is_running():
            return in_handler_thread()
        # An async handler may block the loop until this thread has finished.
        responded = threading.Event()
        self.call_soon_threadsafe(responded.set, context=contextvars.Context())
        return responded.wait(_STALL)

    def call_soon_threadsafe(  # type: ignore[override]  # the base class takes any context as well
        self, callback: Callable[..., Any], *args: Any, context: Any = None
    ) -> asyncio.Handle:
        handle = asyncio.Handle(callback, args, self, context)
        if not self.is_closed():  # a library's thread can outlast the test
            (self._ready if self.is_calling else self._inbox).append(handle)
            self._write_to_self()
        return handle

    def wait_from_thread[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        if self.is_closed() or self._is_dead():
            coroutine.close()
            raise asyncio.CancelledError
        if in_handler_thread():
            return super().wait_from_thread(coroutine)
        token = waiting_frame.set(sys._getframe())
        result = asyncio.run_coroutine_threadsafe(coroutine, self)
        waiting_frame.reset(token)
        self._thread_waits[result] = _current_call.get()
        result.add_done_callback(self._thread_waits.pop)
        return result.result()

    def _wait_for_turn(self, job: Job) -> None:
        if self._pools.is_queued(job) or not job.join(LIKELY if self._is_unwinding else _TURN):
            self._slow_jobs[job] = (contextvars.copy_context(), self.next_number())

    # Waiting

    def _run_once(self) -> None:
        if self._ready and self._rounds and self._rounds % _BUSY_ITERATIONS == 0 and not self._is_unwinding:
            self._poll(_TICK)
        super()._run_once()

    def _wait_for_real_work(self) -> bool:
        if self._is_unwinding:
            return False
        calls, background = self._current_waits()
        holds = self._holds.start(self._holds_for(calls, background))
        over = [hold for hold in holds if self._holds.is_over(hold)]
        if failed := [hold for hold in over if hold.line is not None]:
            self._holds.expire(holds)  # closing the injector must not wait for them again
            self._time_out(_too_long(failed[0], has_other_calls=len(self.handler_calls) > 1))
            return True
        if self.on_stall is not None and holds and self._holds.silence() > _STALL:
            self.interrupt(self.on_stall)
            self.on_stall = None
            return True
        if len(over) < len(holds):
            self.resources.find_connections()
            if any(hold.line for hold in holds):
                self._end_overdue_sleeps(background)
            self._poll(0 if self._ready else _TICK)
            return True
        self._poll(0)
        if not self._ready:
            self._holds.expire(over)
            self.hints.update(hold.hint for hold in over if hold.hint)
        return bool(self._ready)

    def _end_overdue_sleeps(self, background: list[Wait]) -> None:
        """Let background tasks sleep in real time while a handler waits, because they may be polling on its behalf."""
        sleeps = {id(wait.future): wait for wait in background if wait.kind is Kind.SLEEP}
        for timer in self._scheduled if sleeps else ():
            wait = sleeps.get(id(timer._args[0])) if timer._args else None
            if wait is not None and self._holds.has_slept(wait, timer.when() - self.time()):
                timer._run()

    def _current_waits(self) -> tuple[dict[int, list[Wait]], list[Wait]]:
        """Return what each handler call waits for, by its number, and what the other tasks wait for."""
        tasks = asyncio.all_tasks(self)
        seen = {task for task in tasks if getattr(task, "process", None) in self._ended}
        calls = {call: list(waits_of(task, seen)) for task, call in self.handler_calls.items()}
        background = [wait for task in tasks for wait in waits_of(task, seen)]
        for result, call in self._thread_waits.copy().items():
            if call in calls and not result.done():  # its thread waits for the simulated server
                background += calls.pop(call)
        return calls, background

    def _holds_for(self, calls: dict[int, list[Wait]], background: list[Wait]) -> list[Hold]:
        jobs = list(self._job_holds())
        real_waits = [wait for waits in calls.values() for wait in waits if wait.kind is Kind.REAL]
        self.has_overlapped |= len(real_waits) + len(jobs) > 1
        return [*jobs, *self._holds.for_waits(calls, background, self.resources.newest_work())]

    def _job_holds(self) -> Iterator[Hold]:
        for job, (context, turn) in list(self._slow_jobs.items()):
            if not job.is_running or context.get(current_process) in self._ended:
                del self._slow_jobs[job]
            elif self._pools.is_queued(job):
                continue  # the jobs before it decide, which may be waiting for the clock
            elif context.get(_current_call) in self.handler_calls.values():
                yield Hold(turn, self._real_timeout, job.describe())
            else:
                yield Hold((job.describe(), LIKELY), LIKELY)

    def _poll(self, timeout: float) -> None:
        """Wait for real events for up to `timeout` seconds, and make their callbacks ready."""
        started = perf_counter()
        events = self._selector.select(0 if self._inbox else timeout)
        waited = min(perf_counter() - started, timeout) if events or self._inbox else timeout
        if timeout and not is_debugging():
            self._holds.add_time(waited, has_event=bool(events))
        self._process_events(events)
        for key, _ in events:
            if any(handle and handle._context.get(current_process) in self._ended for handle in key.data):
                with contextlib.suppress(KeyError):
                    self._selector.unregister(key.fd)  # nothing reads it, so it would be ready forever
        while self._inbox:
            self._ready.append(self._inbox.popleft())

    # The start and the end of a process

    def begin_process(self, context: contextvars.Context) -> None:
        # As in a pool, the threads may hold dead connections. Otherwise they keep a fake's thread-local data.
        if self._has_unclosed_clients:
            self._workers.close()
            self._workers = Workers()
        self._pools.process = context[current_process]

    def _is_dead(self) -> bool:
        return current_process.get() in self._ended

    def end_process(self, context: contextvars.Context) -> None:
        if context[current_process] not in self._ended:
            self._ended.add(context[current_process])
            context.run(self._release)

    def _release(self) -> None:
        self._cleanups.enter_context(_ignoring_unclosed())
        # A blocking client may serve the next test too, as from a fixture or a module that the test imports.
        had_connections = self.resources.release(only_async=self.is_test_over)
        self._has_unclosed_clients |= had_connections
        # A pool's threads may hold connections that are now dead. Otherwise they are state that survives with the pool.
        if self.is_test_over or not had_connections:
            self._pools.release()
        for transport in list(self._transports.values()):
            if not transport.is_closing():
                transport.abort()
        while self._closables:
            self._closables.pop().close()
        # gRPC watches one socket pair for each event loop, which the next process needs too.
        for key in self._selector.get_map().values():
            with contextlib.suppress(OSError), borrowed(key.fd) as sock:
                if not sock.getpeername() and not sock.getsockname() and key.data[0] is not None:
                    key.data[0]._context = contextvars.Context()

    @contextlib.contextmanager
    def unwinding(self) -> Iterator[None]:
        limit = self._limit
        self._is_unwinding = True
        try:
            yield
            self.run_now()  # transports close in callbacks
        finally:
            self._is_unwinding = False
            self._limit = limit

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Report an unhandled error, unless it results from the end of a process."""
        if self.is_closed():  # a destructor may call this even while the interpreter exits
            return
        is_of_dead_future = getattr(context.get("future"), "process", None) in self._ended
        is_from_destructor = bool(self._ended) and "exception" not in context  # such as "Unclosed client session"
        if not (self._is_dead() or is_of_dead_future or is_from_destructor):
            super().call_exception_handler(context)

    def close(self) -> None:
        if self.is_closed():
            return
        self._release()
        super().close()
        for result in self._thread_waits.copy():
            result.cancel()
        self._pools.close()
        self._holds = Holds(self._real_timeout)
        if self._has_unclosed_clients or len(self._ended) > 1:
            gc.collect()
        self._cleanups.close()


@contextlib.contextmanager
def _ignoring_unclosed() -> Iterator[None]:
    """Ignore `ResourceWarning` during a `with` block. Unlike those of `catch_warnings`, these blocks may overlap."""
    filters: Any = warnings.filters
    filters.insert(0, _IGNORE_UNCLOSED)
    try:
        yield
    finally:
        with contextlib.suppress(ValueError):  # the test has reset the filters
            filters.remove(_IGNORE_UNCLOSED)


def _too_long(hold: Hold, *, has_other_calls: bool) -> str:
    locks = ", and a handler that sleeps keeps its locks" if has_other_calls else ""
    return (
        f"{hold.line} has waited for more than {hold.seconds:g} s of real time. Virtual time stands still meanwhile, "
        f"so asyncio timeouts don't expire{locks}"
    )
