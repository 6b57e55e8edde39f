"""Limit how many lists and watches connect at once, because hundreds of concurrent TLS handshakes all time out."""

import asyncio
import contextlib
import contextvars
from collections.abc import AsyncIterator, Callable
from typing import Any

import aiohttp
from aiohttp.connector import Connection

MAX_CONNECTING = 16

_release_slot = contextvars.ContextVar[Callable[[], None] | None]("opkit_release_slot", default=None)


class SlotConnector(aiohttp.TCPConnector):
    """Limit connection attempts. aiohttp's own limit counts open connections, and its wait uses up the timeouts."""

    def __init__(self, **options: Any) -> None:
        super().__init__(limit=0, **options)
        self._slots = asyncio.Semaphore(MAX_CONNECTING)

    @contextlib.asynccontextmanager
    async def slot(self) -> AsyncIterator[None]:
        """Wait for a slot, and hold it until the request in the block has a connection."""
        await self._slots.acquire()
        with contextlib.ExitStack() as held:
            held.callback(self._slots.release)
            token = _release_slot.set(held.close)
            try:
                yield
            finally:
                _release_slot.reset(token)

    async def connect(self, *arguments: Any, **options: Any) -> Connection:
        connection = await super().connect(*arguments, **options)
        if (release := _release_slot.get()) is not None:
            release()
        return connection
