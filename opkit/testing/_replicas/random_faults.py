"""
Histories: faults at random, to see that an operator of several replicas comes through them.

    @pytest.mark.opkit_interleavings(100)
    def test_nothing_is_left_alone(replicas):
        town = replicas("handlers.py")
        web = town.add("webapps", "shop", spec={"replicas": 2})
        disturb(town, 120, change=lambda: town.modify(web, {"spec": {"replicas": town.now}}))
        town.check_served()

Takes a town, and draws all from its seed: a history that fails can be repeated. The judge of the town looks on.
"""

from __future__ import annotations

import random
from collections.abc import Callable

from opkit.testing._replicas.group import ReplicaGroup
from opkit.testing._replicas.leases import Lease
from opkit.testing._replicas.replica import Replica

# Seconds between two faults, on average. Most of them last longer, so that several come together.
_PAUSE = 8.0

# The slowest and the fastest clock: of real ones the worst differ by a thousandth.
_RATES = (0.86, 1.2)

# Seconds by which somebody's time of day may be wrong.
_WRONG = 7200.0

# Replicas that join, beyond those that were there.
_MOST_NEW = 2

# The longest faults, in seconds.
_CUT, _PAUSED, _DOWN = 40.0, 60.0, 40.0


def disturb(
    town: ReplicaGroup,
    seconds: float = 120.0,
    *,
    change: Callable[[], object] = lambda: None,
    most: int | None = None,
) -> None:
    """
    Let this go wrong for so many seconds: cuts of either direction, pauses, clocks that drift or are set, kills,
    restarts, stops, joins, outages of the API server, Leases that somebody changes or deletes. Then end all of it.

    `change` is called between the faults: it is to change objects. Replicas join until there are `most` of them, or
    else two more than there were.
    """
    trouble = _Trouble(
        town,
        random.Random(f"{town.seed} faults"),
        len(town) + _MOST_NEW if most is None else most,
    )
    end = town.now + seconds
    while town.now < end:
        town.advance(min(trouble.chance.expovariate(1 / _PAUSE), end - town.now))
        trouble.chance.choice([change, change, *trouble.kinds])()
    trouble.end()


class _Trouble:
    """What can go wrong in a town."""

    def __init__(self, town: ReplicaGroup, chance: random.Random, most: int) -> None:
        self.chance = chance
        self._replica_group = town
        self._most = most
        self.kinds = [
            self._cut,
            self._cut,
            self._pause,
            self._pause,
            self._drift,
            self._kill,
            self._stop,
            self._restart,
            self._restart,
            self._join,
            self._down,
            self._set_clock,
            self._edit_lease,
            self._delete_lease,
        ]

    def _one(self) -> Replica:
        return self.chance.choice(list(self._replica_group))

    def _cut(self) -> None:
        requests, replies = self.chance.choice([(True, True), (True, False), (False, True)])
        self._one().cut(self.chance.uniform(0.0, _CUT), requests=requests, replies=replies)

    def _pause(self) -> None:
        self._one().pause(self.chance.uniform(0.0, _PAUSED))

    def _drift(self) -> None:
        self._one().drift(self.chance.uniform(*_RATES))

    def _set_clock(self) -> None:
        self._one().set_clock(self.chance.uniform(-_WRONG, _WRONG))

    def _kill(self) -> None:
        self._one().kill()

    def _restart(self) -> None:
        dead = [replica for replica in self._replica_group if not replica.is_running]
        self.chance.choice(dead or list(self._replica_group)).restart()

    def _stop(self) -> None:
        self._one().stop()

    def _join(self) -> None:
        if len(self._replica_group) < self._most:
            self._replica_group.join()

    def _down(self) -> None:
        self._replica_group.api.down(self.chance.uniform(0.0, _DOWN))

    def _edit_lease(self) -> None:
        if leases := self._leases():
            self.chance.choice(leases).edit(holderIdentity="somebody")

    def _delete_lease(self) -> None:
        if leases := self._leases():
            self.chance.choice(leases).delete()

    def _leases(self) -> list[Lease]:
        found = [one.metadata for one in self._replica_group.list("leases")]
        return [self._replica_group.lease(meta["name"], meta["namespace"]) for meta in found]

    def end(self) -> None:
        """Let everything work again."""
        self._replica_group.api.up()
        for replica in self._replica_group:
            replica.resume()
            replica.heal()
            if not replica.is_running or replica.operator.is_stopping:
                replica.restart()
