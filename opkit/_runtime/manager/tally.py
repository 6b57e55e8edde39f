"""Track the few distinct states of many watches, so that a change of one does not need a visit to all."""

import collections
from collections.abc import Hashable


class Tally[State: Hashable]:
    """Count the watches that are in each state."""

    def __init__(self) -> None:
        self._states: dict[Hashable, State] = {}
        self._counts: collections.Counter[State] = collections.Counter()

    def put(self, watch: Hashable, state: State) -> None:
        self._counts[state] += 1  # first, so that another thread never misses the watch
        self.discard(watch)
        self._states[watch] = state

    def discard(self, watch: Hashable) -> None:
        if watch in self._states:
            state = self._states.pop(watch)
            self._counts[state] -= 1
            if not self._counts[state]:
                del self._counts[state]

    def states(self) -> list[State]:
        """Return each state that at least one watch is in."""
        return list(self._counts)
