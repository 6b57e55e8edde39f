"""
Histories: whatever several clients of a shared queue do, in any order and at the same time, as tests.

A part of `opkit.testing.BacklogConformance`.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter

from opkit._core.reconcile.triggers import Trigger
from opkit.backlog import Backlog, End, Hold, Place
from opkit.testing._conformance.backlog_tools import (
    AUDIT,
    HOUR,
    KIND,
    LONG,
    WEB,
    BacklogSuite,
    entry,
    eventually,
    lose,
    take,
    two_clients,
)


class HistoryConformance(BacklogSuite):
    """Each test states one promise of the protocol."""

    @two_clients
    async def test_a_backlog_is_what_it_was_told(self, one: Backlog, other: Backlog) -> None:
        """After any history, one call after the other, it holds what a model of it holds."""
        for seed in range(3):
            model = _Model(random.Random(seed), (one, other), f"kind-{seed}")
            for _ in range(150):
                await model.step()
                await model.check()

    @two_clients
    async def test_nothing_is_lost_or_doubled(self, one: Backlog, other: Backlog) -> None:
        """Each change is followed by a run that saw it, and no object has two runs, though workers die."""
        crowd = _Crowd(random.Random(1))
        async with asyncio.TaskGroup() as group:
            workers = [group.create_task(crowd.work(client, what)) for client in (one, other) for what in (WEB, AUDIT)]
            await asyncio.gather(*(crowd.change(client) for client in (one, other, one)))
            await eventually(lambda: crowd.is_quiet(one))
            for worker in workers:
                worker.cancel()
        assert crowd.seen == crowd.changes


class _Model:
    """What a backlog of one resource should hold, and a client that changes both."""

    def __init__(self, chance: random.Random, clients: tuple[Backlog, Backlog], resource: str) -> None:
        self._chance, self._clients, self._resource = chance, clients, resource
        self._is_due: dict[Place, bool] = {}
        self._holds: dict[str, Hold] = {}

    async def step(self) -> None:
        """Do something, and see that the answer is right."""
        chance = self._chance
        client = chance.choice(self._clients)
        uid, controller = f"u{chance.randrange(5)}", chance.choice((WEB, AUDIT))
        due = chance.choice((0.0, 0.0, HOUR))
        wanted = entry(uid, due, resource=self._resource, controller=controller)
        what = chance.choice(("put", "put", "take", "take", "done", "again", "lose", "cancel"))
        if what == "put":
            await client.put([wanted])
            self._wait_for(wanted.place, due == 0)
        elif what == "cancel":
            await client.cancel([wanted.place])
            self._is_due.pop(wanted.place, None)
        elif what == "take":
            await self._take(client, controller)
        elif (hold := self._holds.pop(uid, None)) is not None:
            await self._end(client, hold, what, due)

    def _wait_for(self, place: Place, is_due: bool) -> None:
        self._is_due[place] = self._is_due.get(place, False) or is_due

    async def _take(self, client: Backlog, controller: str) -> None:
        could = {
            place.uid
            for place, is_due in self._is_due.items()
            if is_due and place.controller == controller and place.uid not in self._holds
        }
        holds = await take(client, 2, resource=self._resource, controller=controller)
        taken = {hold.entry.request.key: hold for hold in holds}
        assert len(holds) == len(taken) == min(2, len(could))
        assert taken.keys() <= could
        self._holds.update(taken)
        for hold in holds:
            del self._is_due[hold.entry.place]

    async def _end(self, client: Backlog, hold: Hold, how: str, due: float) -> None:
        if how == "lose":
            await lose(client, hold)
            self._wait_for(hold.entry.place, True)
        elif how == "done":
            assert list(await client.done([End(hold)])) == []
        else:
            follows = entry(hold.entry.request.key, due, resource=self._resource, controller=hold.entry.controller)
            assert list(await client.done([End(hold, follows)])) == []
            self._wait_for(follows.place, due == 0)

    async def check(self) -> None:
        """See that the other clients see the same."""
        found = await self._chance.choice(self._clients).waiting(self._resource)
        held = {one.entry.place for one in found if one.holder is not None}
        assert held == {hold.entry.place for hold in self._holds.values()}
        waiting = {one.entry.place: one.entry.request.due <= LONG for one in found if one.holder is None}
        assert waiting == self._is_due


class _Crowd:
    """Clients that change objects and run them, all at the same time."""

    def __init__(self, chance: random.Random) -> None:
        self._chance = chance
        self.changes: Counter[Place] = Counter()
        """How often each object has changed, for each controller."""
        self.seen: dict[Place, int] = {}
        """Which change the last run that came to its end has seen."""
        self._running: set[str] = set()

    async def change(self, client: Backlog) -> None:
        """Change objects, and tell the backlog after it, as a watch does."""
        for _ in range(100):
            uid, due = f"u{self._chance.randrange(8)}", self._chance.choice((0.0, 0.0, 0.02))
            entries = [entry(uid, due, controller=controller) for controller in (WEB, AUDIT)]
            self.changes.update(entry.place for entry in entries)
            await client.put(entries)

    async def work(self, client: Backlog, controller: str) -> None:
        """Run what there is, until cancelled."""
        while True:
            for hold in await take(client, self._chance.randrange(1, 5), controller=controller):
                await self._run(client, hold)
            await client.wait(KIND, controller, 0.02)
            await asyncio.sleep(0)  # lets others go on, if the wait never waits
            await client.reclaim(lambda _: 0.0)

    async def _run(self, client: Backlog, hold: Hold) -> None:
        place = hold.entry.place
        assert place.uid not in self._running
        self._running.add(place.uid)
        saw = self.changes[place]
        await asyncio.sleep(self._chance.choice((0.0, 0.001, 0.003)))
        self._running.remove(place.uid)
        fate = self._chance.random()
        if fate < 0.1:
            await client.extend([hold], 0.0)  # it dies, and its time is over
            return
        again = entry(place.uid, 0.01, triggers={Trigger.REQUEUE}, controller=place.controller) if fate < 0.3 else None
        self.seen[place] = saw
        assert list(await client.done([End(hold, again)])) == []

    async def is_quiet(self, client: Backlog) -> list[bool]:
        """Whether nothing waits or runs."""
        return [] if await client.waiting() else [True]
