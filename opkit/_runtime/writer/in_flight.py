"""Abort the API requests in flight, with their retries, when leadership is lost."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

from opkit._leaderelection.leader_state import LeaderState
from opkit.errors import not_leading

T = TypeVar("T")


class InFlight:
    """Track the tasks that await a response. Like `asyncio.timeout`, this needs no extra task for a request."""

    def __init__(self, leader_state: LeaderState) -> None:
        self._leader_state = leader_state
        self._waiting: dict[asyncio.Task[Any], None] = {}  # ordered, so that simulations are repeatable

    async def send(self, request: Callable[[], Awaitable[T]]) -> T:
        """Send a request and return its response. Raises `ApiError` if `abandon` is called meanwhile."""
        task = asyncio.current_task()
        if task is None or task in self._waiting:  # an enclosing request covers this one
            return await request()
        period = self._leader_state.period
        earlier_cancellations = task.cancelling()
        self._waiting[task] = None
        try:
            return await request()
        except asyncio.CancelledError:
            if task in self._waiting or task.cancelling() > earlier_cancellations + 1:
                raise  # the task itself is cancelled
            raise not_leading(in_doubt=self._leader_state.is_open and period == self._leader_state.period) from None
        finally:
            if task in self._waiting:
                del self._waiting[task]
            else:
                task.uncancel()

    def abandon(self) -> None:
        """Abort all requests. The tasks that have sent them continue."""
        for task in self._waiting:
            task.cancel()
        self._waiting.clear()
