"""
A wakeup: callbacks that are synchronous wake one task that waits.

Takes calls from a watcher and from faults, inside of a write; gives the one who reads a moment to look. Never says what
happened: whoever is woken looks for itself.
"""

from __future__ import annotations

import asyncio

from opkit.errors import ApiError


class Wakeup:
    """
    A call before anyone waits is kept until someone does. A new wakeup is due: whatever was there before has
    to be looked at.
    """

    def __init__(self) -> None:
        self._is_due = True
        self._error: ApiError | None = None
        self._waiter: asyncio.Future[None] | None = None

    def wake(self) -> None:
        self._is_due = True
        self._release()

    def fail(self, error: ApiError) -> None:
        """Make the waiting one, or the next one, raise."""
        self._error = error
        self.wake()

    async def wait(self, timeout: float | None) -> bool:
        """Wait to be woken, at most `timeout` seconds; tells whether it was. Raises what `fail` was given."""
        if not self._is_due:
            loop = asyncio.get_running_loop()
            # A future and a timer are all that a loop with virtual time has to know.
            self._waiter = loop.create_future()
            timer = loop.call_later(timeout, self._release) if timeout is not None else None
            try:
                await self._waiter
            finally:
                self._waiter = None
                if timer is not None:
                    timer.cancel()
        if self._error is not None:
            raise self._error
        was_due, self._is_due = self._is_due, False
        return was_due

    def _release(self) -> None:
        # Several calls may come before the task has had its turn; a future takes one result only.
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)
