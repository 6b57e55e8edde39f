"""
Find the tasks that handlers have started, that have crashed, and that nothing awaits.

asyncio reports such a task only when it is destroyed, which depends on the garbage collector.
"""

import asyncio
import contextlib
import contextvars
import gc
import weakref
from collections.abc import Iterable, Iterator
from typing import Any

_is_in_handler = contextvars.ContextVar("opkit_is_in_handler", default=False)


class HandlerTasks:
    def __init__(self) -> None:
        self._tasks: weakref.WeakKeyDictionary[asyncio.Task[Any], None] = weakref.WeakKeyDictionary()

    @contextlib.contextmanager
    def collecting(self) -> Iterator[None]:
        """Count the tasks that a `with` block starts as a handler's."""
        previous = _is_in_handler.get()
        _is_in_handler.set(True)
        try:
            yield
        finally:
            _is_in_handler.set(previous)  # a token would be invalid if an abandoned call is garbage-collected

    def add(self, task: asyncio.Task[Any]) -> None:
        if _is_in_handler.get():
            self._tasks[task] = None

    def report_crashes(self) -> None:
        """
        Make asyncio report the crashed tasks to which nothing refers, and stop tracking all tasks.

        Any other task might have been awaited later, so its crash is not reported.
        """
        if any(map(_has_unretrieved_error, self._tasks)):
            gc.collect()
        discard_errors(list(self._tasks))
        self._tasks.clear()


def discard_errors(tasks: Iterable[asyncio.Task[Any]]) -> None:
    """Keep asyncio from reporting the exceptions with which these tasks have ended."""
    for task in filter(_has_unretrieved_error, tasks):
        task.exception()


def _has_unretrieved_error(task: asyncio.Task[Any]) -> bool:
    return bool(task._log_traceback)
