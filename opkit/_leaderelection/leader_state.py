"""
The lead: whether this process is the one that works.

Takes what an election decides; is asked by whoever starts a run, polls, triggers or writes, also by rooms that are made
later. Never decides who leads.

There are two questions. Requests are taken while the lead `is_open`, also while it is unsure whether it can be kept.
Runs begin, and writes are sent, only while it `is_held`, which the clock knows: a process that was stopped for a minute
refuses its next write by itself, before anybody could tell it what has happened.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import TYPE_CHECKING

from opkit._core.counters import LeaseCounters
from opkit.errors import not_leading

if TYPE_CHECKING:
    from opkit._leaderelection.shard_ownership import ShardOwnership

_ALWAYS = math.inf

# Seconds between two looks at a lead that is over by the clock, and that nobody has taken back yet.
_MOMENT = 0.1


class LeaderState:
    """
    Held from the start, unless somebody takes it away.

    All but `extend` and the questions belong to the loop's thread.
    """

    def __init__(self, now: Callable[[], float] = lambda: 0.0, stats: LeaseCounters | None = None) -> None:
        """`now` is the clock of `extend`."""
        self._stats = stats or LeaseCounters()
        self.is_open = True
        """Whether this process works, or may go on as soon as it is sure of that again."""
        self.is_elected = False
        """Whether it can be lost at any time: an election decides, or a shared queue."""
        self.shares: ShardOwnership | None = None
        """What this replica has, where several share the objects. Set before there is anybody to ask."""
        self.term: int | None = None
        """The number of this turn among those of all replicas, if there is an election."""
        self.is_leaving = False
        """The operator stops: runs that have begun may end and write, and none begins. Set from any thread."""
        self.now = now
        self.turn = 0
        """Which of the times that this process leads it is. Between two of them somebody else may have led."""
        self._limit = _ALWAYS
        # One value, so that no thread sees the time of one turn with the number of another.
        self._valid = (0, _ALWAYS)
        # Beside the flag, which is asked for each request: for polls, which wait until it is theirs again.
        self._works = asyncio.Event()
        self._works.set()

    @property
    def is_held(self) -> bool:
        """Whether a run may begin, and a write may be sent, at this moment."""
        turn, until = self._valid
        if not self.is_open or turn != self.turn:
            return False
        return (until == _ALWAYS or self.now() < until) and (self._limit == _ALWAYS or self.now() < self._limit)

    def is_held_since(self, turn: int) -> bool:
        """The same for what has begun in this turn: a thread may outlive it, and see that this process leads again."""
        return turn == self.turn and self.is_held

    def check(self, turn: int | None = None) -> None:
        """Raise `ApiError` if no write may be sent at this moment; with `turn` none of a run that began in it."""
        if not (self.is_held if turn is None else self.is_held_since(turn)):
            self._stats.fenced += 1
            raise not_leading(in_doubt=self.is_open and turn in (None, self.turn))

    async def wait(self) -> None:
        """Wait until this process works."""
        await self._works.wait()
        while not self.is_held:
            # It was stopped, and wakes up: what has become of its lead is about to be told.
            await asyncio.sleep(_MOMENT)
            await self._works.wait()

    def extend(self, turn: int, until: float) -> None:
        """
        It is valid until then, in this turn. From any thread, at any time.

        Of another turn than the one that was gained, nobody here has heard yet: what belongs to the old one is over.
        """
        self._valid = (turn, until)

    def limit(self, until: float) -> None:
        """What this process does is its own until then, whoever leads: a shared queue gives it to others after that."""
        self._limit = until

    def lose(self) -> None:
        """Another process works from now on."""
        self.is_open = False
        self._works.clear()

    def gain(self, turn: int = 0, term: int | None = None) -> None:
        """This process works (again)."""
        self.is_open, self.turn, self.term = True, turn, term
        self._stats.transitions += 1
        self._works.set()

    def interrupt(self) -> None:
        """Nobody else works yet, but that may change: nothing is lost, and nothing is done."""
        self._works.clear()
        self._stats.doubts += 1

    def resume(self) -> None:
        """Nobody else has worked: go on."""
        self._works.set()
