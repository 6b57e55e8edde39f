"""Provide the `stopping` argument of a task in a test, whose `wait` takes virtual time."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from typing import Any

from opkit._runtime.handlers.values import Stopping
from opkit.testing._time.loop import VirtualLoop

type Wait = Callable[[Coroutine[Any, Any, None]], None]
"""A function that runs a coroutine in the event loop, and blocks the calling thread until it has ended."""


class VirtualStopping(Stopping):
    def __init__(self, loop: VirtualLoop, wait: Wait) -> None:
        super().__init__()
        self._loop = loop
        self._wait = wait
        self._event = asyncio.Event()

    def wait(self, timeout: float | None = None) -> bool:
        if not self._loop.can_wait():
            return super().wait(timeout)  # in a thread that the task has started itself
        if not self.is_set():
            self._wait(self._until_set(timeout))
        return self.is_set()

    async def _until_set(self, timeout: float | None) -> None:
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._event.wait(), timeout)

    def set(self) -> None:
        super().set()
        self._event.set()
