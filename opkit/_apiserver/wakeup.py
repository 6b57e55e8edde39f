"""Wake a waiting asyncio task from a synchronous callback, such as one that reports a new watch event."""

import asyncio

from opkit.errors import ApiError


class Wakeup:
    """Wake one waiting task, like an `asyncio.Event` that `wait` clears again. A new instance starts out set."""

    def __init__(self) -> None:
        self._is_due = True
        self._error: ApiError | None = None
        self._waiter: asyncio.Future[None] | None = None

    def wake(self) -> None:
        self._is_due = True
        self._release()

    def fail(self, error: ApiError) -> None:
        """Make the current or next `wait` raise this error."""
        self._error = error
        self.wake()

    async def wait(self, timeout: float | None) -> bool:
        """Wait up to `timeout` seconds, and return whether `wake` was called. Raises the error passed to `fail`."""
        if not self._is_due:
            loop = asyncio.get_running_loop()
            # Use only a future and a timer, which virtual-time loops support.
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
        # Several signals may arrive before the task runs.
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)
