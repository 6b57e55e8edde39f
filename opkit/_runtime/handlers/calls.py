"""
Calls: the requests of one run that are to be awaited, and which of them nobody has.

A forgotten `await` would mean that nothing was sent, in silence (docs/failure-modes.md): it fails the run instead.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Coroutine
from typing import Any, TypeVar

from opkit.errors import ForgottenAwait

T = TypeVar("T")

# Calls of one run after which those that have begun are forgotten.
_MANY = 100


class Calls:
    """The calls of one run's `cluster`."""

    def __init__(self) -> None:
        self._made: list[tuple[str, Coroutine[Any, Any, Any]]] = []
        self._many = _MANY
        self.may_await = False
        """Whether a plain function has returned an awaitable, which goes on in the event loop."""

    def __bool__(self) -> bool:
        """Whether there are any that have not begun."""
        return bool(self._untouched())

    def note(self, name: str, coroutine: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
        """Remember a call; its coroutine."""
        if len(self._made) >= self._many:  # a run may make thousands, one after another or all at once
            self._made = self._untouched()
            self._many = max(_MANY, 2 * len(self._made))
        self._made.append((name, coroutine))
        return coroutine

    async def check(self) -> None:
        """Raise `ForgottenAwait`, with the names of the calls, if there are any that nobody awaits."""
        await asyncio.sleep(0)  # those that a task was made of have begun by then
        forgotten = self._untouched()
        for _, coroutine in forgotten:
            coroutine.close()
        if forgotten:
            names = ", ".join(f"cluster.{name}(...)" for name, _ in forgotten)
            raise ForgottenAwait(f"{names}: called without `await`, so nothing was done")

    def _untouched(self) -> list[tuple[str, Coroutine[Any, Any, Any]]]:
        return [call for call in self._made if inspect.getcoroutinestate(call[1]) == inspect.CORO_CREATED]
