"""Inject random faults into a replica group, repeatably from its seed."""

import random
from collections.abc import Callable

from opkit.testing._replicas.group import ReplicaGroup
from opkit.testing._replicas.leases import Lease
from opkit.testing._replicas.replica import Replica

# The mean seconds between faults. Most faults last longer, so they overlap.
_PAUSE = 8.0

# The slowest and fastest clock rates. Real clocks differ by 0.1% at worst.
_RATES = (0.86, 1.2)

# The maximum wall-clock error in seconds.
_WRONG = 7200.0

# The default number of additional replicas that may join.
_MOST_NEW = 2

# The maximum durations of faults, in seconds.
_CUT, _PAUSED, _DOWN = 40.0, 60.0, 40.0


def disturb(
    group: ReplicaGroup,
    seconds: float = 120.0,
    *,
    change: Callable[[], object] = lambda: None,
    max_replicas: int | None = None,
) -> None:
    """
    Inject random faults into a replica group for `seconds` of virtual time, then repair them all.

    The faults are network partitions in either direction, pauses, clock drift and jumps, kills, restarts, stops, new
    replicas, API server outages, and edited or deleted Leases. They depend only on the group's seed.

    `change` is called between faults, and should modify objects. Replicas join until there are `max_replicas` of them;
    by default, two more than at the start.

    ```python
    import pytest

    from opkit.testing import disturb


    @pytest.mark.opkit_interleavings(100)
    def test_survives_faults(replicas):
        group = replicas("handlers.py")
        shop = group.add("webapps", "shop", spec={"replicas": 2})
        disturb(group, 120, change=lambda: group.modify(shop, {"spec": {"replicas": int(group.now) % 5}}))
        group.check_reconciled()
    ```
    """
    faults = _RandomFaults(
        group,
        random.Random(f"{group.seed} faults"),
        len(group) + _MOST_NEW if max_replicas is None else max_replicas,
    )
    end = group.now + seconds
    while group.now < end:
        group.advance(min(faults.rng.expovariate(1 / _PAUSE), end - group.now))
        faults.rng.choice([change, change, *faults.kinds])()
    faults.end()


class _RandomFaults:
    """Inject randomly chosen faults, such as partitions, pauses and kills, into a group of simulated replicas."""

    def __init__(self, group: ReplicaGroup, rng: random.Random, most: int) -> None:
        self.rng = rng
        self._replica_group = group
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
        return self.rng.choice(list(self._replica_group))

    def _cut(self) -> None:
        requests, replies = self.rng.choice([(True, True), (True, False), (False, True)])
        self._one().cut(self.rng.uniform(0.0, _CUT), requests=requests, replies=replies)

    def _pause(self) -> None:
        self._one().pause(self.rng.uniform(0.0, _PAUSED))

    def _drift(self) -> None:
        self._one().drift(self.rng.uniform(*_RATES))

    def _set_clock(self) -> None:
        self._one().set_clock(self.rng.uniform(-_WRONG, _WRONG))

    def _kill(self) -> None:
        self._one().kill()

    def _restart(self) -> None:
        dead = [replica for replica in self._replica_group if not replica.is_running]
        self.rng.choice(dead or list(self._replica_group)).restart()

    def _stop(self) -> None:
        self._one().stop()

    def _join(self) -> None:
        if len(self._replica_group) < self._most:
            self._replica_group.join()

    def _down(self) -> None:
        self._replica_group.api.down(self.rng.uniform(0.0, _DOWN))

    def _edit_lease(self) -> None:
        if leases := self._leases():
            self.rng.choice(leases).edit(holderIdentity="another-holder")

    def _delete_lease(self) -> None:
        if leases := self._leases():
            self.rng.choice(leases).delete()

    def _leases(self) -> list[Lease]:
        found = [one.metadata for one in self._replica_group.list("leases.coordination.k8s.io")]
        return [self._replica_group.lease(meta["name"], meta["namespace"]) for meta in found]

    def end(self) -> None:
        """Repair all faults, and restart the stopped replicas."""
        self._replica_group.api.up()
        for replica in self._replica_group:
            replica.resume()
            replica.heal()
            if not replica.is_running or replica.operator.is_stopping:
                replica.restart()
