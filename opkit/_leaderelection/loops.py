"""
Provide the event loop in which an election runs.

In production, the election has its own thread, so that a blocked operator keeps its Lease. In virtual-time tests, the
election shares the operator's loop.
"""

import asyncio
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Protocol

from opkit._core.timing.clock import moment

# Seconds for the election thread to finish its tasks.
_JOIN_TIMEOUT = 1.0


class ElectionHost(Protocol):
    """Let the operator schedule work in the election's event loop, which may be in another thread."""

    def submit[T](self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Future[T]:
        """Run a coroutine in the election's loop. Call this in the operator's loop, which owns the returned future."""

    def call(self, function: Callable[..., object], *args: object) -> None:
        """Schedule a call in the election's loop, from any thread."""

    def is_responsive(self, timeout: float) -> bool:
        """Return whether the operator's loop has answered a ping in time. Poll it from the election's loop."""

    def close(self) -> None:
        """Stop the event loop that runs the leader election."""


class SameLoop:
    """Run the election in the operator's own event loop."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()

    def submit[T](self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Future[T]:
        return self._loop.create_task(coroutine, name="election")

    def call(self, function: Callable[..., object], *args: object) -> None:
        self._loop.call_soon_threadsafe(function, *args)

    def is_responsive(self, timeout: float) -> bool:
        return True

    def close(self) -> None:
        """Do nothing, because the election shares the operator's event loop, which must keep running."""


class OwnThread:
    """Run the election in an event loop in a daemon thread."""

    def __init__(self, name: str) -> None:
        self._operator_loop = asyncio.get_running_loop()
        self._pinged_at: float | None = None
        self._closed = asyncio.Event()
        self._runner = asyncio.Runner(loop_factory=asyncio.new_event_loop)
        self._loop = self._runner.get_loop()
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        with self._runner:
            self._runner.run(self._closed.wait())

    def submit[T](self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Future[T]:
        return asyncio.wrap_future(asyncio.run_coroutine_threadsafe(coroutine, self._loop))

    def call(self, function: Callable[..., object], *args: object) -> None:
        self._loop.call_soon_threadsafe(function, *args)

    def is_responsive(self, timeout: float) -> bool:
        now = moment()
        asked, self._pinged_at = self._pinged_at, self._pinged_at or now
        if asked is None:
            try:
                self._operator_loop.call_soon_threadsafe(self._on_ping)
            except RuntimeError:  # the loop is closed
                return False
            return True
        return now - asked < timeout

    def _on_ping(self) -> None:
        self._pinged_at = None

    def close(self) -> None:
        self._loop.call_soon_threadsafe(self._closed.set)
        self._thread.join(_JOIN_TIMEOUT)
