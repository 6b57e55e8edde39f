"""Record which asyncio tasks kopf and its handlers create, so that they can be cancelled without touching opkit's."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import weakref
from collections.abc import Iterator
from typing import Any


class Tasks:
    """Collect the tasks that are created in the block of `adopting`, and those that these tasks create."""

    def __init__(self) -> None:
        self.all: weakref.WeakSet[asyncio.Future[Any]] = weakref.WeakSet()

    def unfinished(self) -> list[asyncio.Future[Any]]:
        return [task for task in self.all if not task.done()]

    def cancel(self) -> None:
        for task in self.unfinished():
            task.cancel()

    async def wait(self, within: float) -> None:
        """Wait up to `within` seconds for the tasks to end."""
        if tasks := self.unfinished():
            await asyncio.wait(tasks, timeout=within)


_owner: contextvars.ContextVar[Tasks | None] = contextvars.ContextVar("opkit_kopf_tasks", default=None)


@contextlib.contextmanager
def adopting(tasks: Tasks | None) -> Iterator[None]:
    """Add the tasks that the block creates to `tasks`. With `None`, they belong to opkit."""
    token = _owner.set(tasks)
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
        if (owner := _owner.get()) is not None:
            owner.all.add(task)
        return task


def install_task_factory() -> None:
    """Make `adopting` work in the running loop. The factory stays, because several operators may share the loop."""
    loop = asyncio.get_running_loop()
    if not isinstance(previous := loop.get_task_factory(), _Factory):
        loop.set_task_factory(_Factory(previous))
