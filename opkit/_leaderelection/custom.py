"""
Electors of the author's own: they say when this process leads.

Takes an object with `async def run(self, lead)`; gives it a lead to gain and to lose, and tells the operator what
follows.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Collection
from typing import Protocol

from opkit._core.timing.clock import Clock
from opkit._leaderelection.elector import NEVER, Standing
from opkit._leaderelection.shard_ownership import Scope
from opkit._leaderelection.state import ElectionState
from opkit.errors import describe

logger = logging.getLogger("opkit.lease")

# Seconds until an elector that has failed is called again.
_PAUSE = 2.0

# Seconds after a loss by which nothing may run any more.
_MARGIN = 1.0

# Seconds for an elector to give back what it holds.
_RELEASE = 4.0


class Elector(Protocol):
    """Decides whether this replica works, for the mode `CUSTOM`."""

    async def run(self, lead: CustomLead) -> None:
        """
        Tell the lead what is decided, until cancelled.

        If it returns or raises, the lead is lost, and it is called again.
        """


class CustomLead:
    """The lead, for an elector of the author's own. To be used in the operator's loop."""

    def __init__(self, clock: Clock, announce: Callable[[Standing], None]) -> None:
        self._clock = clock
        self._announce = announce
        self._turn = self._number = 0
        self._is_held = False
        self._timer: asyncio.TimerHandle | None = None

    def now(self) -> float:
        """The clock of `gain`, in seconds. It goes on while the machine sleeps."""
        return self._clock.now()

    def gain(self, until: float | None = None) -> None:
        """
        This replica works, until that time of `now` or until `lose`. To be called again before it is over.

        From that time on nothing is begun or written, whatever keeps the elector from telling so.
        """
        if not self._is_held:
            self._turn, self._is_held = self._turn + 1, True
        end = math.inf if until is None else until
        self._end_timer()
        if until is not None:
            self._timer = self._clock.call_at(until, self.lose)
        self._number += 1  # it may be for other objects
        self._announce(Standing(ElectionState.LEADING, end, end, self._turn, map=str(self._number)))

    def lose(self) -> None:
        """Another replica may work. More than once does no harm."""
        self._end_timer()
        self._is_held = False
        self._announce(Standing(ElectionState.STANDBY, NEVER, NEVER, self._turn))

    def _end_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


class ScopeElector:
    """Lets a scope of the author's own say when this replica works, and tells when it has other answers."""

    def __init__(self, scope: Scope) -> None:
        self._scope = scope

    async def run(self, lead: CustomLead) -> None:
        def changed() -> None:
            lead.gain(self._scope.until())

        changed()
        await self._scope.run(changed)


class CustomElection:
    """The part of an operator whose author decides."""

    def __init__(
        self, elector: Elector, clock: Clock, announce: Callable[[Standing], None], last_call: Callable[[], None]
    ) -> None:
        self._elector = elector
        self._clock = clock
        self._last_call = last_call
        self._announced = announce
        self._call: asyncio.TimerHandle | None = None
        self._is_leaving = False
        self._turn = 0
        self._lead = CustomLead(clock, self._announce)
        self.running = asyncio.get_running_loop().create_task(self._run(), name="elector")

    def _announce(self, standing: Standing) -> None:
        if standing.state is ElectionState.LEADING:
            if self._is_leaving and standing.turn != self._turn:
                return  # what is held is kept until everything has ended, and nothing is taken any more
            self._turn = standing.turn
        if self._call is not None:
            self._call.cancel()
            self._call = None
        if standing.state is not ElectionState.LEADING:
            self._call = self._clock.call_at(self._clock.now() + _MARGIN, self._last_call)
        self._announced(standing)

    async def _run(self) -> None:
        while True:
            try:
                await self._elector.run(self._lead)
                why = "it has returned"
            except Exception as error:
                why = describe(error)
            self._lead.lose()
            if (task := asyncio.current_task()) is not None and task.cancelling():
                return  # it was told to end, in whatever way it does that
            logger.error("The elector has ended, so this replica does not lead; it is called again: %s", why)
            await self._clock.sleep(_PAUSE)

    def serve(self, kinds: Collection[str]) -> None:
        """There is nothing to share."""

    def gave_up(self, map: str | None, keeps: Collection[int]) -> None:
        """There are no slots."""

    def leave(self) -> None:
        self._is_leaving = True

    async def end(self, *, is_at_rest: bool) -> None:
        """The elector is cancelled, and gives back what it holds while it cleans up."""
        self.running.cancel()
        await asyncio.wait({self.running}, timeout=_RELEASE)
        self._lead.lose()
        if self._call is not None:
            self._call.cancel()
