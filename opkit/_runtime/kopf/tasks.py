"""Track the tasks and threads of kopf and its handlers, so that they can be cancelled without touching opkit's."""

import asyncio
import collections
import concurrent.futures
import contextlib
import contextvars
import weakref
from collections.abc import Callable, Container, Iterator
from typing import Any

has_progress = contextvars.ContextVar("opkit_kopf_progress", default=False)
"""Whether a handler has succeeded for the current watch event, and kopf has not yet stored that in the object."""


class Tasks:
    """Collect the tasks that are created in the block of `adopting`, and those that these tasks create."""

    def __init__(self) -> None:
        self.all: weakref.WeakKeyDictionary[asyncio.Task[Any], object] = weakref.WeakKeyDictionary()
        """The tasks, each with the key of the call that started it."""
        self.missing: collections.Counter[str] = collections.Counter()
        """The number of tasks that `interrupt` has cancelled and nothing has replaced, by coroutine function."""

    def add(self, task: asyncio.Task[Any], call: object) -> None:
        self.all[task] = call
        if self.missing:
            self.missing -= {_function_of(task): 1}

    def unfinished(self) -> list[asyncio.Task[Any]]:
        return [task for task in self.all if not task.done()]

    def interrupt(self, spared: Container[object] = ()) -> list[asyncio.Task[Any]]:
        """Cancel and return the tasks, except those of the calls in `spared`. Count them as missing."""
        tasks = [task for task in self.unfinished() if self.all[task] not in spared]
        for task in tasks:
            if not task.cancelling():  # otherwise its owner knows that it has ended
                self.missing[_function_of(task)] += 1
                task.cancel()
        return tasks

    def cancel(self) -> None:
        for task in self.unfinished():
            task.cancel()

    async def wait(self, within: float) -> None:
        if tasks := self.unfinished():
            await asyncio.wait(tasks, timeout=within)


def _function_of(task: asyncio.Task[Any]) -> str:
    coroutine = task.get_coro()
    return getattr(coroutine, "__qualname__", type(coroutine).__name__)


_owner = contextvars.ContextVar[tuple[Tasks | None, object]]("opkit_kopf_tasks", default=(None, None))


@contextlib.contextmanager
def adopting(tasks: Tasks | None, call: object = None) -> Iterator[None]:
    """Add the tasks that the block creates to `tasks`, as those of `call`. With `None`, they belong to opkit."""
    token = _owner.set((tasks, call))
    try:
        yield
    finally:
        _owner.reset(token)


class _Factory:
    """Create tasks as the loop's previous factory would, and add each to its owner."""

    def __init__(self, previous: Any) -> None:
        self._previous = previous

    def __call__(self, loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> Any:
        if self._previous is None:
            task = asyncio.Task(coroutine, loop=loop, **options)
        else:
            task = self._previous(loop, coroutine, **options)
        owner, call = _owner.get()
        if owner is not None:
            owner.add(task, call)
        return task


def install_task_factory() -> None:
    """Make `adopting` work in the running loop. The factory stays, because several operators may share the loop."""
    loop = asyncio.get_running_loop()
    if not isinstance(previous := loop.get_task_factory(), _Factory):
        loop.set_task_factory(_Factory(previous))


class CancellingExecutor(concurrent.futures.Executor):
    """Pass calls to kopf's executor, and cancel those that have not started when asked to."""

    def __init__(self, inner: concurrent.futures.Executor) -> None:
        self._inner: Any = inner
        self._futures: weakref.WeakSet[concurrent.futures.Future[Any]] = weakref.WeakSet()
        self._with_progress: weakref.WeakSet[concurrent.futures.Future[Any]] = weakref.WeakSet()

    def submit(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> concurrent.futures.Future[Any]:
        future: concurrent.futures.Future[Any] = self._inner.submit(function, *args, **kwargs)
        (self._with_progress if has_progress.get() else self._futures).add(future)
        return future

    def cancel_waiting(self, *, keep_progress: bool) -> None:
        """Cancel the calls that have not started. With `keep_progress`, spare those after which kopf stores some."""
        for future in (*self._futures, *(() if keep_progress else self._with_progress)):
            future.cancel()

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        self._inner.shutdown(wait, cancel_futures=cancel_futures)

    @property
    def _max_workers(self) -> Any:
        """Return the size of the pool, which `settings.execution.max_workers` sets through this name."""
        return self._inner._max_workers

    @_max_workers.setter
    def _max_workers(self, count: int) -> None:
        self._inner._max_workers = count
