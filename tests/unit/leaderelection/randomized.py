"""Inject random faults into the Lease simulation, and check that it recovers."""

import random
import sys

from opkit._core.api.marks import RING_LABEL
from opkit._core.sharding import ShardLayout
from opkit._leaderelection.elector import ElectionTimings
from opkit._leaderelection.lease_lock import LeaseLock
from opkit._leaderelection.shard_elector import ShardElector
from tests.unit.leaderelection.world import World

SHARDS = 16


def lease_locks(times, container_id=None, is_ready=lambda name: True):
    """Return a factory for electors that compete for one Lease."""

    def make(chance):
        name = f"pod_{chance.getrandbits(40):010x}"
        options = {"container_id": container_id or name, "is_ready": lambda: is_ready(name)}
        return LeaseLock("op", "default", name, times=times, random=chance, **options)

    return make


def members(times, count=SHARDS):
    """Return a factory for ring members, each in its own Pod."""

    def make(chance):
        pod = f"pod-{chance.getrandbits(24):06x}"
        return ShardElector(
            "op",
            "default",
            pod,
            lambda: f"{pod}_{chance.getrandbits(40):010x}",
            times=times,
            random=chance,
            layout=ShardLayout(count=count),
            container_id=pod,
        )

    return make


def is_of_ring(body):
    return RING_LABEL in (body["metadata"].get("labels") or {})


class History:
    """Run one scenario: a period of random faults, then recovery."""

    def __init__(self, seed, *, ring, drift=0.15, seconds=300.0, times=None):
        self.world = World(seed, drift=drift)
        self._ring = ring
        times = times or ElectionTimings()
        self._make = members(times) if ring else lease_locks(times, is_ready=self._is_ready)
        self._chance = self.world.random
        self._until = seconds
        for _ in range(4 if ring else 3):
            self.world.at(self._chance.uniform(0, 3), self._join)
        self.world.at(10, self._disturb)

    def _is_ready(self, name):
        """Return a readiness that can change every 30 seconds."""
        return random.Random(f"{name} {self.world.now // 30}").random() < 0.6

    def _join(self):
        options = {"drains": (0, 0, 0, 0.2, 20.0), "shows": is_of_ring} if self._ring else {}
        self.world.join(self._make, **options)

    def _disturb(self):
        if self.world.now < self._until:
            getattr(self, f"_{self._chance.choice(self.KINDS)}")()
            self.world.at(self._chance.expovariate(1 / 8), self._disturb)

    KINDS = ("cut", "requests", "replies", "pause", "outage", "kill", "stop", "join", "join", "rest", "delete", "edit")

    def _some(self):
        living = [one for one in self.world.living() if not one.is_paused]
        return self._chance.choice(living) if living else None

    def _cut(self, requests=True, replies=True):
        if (process := self._some()) is not None:
            process.cuts_requests, process.cuts_replies = requests, replies
            self.world.at(self._chance.choice([2, 9, 12, 16, 40, 90]), self._heal, process)

    def _heal(self, process):
        process.cuts_requests = process.cuts_replies = False

    def _requests(self):
        self._cut(replies=False)

    def _replies(self):
        self._cut(requests=False)

    def _pause(self):
        if (process := self._some()) is not None:
            process.pause(self._chance.choice([1, 6, 11, 14, 17, 60]))

    def _outage(self):
        if self._chance.random() < 0.5:
            self.world.cut_all()
        self.world.server.is_down = True  # connections may survive the outage
        self.world.at(self._chance.choice([3, 12, 20, 70]), setattr, self.world.server, "is_down", False)

    def _kill(self):
        if len(self.world.living()) > 1 and (process := self._some()) is not None:
            process.kill()

    def _stop(self):
        if len(self.world.living()) > 1 and (process := self._some()) is not None:
            process.stop(self._chance.choice([0, 0.3, 2]))

    def _rest(self):
        pass

    def _delete(self):
        """Delete a random Lease."""
        if self.world.server.bodies and not self.world.server.is_down:
            name = self._chance.choice(sorted(self.world.server.bodies))
            self.world.server.write("DELETED", name, self.world.server.bodies[name])
            self.world.notify_watches()

    def _edit(self):
        """Edit a random Lease's holder, metadata or shard map."""
        bodies = self.world.server.bodies
        if not bodies or self.world.server.is_down:
            return
        name = self._chance.choice(sorted(bodies))
        body = bodies[name]
        if self._chance.random() < 0.5:
            body = {**body, "metadata": {**body["metadata"], "finalizers": [str(self.world.now)]}}
        elif self._ring and name == "op":
            notes = {**(body["metadata"].get("annotations") or {}), "opkit/map": "{}"}
            body = {**body, "metadata": {**body["metadata"], "annotations": notes}}
        else:
            body = {**body, "spec": {**(body.get("spec") or {}), "holderIdentity": "somebody"}}
        self.world.server.write("MODIFIED", name, body)
        self.world.notify_watches()

    def run(self):
        """Run the scenario and return the seconds that recovery took. Raise `Overlap` on shared ownership."""
        self.world.run(self._until)
        self.world.server.is_down = False
        for process in self.world.processes:
            self._heal(process)
            process.go_on()
        if not self.world.living():
            self._join()
        for step in range(1200):
            if self._is_whole():
                return step * 0.25
            self.world.run(0.25)
        raise AssertionError("never whole again")

    def _is_whole(self):
        work = [one.work() for one in self.world.processes]
        wanted = SHARDS if self._ring else 1
        return sum(map(len, work)) == wanted == len(frozenset().union(*work))


def main(kind, first, last):
    """Run a range of seeds, and print failures and recovery times."""
    took = []
    for seed in range(int(first), int(last)):
        try:
            took.append(History(seed, ring=kind == "ring").run())
        except AssertionError as error:
            print(f"{seed}: {error}", flush=True)
    took.sort()
    print(
        f"{len(took)} were good. Whole again after {took[len(took) // 2]} s, 99 % after {took[len(took) * 99 // 100]} s"
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
