"""Keep the synchronous kopf handlers that wait for a thread from starting after a stop, which kopf would do."""

import concurrent.futures
import contextvars
import weakref
from collections.abc import Callable
from typing import Any

has_progress = contextvars.ContextVar("opkit_kopf_progress", default=False)
"""Whether a handler has succeeded for the current watch event, and kopf has not yet stored that in the object."""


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
