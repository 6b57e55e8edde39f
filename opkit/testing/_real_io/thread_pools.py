"""
Run jobs in the thread pools that handlers pass to `run_in_executor`.

Unlike in production, a pool can outlast its process, as in a library or a module that the test imports. It belongs
to the first process that uses it or shuts it down. Until that one releases it, each other process gets an unused copy.

This relies on private parts of `ThreadPoolExecutor`, which tests/unit/testing/test_asyncio_contract.py checks.
"""

import concurrent.futures.thread
import copy
import functools
import sys
import threading
import traceback
import weakref
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from opkit._runtime.handlers.stacks import is_opkit_code
from opkit._runtime.threads import OwnExecutor
from opkit.testing._callers import module_of
from opkit.testing._loading.collectors import current_process
from opkit.testing._time.jobs import Job

# The attributes of a pool that change as it is used.
STATE = ("_broken", "_idle_semaphore", "_shutdown", "_shutdown_lock", "_threads", "_work_queue")

# The simulated process to which each pool's own threads belong.
_owners: weakref.WeakKeyDictionary[ThreadPoolExecutor, object] = weakref.WeakKeyDictionary()

_trackers: weakref.WeakSet[ThreadPools] = weakref.WeakSet()


def is_named_pool(executor: object) -> bool:
    """Return whether the caller's executor is a thread pool of the handlers or their libraries, and not a mock."""
    if not issubclass(type(executor), ThreadPoolExecutor) or isinstance(executor, OwnExecutor):
        return False
    callers = (frame for frame, _ in traceback.walk_stack(sys._getframe()) if not is_opkit_code(frame))
    return not module_of(next(callers)).startswith("kopf.")


class ThreadPools:
    """Track the named thread pools of one event loop, and their unfinished jobs."""

    def __init__(self, is_calling: Callable[[], bool]) -> None:
        """Create the tracker. `is_calling` returns whether the caller is code that the loop runs."""
        self.process: object = None
        """The loop's latest simulated process."""
        self.is_calling = is_calling
        self._copies: dict[tuple[ThreadPoolExecutor, object], ThreadPoolExecutor] = {}
        self._jobs: dict[Job, ThreadPoolExecutor] = {}
        self._started: dict[Job, ThreadPoolExecutor] = {}
        self._submitter: threading.Thread | None = None
        _trackers.add(self)

    def current(self, pool: ThreadPoolExecutor) -> ThreadPoolExecutor:
        """Return a pool, or the calling process's copy if its threads belong to another process."""
        process = self._caller()
        if _owners.get(pool, process) is process:
            return pool
        if (pool, process) not in self._copies:
            unused = vars(ThreadPoolExecutor(1))
            self._copies[pool, process] = copied = copy.copy(pool)
            vars(copied).update({name: unused[name] for name in STATE})
        return self._copies[pool, process]

    def claim(self, pool: ThreadPoolExecutor) -> ThreadPoolExecutor:
        """Give a pool to the calling process unless another one has it, and return the result of `current`."""
        _owners.setdefault(pool, self._caller())
        return self.current(pool)

    def begin(self, pool: ThreadPoolExecutor, result: Future[Any], job: Job) -> None:
        """Submit a job, whose function completes `result`. Raises `RuntimeError` if the pool is shut down or broken."""
        pool = self.claim(pool)

        def finish() -> None:
            self._started.pop(job, None)
            del self._jobs[job]

        def work() -> None:
            self._started[job] = pool
            job.work(finish)

        def end_unless_started(submitted: Future[None]) -> None:
            if job.thread is not None:
                return
            if submitted.cancelled():
                result.cancel()
            elif result.set_running_or_notify_cancel():
                result.set_exception(submitted.exception())  # the initializer has failed
            finish()
            job.end()

        self._jobs[job] = pool
        self._submitter = threading.current_thread()
        try:
            pool.submit(work).add_done_callback(end_unless_started)
        except BaseException:
            finish()
            raise
        finally:
            self._submitter = None

    def is_submitting(self) -> bool:
        return self._submitter is threading.current_thread()

    def is_queued(self, job: Job) -> bool:
        """Return whether a job waits for a thread, because other jobs have all those of its pool."""
        pool = self._jobs.get(job)
        if pool is None or job in self._started:
            return False
        return list(self._started.values()).count(pool) >= pool._max_workers

    def is_shut_down(self, pool: ThreadPoolExecutor) -> bool:
        return self.current(pool)._shutdown

    def has_jobs(self, pool: ThreadPoolExecutor) -> bool:
        return pool in list(self._jobs.values())

    def release(self) -> None:
        """Leave the calling process's idle pools to the next one, unless they are shut down or broken."""
        for pool, owner in list(_owners.items()):
            if owner is self._caller() and not (pool._shutdown or pool._broken or self.has_jobs(pool)):
                del _owners[pool]

    def _caller(self) -> object:
        return current_process.get() or self.process

    def close(self) -> None:
        """End the threads of the copies, and keep Python from waiting for unfinished jobs when it exits."""
        for pool in self._copies.values():
            pool.shutdown(wait=False, cancel_futures=True)
        for thread in {thread for pool in list(self._jobs.values()) for thread in pool._threads}:
            concurrent.futures.thread._threads_queues.pop(thread, None)  # type: ignore[attr-defined]
        self._copies.clear()


@functools.cache
def intercept_shutdown() -> None:
    """Wrap `ThreadPoolExecutor.shutdown`. The wrapper stays, because a test calls it while no event loop runs."""
    original = ThreadPoolExecutor.shutdown

    @functools.wraps(original)
    def shutdown(pool: ThreadPoolExecutor, wait: bool = True, **options: Any) -> None:
        trackers = list(_trackers)
        if (calling := next((pools for pools in trackers if pools.is_calling()), None)) is not None:
            pool = calling.claim(pool)
        elif (process := current_process.get()) is not None:  # without `real_io`, which a later test may have
            _owners.setdefault(pool, process)
        # A job may need the event loop, which the caller blocks.
        original(pool, wait and not any(pools.has_jobs(pool) for pools in trackers), **options)

    ThreadPoolExecutor.shutdown = shutdown  # type: ignore[method-assign,assignment]
