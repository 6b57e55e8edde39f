"""
The network of a town: what is sent arrives later, whatever has become of its sender by then.

Takes messages as callbacks, one for each arrival; calls them in the town's own time. It belongs to no process: what a
process has sent before it was stopped or killed is on its way all the same. Never looks into a message.
"""

from __future__ import annotations

import dataclasses
import random
from collections.abc import Callable

from opkit.testing._replicas.timeline import Timeline

# Seconds that a message usually takes: all the same in the natural order, and between these with a seed.
_USUAL, _SHORTEST, _LONGEST = 0.01, 0.005, 0.015

# With a seed, the share of messages that a busy network or server holds up, and for how many seconds.
_SLOW, _SLOWEST = 0.005, 3.0

RESET = _SHORTEST
"""Seconds until a server knows that a connection was closed."""


class Network:
    """How long messages take, and how many are under way. Without `chance` they all take the same time."""

    def __init__(self, timeline: Timeline, chance: random.Random | None) -> None:
        self.timeline = timeline
        self.under_way = 0
        self._chance = chance

    def latency(self) -> float:
        """Seconds for the next message."""
        if self._chance is None:
            return _USUAL
        if self._chance.random() < _SLOW:
            return self._chance.uniform(_LONGEST, _SLOWEST)
        return self._chance.uniform(_SHORTEST, _LONGEST)

    def wait_for_retry(self, cut: float) -> float:
        """
        Seconds from the end of a cut until what has fallen into it is sent again. `cut` is how long it has waited.

        The pauses between the tries of TCP are as long as all that went before them.
        """
        return 0.0 if self._chance is None else self._chance.uniform(0.0, cut)


@dataclasses.dataclass(slots=True)
class _Held:
    arrive: Callable[[], None]
    since: float


class Way:
    """
    One direction between a pod and the API server. What arrives while it is cut is sent again when it has healed.

    Not so while whoever sends is stopped (`sends_again`): its kernel might do it all the same, and then nothing but a
    fence in the server would help.
    """

    def __init__(self, network: Network) -> None:
        self._network = network
        self._timeline = network.timeline
        self._held: list[_Held] = []
        self.is_cut = False
        self.sends_again = True

    def send(self, arrive: Callable[[], None]) -> None:
        """Let a message travel; `arrive` is called at its end."""
        self._travel(arrive, self._network.latency())

    def _travel(self, arrive: Callable[[], None], seconds: float) -> None:
        def end() -> None:
            self._network.under_way -= 1
            if not self.is_cut:
                arrive()
            elif self.sends_again:
                self._held.append(_Held(arrive, self._timeline.now))

        self._network.under_way += 1
        self._timeline.after(seconds, end)

    def forget(self) -> None:
        """Whoever sends is stopped, for a while or for ever: what has not got through by now never will."""
        self.sends_again = False
        self._held.clear()

    def heal(self) -> None:
        """Let messages pass again."""
        self.is_cut = False
        held, self._held = self._held, []
        for message in held:
            cut = self._timeline.now - message.since
            self._travel(message.arrive, self._network.latency() + self._network.wait_for_retry(cut))
