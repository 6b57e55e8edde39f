"""Abort the API requests in flight, with their retries, when leadership or a claim is lost."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from opkit._leaderelection.leader_state import LeaderState, Period


class InFlight:
    """Track the tasks that await a response. Like `asyncio.timeout`, this needs no extra task for a request."""

    def __init__(self, leader_state: LeaderState) -> None:
        self._leader_state = leader_state
        self._waiting: dict[asyncio.Task[Any], Period] = {}  # ordered, so that simulations are repeatable

    async def send[T](self, request: Callable[[], Awaitable[T]], period: Period) -> T:
        """Send a request and return its response. Raises `ApiError` if `abandon` is called meanwhile."""
        task = asyncio.current_task()
        if task is None or task in self._waiting:  # an enclosing request covers this one
            return await request()
        earlier_cancellations = task.cancelling()
        self._waiting[task] = period
        try:
            return await request()
        except asyncio.CancelledError:
            if task in self._waiting or task.cancelling() > earlier_cancellations + 1:
                raise  # the task itself is cancelled
            raise self._leader_state.rejection(period) from None
        finally:
            if task in self._waiting:
                del self._waiting[task]
            else:
                task.uncancel()

    def abandon(self, period: Period | None = None) -> None:
        """Abort the requests of one period, or all. The tasks that have sent them continue."""
        for task in [task for task, its_period in self._waiting.items() if period in (None, its_period)]:
            task.cancel()
            del self._waiting[task]
