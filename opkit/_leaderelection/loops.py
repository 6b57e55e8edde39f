"""
Loops: where an election takes place. In production that is a thread of its own, so that a blocked operator keeps its
Lease; in virtual time it is the operator's loop.

Takes coroutines; gives futures of the caller's loop, and tells whether that one still turns.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Protocol, TypeVar

from opkit._core.timing.clock import moment

T = TypeVar("T")

# Seconds for a loop to end its last tasks.
_GOODBYE = 1.0


class Place(Protocol):
    """A loop, seen from the loop that has made this."""

    def submit(self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Future[T]:
        """Run it there. To be called in the maker's loop, which its future belongs to."""

    def call(self, function: Callable[..., object], *args: object) -> None:
        """Call it there soon. Can be called from any thread."""

    def is_heard(self, patience: float) -> bool:
        """Whether the maker's loop has turned within so many seconds. To be asked there, again and again."""

    def close(self) -> None:
        """End what still runs there."""


class SameLoop:
    """The maker's own loop."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()

    def submit(self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Future[T]:
        return self._loop.create_task(coroutine, name="election")

    def call(self, function: Callable[..., object], *args: object) -> None:
        self._loop.call_soon_threadsafe(function, *args)

    def is_heard(self, patience: float) -> bool:
        return True

    def close(self) -> None:
        """There is nothing but what was submitted."""


class OwnThread:
    """A loop in a thread of its own. It does not keep the process alive."""

    def __init__(self, name: str) -> None:
        self._maker = asyncio.get_running_loop()
        self._asked: float | None = None
        self._closed = asyncio.Event()
        self._runner = asyncio.Runner(loop_factory=asyncio.new_event_loop)
        self._loop = self._runner.get_loop()
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        with self._runner:
            self._runner.run(self._closed.wait())

    def submit(self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Future[T]:
        return asyncio.wrap_future(asyncio.run_coroutine_threadsafe(coroutine, self._loop))

    def call(self, function: Callable[..., object], *args: object) -> None:
        self._loop.call_soon_threadsafe(function, *args)

    def is_heard(self, patience: float) -> bool:
        now = moment()
        asked, self._asked = self._asked, self._asked or now
        if asked is None:
            try:
                self._maker.call_soon_threadsafe(self._hear)
            except RuntimeError:  # it is closed
                return False
            return True
        return now - asked < patience

    def _hear(self) -> None:
        self._asked = None

    def close(self) -> None:
        self._loop.call_soon_threadsafe(self._closed.set)
        self._thread.join(_GOODBYE)
