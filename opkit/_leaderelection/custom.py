"""Run a user-supplied leader elector (`settings.leader_election.elector`) in place of the Lease-based one."""

import asyncio
import math
from collections.abc import Callable, Collection
from typing import Protocol

from opkit._core.timing.clock import Clock
from opkit._leaderelection.elector import NEVER, ElectionStatus
from opkit._leaderelection.shard_ownership import Sharder
from opkit._leaderelection.state import ElectionState
from opkit._logging import get_logger
from opkit.errors import describe

logger = get_logger("opkit.lease")

# Seconds before a failed elector is restarted.
_PAUSE = 2.0

# Seconds after losing leadership by which all reconciles must have ended.
_MARGIN = 1.0

# Seconds for an elector to release its lock.
_RELEASE = 4.0


class Elector(Protocol):
    """
    Decide whether this replica is the leader, in the leader election mode `CUSTOM`.

    ```python
    import asyncio


    class MyElector:
        async def run(self, lead):
            while True:
                started = lead.now()
                if await renew_my_lock(seconds=15):
                    lead.gain(until=started + 10)
                else:
                    lead.lose()
                await asyncio.sleep(2)
    ```
    """

    async def run(self, lead: LeadershipHandle) -> None:
        """
        Call `lead.gain` and `lead.lose` as leadership changes, until cancelled.

        If this method returns or raises, leadership is lost and the method is called again.
        """


class LeadershipHandle:
    """
    Let a custom elector report gained and lost leadership. Use it in the operator's event loop.

    ```python
    async def hold_lock(lead, lock):
        async with lock:
            lead.gain()
            await lock.wait_until_lost()
            lead.lose()
    ```
    """

    def __init__(self, clock: Clock, announce: Callable[[ElectionStatus], None]) -> None:
        self._clock = clock
        self._announce = announce
        self._epoch = self._number = 0
        self._is_held = False
        self._timer: asyncio.TimerHandle | None = None

    def now(self) -> float:
        """
        Return the current time in seconds, for computing the `until` of `gain`. The clock includes system suspend.
        """
        return self._clock.now()

    def gain(self, until: float | None = None) -> None:
        """
        Become or stay the leader until the time `until` (see `now`), or until `lose` is called.

        Call it again before `until` to extend leadership. After that time no reconcile starts and no write is sent,
        even if the elector is stuck.
        """
        if not self._is_held:
            self._epoch, self._is_held = self._epoch + 1, True
        end = math.inf if until is None else until
        self._end_timer()
        if until is not None:
            self._timer = self._clock.call_at(until, self.lose)
        self._number += 1  # a custom scope may now own other objects
        self._announce(ElectionStatus(ElectionState.LEADING, end, end, self._epoch, map=str(self._number)))

    def lose(self) -> None:
        """Give up leadership. Repeated calls have no effect."""
        self._end_timer()
        self._is_held = False
        self._announce(ElectionStatus(ElectionState.STANDBY, NEVER, NEVER, self._epoch))

    def _end_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


class SharderElector:
    """Run an `opkit.Sharder` as an elector that reports leadership whenever its assignment changes."""

    def __init__(self, scope: Sharder) -> None:
        self._scope = scope

    async def run(self, lead: LeadershipHandle) -> None:
        def changed() -> None:
            lead.gain(self._scope.until())

        changed()
        await self._scope.run(changed)


class CustomElection:
    """Run a user-supplied leader elector in a task, and restart the elector if it returns or raises."""

    def __init__(
        self,
        elector: Elector,
        clock: Clock,
        announce: Callable[[ElectionStatus], None],
        on_stop_deadline: Callable[[], None],
    ) -> None:
        self._elector = elector
        self._clock = clock
        self._on_stop_deadline = on_stop_deadline
        self._announced = announce
        self._call: asyncio.TimerHandle | None = None
        self._is_leaving = False
        self._epoch = 0
        self._handle = LeadershipHandle(clock, self._announce)
        self.running = asyncio.get_running_loop().create_task(self._run(), name="elector")

    def _announce(self, status: ElectionStatus) -> None:
        if status.state is ElectionState.LEADING:
            if self._is_leaving and status.epoch != self._epoch:
                return  # during shutdown, keep leadership but don't acquire it
            self._epoch = status.epoch
        if self._call is not None:
            self._call.cancel()
            self._call = None
        if status.state is not ElectionState.LEADING:
            self._call = self._clock.call_at(self._clock.now() + _MARGIN, self._on_stop_deadline)
        self._announced(status)

    async def _run(self) -> None:
        while True:
            try:
                await self._elector.run(self._handle)
                why = "run() returned"
            except Exception as error:
                why = describe(error)
            self._handle.lose()
            if (task := asyncio.current_task()) is not None and task.cancelling():
                return  # it was cancelled, and returned or raised something else
            logger.error("The custom elector has ended, so this replica is not the leader; restarting it: %s", why)
            await self._clock.sleep(_PAUSE)

    def serve(self, kinds: Collection[str]) -> None:
        """Ignore the cache sync, which only an election with shards waits for."""

    def acknowledge_map(self, map: str | None, draining: Collection[int]) -> None:
        """Ignore the acknowledgement of a shard map, because a custom election has no shards."""

    def leave(self) -> None:
        self._is_leaving = True

    async def end(self, *, is_at_rest: bool) -> None:
        """Cancel the custom elector, and give it time to release its lock."""
        self.running.cancel()
        await asyncio.wait({self.running}, timeout=_RELEASE)
        self._handle.lose()
        if self._call is not None:
            self._call.cancel()
