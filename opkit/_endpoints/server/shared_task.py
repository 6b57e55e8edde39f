"""Share one background task, such as a measurement, among several endpoints."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Coroutine


class SharedTask:
    """Run a task while at least one `async with` block is using it."""

    def __init__(self, run: Callable[[], Coroutine[object, object, None]], name: str) -> None:
        """Wrap `run`, a coroutine function that runs until it is cancelled."""
        self._run = run
        self._name = name
        self._users = 0
        self._task: asyncio.Task[None] | None = None

    @property
    def is_running(self) -> bool:
        return self._task is not None

    @contextlib.asynccontextmanager
    async def __call__(self) -> AsyncIterator[None]:
        """Keep the shared task running during an `async with` block. The task is cancelled when its last user exits."""
        self._users += 1
        if self._task is None:
            self._task = asyncio.create_task(self._run(), name=self._name)
        try:
            yield
        finally:
            self._users -= 1
            if not self._users:
                task, self._task = self._task, None
                task.cancel()
                await asyncio.wait({task})
