"""
Gates: where a test holds a handler between the start of its run and its first line.

Takes the place of what calls the author's functions; what it lets through, it calls as in production.
"""

from __future__ import annotations

import asyncio
from typing import Any

from opkit._registry.plan.parts import Handler
from opkit._runtime.handlers.invoker import Invoker
from opkit._runtime.handlers.run import Run, Source


class Gate:
    """Holds one call until it is opened."""

    def __init__(self) -> None:
        self._opened = asyncio.Event()

    async def wait(self) -> None:
        await self._opened.wait()

    def open(self) -> None:
        self._opened.set()


class Gates(dict[str, Gate]):
    """The gates of a test by the names of handlers. Each holds one call."""

    def invoker(self, *args: Any) -> Invoker:
        """What calls the author's functions, with these gates before them."""
        return _GatedInvoker(self, *args)


class _GatedInvoker(Invoker):
    def __init__(self, gates: Gates, *args: Any) -> None:
        super().__init__(*args)
        self._gates = gates

    async def call(self, handler: Handler, source: Source, timeout: float | None = None) -> Any:
        if isinstance(source, Run) and (gate := self._gates.pop(handler.name, None)) is not None:
            self._runs.add(source)  # it counts as running: a stop is told to it
            try:
                await gate.wait()
            finally:
                self._runs.discard(source)
        return await super().call(handler, source, timeout)
