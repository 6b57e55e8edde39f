"""End handler calls at their timeouts. All share one timer, because nearly every call ends long before its own."""

import asyncio
import contextvars
import math
from collections.abc import Callable

import msgspec

from opkit._logging import get_logger
from opkit._runtime.handlers.run import Run

logger = get_logger("opkit.objects")

# Seconds for a handler to end after its timeout, or for its threads to end after the handler, before that is logged.
_OVERDUE = 0.25


class Deadline(msgspec.Struct, eq=False):
    run: Run
    timeout: float
    due: float
    interrupt: Callable[[], None] | None = None
    """A function that asks the handler to end, while that is being awaited."""
    warning: asyncio.TimerHandle | None = None
    """Set once the deadline has passed."""


class Deadlines:
    def __init__(self) -> None:
        self._pending: dict[Deadline, None] = {}  # ordered, so that simulations are repeatable
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due = math.inf

    def start(self, run: Run, timeout: float) -> Deadline:
        deadline = Deadline(run, timeout, asyncio.get_running_loop().time() + timeout)
        self._pending[deadline] = None
        if deadline.due < self._timer_due:
            self._set_timer(deadline.due)
        return deadline

    def end(self, deadline: Deadline) -> None:
        self._pending.pop(deadline, None)
        if deadline.warning is not None:
            deadline.warning.cancel()

    def _set_timer(self, due: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer_due = due
        # A copy of the current context would keep its run in memory.
        self._timer = asyncio.get_running_loop().call_at(due, self._expire, context=contextvars.Context())

    def _expire(self) -> None:
        # Timers may fire early, so the clock alone can't tell.
        reached = max(self._timer_due, asyncio.get_running_loop().time())
        self._timer, self._timer_due = None, math.inf
        for deadline in [one for one in self._pending if one.due <= reached]:
            del self._pending[deadline]
            deadline.warning = warn_later(deadline.run, f"has exceeded its timeout of {deadline.timeout:g} s")
            if deadline.interrupt is not None:
                deadline.interrupt()
        if self._pending:
            self._set_timer(min(one.due for one in self._pending))


def warn_later(run: Run, problem: str) -> asyncio.TimerHandle:
    """Schedule a warning that a run is still active, and set its `stopping` argument then."""

    def warn() -> None:
        run.stop()
        logger.warning(
            "%s %s, and can't be interrupted. The object is not reconciled again until that work ends; give blocking "
            "calls a timeout of their own.",
            run.handler.name,
            problem,
            extra=run.log_fields(),
        )

    return asyncio.get_running_loop().call_later(_OVERDUE, warn, context=contextvars.Context())
