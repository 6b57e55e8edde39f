"""Test that a shared queue loses nothing and never overlaps reconciles under random faults."""

import asyncio
import random

import pytest

import opkit
from opkit import Registry, Settings
from tests.support.sizes import seeds
from tests.unit.sharedqueue.group import Group

NAMES = [f"s{number}" for number in range(8)]


class History:
    """Run one random scenario with a watcher and three workers."""

    def __init__(self, seed):
        self.chance = random.Random(seed)
        self.may_lose_all = seed % 4 == 0
        registry, self.wanted, self.seen = Registry(), {}, {}
        self.going_on, self.at_once, self.has_lost_all = {}, [], False

        @opkit.reconcile("configmaps", registry=registry)
        async def reconcile(name, uid, body, patch):
            if uid in self.going_on:
                self.at_once.append(name)
            self.going_on[uid] = asyncio.current_task()
            try:
                await asyncio.sleep(self.chance.choice((0.0, 0.5, 20.0)))
                self.seen[name] = body["data"]["n"]
                if self.chance.random() < 0.2:
                    raise ValueError("not today")
            finally:
                del self.going_on[uid]

        settings = Settings()
        settings.parallel.limit = 3
        self.settings = settings
        self.group = Group(registry, settings, seed=seed)

    def run(self, steps):
        with self.group as group:
            for worker in "abc":
                group.start(worker, settings=self.settings)
            for _ in range(steps):
                self.chance.choice((self.change, self.change, self.change, self.disturb))()
                group.advance(self.chance.choice((0.0, 0.0, 0.3, 3.0, 20.0, 45.0)))
            self.heal()
            group.advance(900)
            # After the queue is emptied, reconciles can overlap until the workers notice.
            assert self.at_once == [] or self.has_lost_all
            assert {name: self.seen.get(name) for name in self.wanted} == self.wanted
            assert group.data.held == {}

    def change(self):
        """Create, update or delete a random object."""
        name, number = self.chance.choice(NAMES), str(self.chance.getrandbits(30))
        if name not in self.wanted:
            self.group.add("configmaps", name, data={"n": number})
        elif self.chance.random() < 0.8:
            self.group.modify(("configmaps", name), {"data": {"n": number}})
        else:
            self.group.delete(("configmaps", name))
            del self.wanted[name]
            return
        self.wanted[name] = number

    def disturb(self):
        """Inject or heal a random fault in a worker, the watcher or the queue."""
        name = self.chance.choice("abc")
        worker = self.group.processes[name]
        what = self.chance.choice(("kill", "stop", "cut", "heal", "watcher", "restart", *["empty"] * self.may_lose_all))
        if what == "kill":
            worker.kill()
            self.group.start(name, settings=self.settings)
        elif what == "stop":
            worker.stop()
            self.group.start(name, settings=self.settings)
        elif what == "watcher":
            self.group.watcher.is_cut = not self.group.watcher.is_cut
        elif what == "empty":
            self.group.data.empty()
            self.has_lost_all = True
        elif what == "restart":
            self.group.restart(kill=True)
        else:
            self.group.cut(name, off=what == "cut")

    def heal(self):
        self.group.watcher.is_cut = False
        self.group.cut(*"abc", off=False)


@pytest.mark.rule("19.1")
@pytest.mark.parametrize("seed", seeds(3))
@pytest.mark.full(keep=1)
def test_nothing_is_lost_or_run_twice_at_once(seed):
    History(seed).run(60)
