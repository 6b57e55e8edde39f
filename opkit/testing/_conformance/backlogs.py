"""
Backlogs: what every engine of a shared queue has to keep, as tests that it can inherit.

    class TestMyBacklog(BacklogConformance):
        def make_backlog(self, name):
            return MyBacklog("myengine://localhost", name=name)

The protocol itself is `opkit.backlog.Backlog`. Time is that of the engine; no test fails because a machine is slow.

What the tests of backlogs are made of: entries, clients and how they are compared.

Takes an author's suite (`BacklogSuite`) and gives each test two clients of the same data, in an event loop of its own.

Histories: whatever several clients of a shared queue do, in any order and at the same time, as tests.

A part of `opkit.testing.BacklogConformance`.

Holds: the promises of a shared queue about objects that somebody runs, as tests.

A part of `opkit.testing.BacklogConformance`.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import time
import uuid
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Any, TypeVar

from opkit._core.reconcile.triggers import Trigger
from opkit.backlog import Backlog, Counts, End, Entry, Hold, Place, merge_entries
from opkit.queue import Request

KIND, WEB, AUDIT = "webapps.example.com", "web", "audit"
HOUR, LONG = 3600.0, 60.0
TOLERANCE = 0.05
"""Seconds by which two clocks may differ in what they measure, and an engine may round."""

_RETRY = {"triggers": {Trigger.RETRY}, "attempt": 4, "generation": 1}
MERGED: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {
    "the earlier time counts": ({"due": HOUR}, {"due": LONG}),
    "the later time does not": ({"due": LONG}, {"due": HOUR, "triggers": {Trigger.REQUEUE}}),
    "a new generation starts afresh": ({**_RETRY, "due": HOUR}, {"generation": 2}),
    "a deletion starts afresh": ({**_RETRY, "due": HOUR, "conflicts": 2}, {"generation": 1, "afresh": True}),
    "a change overtakes a backoff": ({**_RETRY, "due": HOUR}, {"generation": 1}),
    "it does so once": (
        {**_RETRY, "due": LONG, "retry_due": HOUR, "overtaken": True},
        {"generation": 1, "triggers": {Trigger.SECONDARY}},
    ),
    "a wish always does": ({**_RETRY, "due": HOUR, "overtaken": True}, {"triggers": {Trigger.MANUAL}}),
    "the later attempt counts": ({**_RETRY, "due": HOUR}, {**_RETRY, "due": LONG, "attempt": 7, "conflicts": 1}),
    "a change is no listing": ({"listed": True, "triggers": {Trigger.ADDED}}, {"generation": 5}),
    "two listings are one": ({"listed": True, "due": LONG}, {"listed": True}),
    "a resync is no reason beside others": ({"triggers": {Trigger.RESYNC}, "listed": True, "due": HOUR}, {}),
    "lost runs are counted": ({"returns": 3, "due": HOUR}, {"returns": 1}),
    "an object has its last name": ({"name": "before"}, {"name": "after", "namespace": None}),
}


def entry(
    uid: str,
    due: float = 0.0,
    *,
    triggers: Collection[Trigger] = (Trigger.MODIFIED,),
    resource: str = KIND,
    controller: str = WEB,
    namespace: str | None = "default",
    name: str | None = None,
    returns: int = 0,
    **request: Any,
) -> Entry:
    """An entry for tests; further arguments are those of its `Request`."""
    wanted = Request(uid, due, frozenset(triggers), **request)
    return Entry(resource, controller, namespace, f"name-of-{uid}" if name is None else name, wanted, returns)


class BacklogSuite:
    """Tests that need clients."""

    def make_backlog(self, name: str) -> Backlog:
        """
        A new client, not open yet, of the data that go by this name.

        Each test has a name of its own, of letters, digits and `_`, so that it begins without data; it asks for two
        clients of it.
        """
        raise TypeError(f"{type(self).__name__} has to implement make_backlog()")


Suite = TypeVar("Suite", bound=BacklogSuite)


def two_clients(test: Callable[[Suite, Backlog, Backlog], Awaitable[None]]) -> Callable[[Suite], None]:
    """Run a test in an event loop of its own, with two clients of the same data, which are closed in any case."""

    async def run(suite: Suite) -> None:
        name = f"opkit_{uuid.uuid4().hex[:12]}"
        async with contextlib.AsyncExitStack() as stack:
            clients = [suite.make_backlog(name) for _ in range(2)]
            for client in clients:
                stack.push_async_callback(client.close)
                await client.open()
            async with asyncio.timeout(60):
                await test(suite, *clients)

    def run_alone(self: Suite) -> None:
        asyncio.run(run(self))

    run_alone.__name__, run_alone.__doc__ = test.__name__, test.__doc__
    return run_alone


async def take(
    backlog: Backlog, limit: int = 1000, *, controller: str = WEB, resource: str = KIND, hold: float = LONG
) -> list[Hold]:
    return list((await backlog.take(resource, controller, limit, holder="tests", hold=hold)).holds)


async def eventually(ask: Callable[[], Awaitable[Sequence[Any]]]) -> Sequence[Any]:
    """What is found, once there is something."""
    async with asyncio.timeout(30):
        while True:
            if found := await ask():
                return found
            await asyncio.sleep(0.01)


async def lose(backlog: Backlog, hold: Hold, delay: Callable[[Entry], float] = lambda _: HOUR) -> Entry:
    """Let the time of a hold end, as if its worker had been killed, and put its entry back."""
    await backlog.extend([hold], 0.0)
    (back,) = await eventually(lambda: backlog.reclaim(delay))
    assert isinstance(back, Entry)
    return back


def uids_of(holds: Sequence[Hold]) -> list[str]:
    return [hold.entry.request.key for hold in holds]


def _facts(entry: Entry) -> dict[str, Any]:
    """All of an entry but its times."""
    request = entry.request
    names = ("triggers", "attempt", "generation", "overtaken", "conflicts", "afresh", "listed")
    facts = {name: getattr(request, name) for name in names}
    return {**facts, "place": entry.place, "name": (entry.namespace, entry.name), "returns": entry.returns}


def check_same(found: Entry, expected: Entry, since: float) -> None:
    """Whether an entry is what was put at that moment or later; its times come nearer."""
    assert _facts(found) == _facts(expected)
    passed = time.monotonic() - since
    for name in ("due", "retry_due"):
        left, wanted = getattr(found.request, name), getattr(expected.request, name)
        if wanted is None or left is None:
            assert left is wanted, f"{name} is {left}, not {wanted}"
        else:
            assert wanted - passed - TOLERANCE <= left <= wanted + TOLERANCE, f"{name} is {left}, not {wanted}"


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


class HoldConformance(BacklogSuite):
    """Each test states one promise of the protocol."""

    @two_clients
    async def test_a_put_during_a_run_gives_one_more(self, one: Backlog, other: Backlog) -> None:
        """However many there are: nothing while the object is held, and one run after it."""
        await one.put([entry("a")])
        (hold,) = await take(one)
        for _ in range(3):
            await other.put([entry("a")])
            await one.put([entry("a")])
        taken = await other.take(KIND, WEB, 10, holder="tests", hold=LONG)
        assert (list(taken.holds), taken.next_in) == ([], None)
        assert list(await one.done([End(hold)])) == []
        (hold,) = await take(other)
        await other.done([End(hold)])
        assert await take(one) == []

    @two_clients
    async def test_an_object_is_held_for_all_controllers(self, one: Backlog, other: Backlog) -> None:
        """The entry of another one waits until the run is over. Objects of other resources are not concerned."""
        await one.put([entry("a"), entry("a", controller=AUDIT), entry("a", resource="others.example.com")])
        (hold,) = await take(one)
        assert await take(other, controller=AUDIT) == []
        assert uids_of(await take(other, resource="others.example.com")) == ["a"]
        await one.done([End(hold, entry("a", HOUR))])
        assert uids_of(await take(other, controller=AUDIT)) == ["a"]

    @two_clients
    async def test_what_is_held_hides_nothing(self, one: Backlog, other: Backlog) -> None:
        """Though a thousand entries stand before it that have to wait for a run of another controller."""
        uids = [f"u{number}" for number in range(1000)]
        await one.put([entry(uid) for uid in uids])
        assert len(await take(one, 2000)) == 1000
        await one.put([entry(uid, -LONG, controller=AUDIT) for uid in uids])
        await one.put([entry("free", controller=AUDIT), entry("later", HOUR, controller=AUDIT)])
        assert uids_of(await take(other, 1, controller=AUDIT)) == ["free"]
        taken = await other.take(KIND, AUDIT, 5, holder="tests", hold=LONG)
        assert (list(taken.holds), (taken.next_in or 0) > LONG) == ([], True)

    @two_clients
    async def test_no_object_is_given_twice(self, one: Backlog, other: Backlog) -> None:
        """To several workers that take at the same time, for two controllers."""
        uids = [f"u{number}" for number in range(200)]
        for controller in (WEB, AUDIT):
            await one.put([entry(uid, controller=controller) for uid in uids])
        running: set[str] = set()
        runs: list[tuple[str, str]] = []

        async def work(client: Backlog, controller: str) -> None:
            while len(runs) < 2 * len(uids):
                holds = await take(client, 7, controller=controller)
                taken = set(uids_of(holds))
                assert not taken & running
                running.update(taken)
                runs.extend((uid, controller) for uid in taken)
                await asyncio.sleep(0.001)
                running.difference_update(taken)
                await client.done([End(hold) for hold in holds])

        await asyncio.gather(*(work(client, what) for client in (one, other) for what in (WEB, AUDIT) * 2))
        assert sorted(runs) == sorted((uid, what) for uid in uids for what in (WEB, AUDIT))

    @two_clients
    async def test_tokens_rise(self, one: Backlog, other: Backlog) -> None:
        """With each hold of an object, whoever holds it and however the one before ended."""
        tokens = []
        for client, controller in ((one, WEB), (other, AUDIT), (other, WEB), (one, AUDIT)) * 2:
            await client.put([entry("a", controller=controller)])
            (hold,) = await take(client, controller=controller)
            tokens.append(hold.token)
            if len(tokens) % 3:
                await client.done([End(hold)])
            else:
                await lose(client, hold)
                await other.cancel([hold.entry.place])
        assert tokens == sorted(set(tokens))

    @two_clients
    async def test_a_lost_run_comes_back(self, one: Backlog, other: Backlog) -> None:
        """When its time is over, merged with what was put meanwhile; and to one of those who ask at once."""
        await one.put([entry("a", attempt=3, generation=1), entry("b")])
        (lost,) = await take(one, 1, hold=0.1)
        (kept,) = await take(one, 1)
        await other.put([entry("a", LONG, triggers={Trigger.MANUAL})])

        async def reclaim() -> list[Entry]:
            back = await asyncio.gather(*(client.reclaim(lambda _: HOUR) for client in (one, other) * 3))
            return [entry for entries in back for entry in entries]

        (back,) = await eventually(reclaim)
        assert (back.request.key, back.returns) == (lost.entry.request.key, 1)
        (again,) = await take(other)
        facts = (again.entry.returns, again.entry.request.attempt, again.entry.request.triggers)
        assert facts == (1, 3, frozenset({Trigger.MODIFIED, Trigger.MANUAL}))
        assert await reclaim() == []
        assert list(await one.extend([kept], LONG)) == []

    @two_clients
    async def test_a_run_that_is_always_lost_has_to_wait(self, one: Backlog, other: Backlog) -> None:
        """From the fifth time in a row on, for as long as the caller says. One that ends sets the count back."""
        await one.put([entry("a")])
        for client in (one, other) * 2:
            (hold,) = await take(client)
            await lose(other, hold)
        (hold,) = await take(one)
        await one.done([End(hold, entry("a"))])
        for number in range(1, 6):
            (hold,) = await take(other)
            assert (await lose(one, hold, lambda entry: entry.returns * LONG)).returns == number
        assert await take(one) == []
        (waiting,) = await other.waiting()
        assert waiting.entry.request.triggers == {Trigger.MODIFIED, Trigger.RETRY}
        assert 4 * LONG < waiting.entry.request.due <= 5 * LONG + TOLERANCE

    @two_clients
    async def test_who_has_lost_an_object_changes_nothing(self, one: Backlog, other: Backlog) -> None:
        """Its old token is told to it, by `extend` and `done`, and another's hold stays."""
        await one.put([entry("a"), entry("b")])
        old, kept = sorted(await take(one), key=lambda hold: hold.entry.request.key)
        await one.extend([old], 0.0)
        assert list(await one.extend([old, kept], LONG)) == [old]
        await eventually(lambda: other.reclaim(lambda _: HOUR))
        (new,) = await take(other)
        assert list(await one.extend([old, kept], LONG)) == [old]
        assert list(await one.done([End(old, entry("a", name="wrong")), End(kept)])) == [old]
        (waiting,) = await other.waiting()
        assert (waiting.entry.name, waiting.holder) == ("name-of-a", "tests")
        assert list(await other.done([End(new)])) == []
        assert list(await one.waiting()) == []


_LETTERS = "a\"b\\c'd:e/f {g} %h $1 é漢🙂 \n|*?[i]"


class BacklogConformance(HoldConformance, HistoryConformance):
    """Inherit from it, and implement `make_backlog`. Each test states one promise of the protocol."""

    @two_clients
    async def test_an_entry_comes_out_once_with_all_that_it_says(self, one: Backlog, other: Backlog) -> None:
        """What one client puts, another takes, unchanged and once. Nothing else comes out."""
        assert await take(other) == []
        since = time.monotonic()
        put = entry("a", -5.0, triggers=(Trigger.RETRY, Trigger.POLL), attempt=3, generation=7, retry_due=HOUR)
        put.request.overtaken, put.request.conflicts, put.returns = True, 2, 4
        await one.put([put, entry("b", controller=AUDIT), entry("c", resource="others.example.com")])
        (hold,) = await take(other)
        check_same(hold.entry, put, since)
        assert await take(other) == await take(one) == []

    @two_clients
    async def test_entries_for_one_place_are_merged(self, one: Backlog, other: Backlog) -> None:
        """By `opkit.backlog.merge_entries` and nothing else, whoever puts them."""
        since = time.monotonic()
        await one.put([entry(uid, **waiting) for uid, (waiting, _) in MERGED.items()])
        await other.put([entry(uid, **arriving) for uid, (_, arriving) in MERGED.items()])
        await self._check_merged(one, since)

    @two_clients
    async def test_what_follows_a_run_is_merged(self, one: Backlog, other: Backlog) -> None:
        """With what was put during the run, as if it had been put after that."""
        await one.put([entry(uid) for uid in MERGED])
        holds = {hold.entry.request.key: hold for hold in await take(one)}
        since = time.monotonic()
        await other.put([entry(uid, **waiting) for uid, (waiting, _) in MERGED.items()])
        ends = [End(holds[uid], entry(uid, **arriving)) for uid, (_, arriving) in MERGED.items()]
        assert list(await one.done(ends)) == []
        await self._check_merged(other, since)

    async def _check_merged(self, backlog: Backlog, since: float) -> None:
        found = {waiting.entry.request.key: waiting.entry for waiting in await backlog.waiting()}
        assert found.keys() == MERGED.keys()
        for uid, (waiting, arriving) in MERGED.items():
            check_same(found[uid], merge_entries(entry(uid, **waiting), entry(uid, **arriving)), since)

    @two_clients
    async def test_nothing_is_lost_where_two_put_at_once(self, one: Backlog, other: Backlog) -> None:
        """Each of many that put entries for one place at the same moment finds its own in the one that waits."""
        triggers = sorted(set(Trigger) - {Trigger.RESYNC, Trigger.RETRY})
        puts = [
            client.put([entry(uid, LONG + number, triggers=[trigger]) for uid in "abc"])
            for number, trigger in enumerate(triggers)
            for client in (one, other)
        ]
        await asyncio.gather(*puts)
        waiting = await one.waiting()
        assert sorted(found.entry.request.key for found in waiting) == ["a", "b", "c"]
        assert [found.entry.request.triggers for found in waiting] == [frozenset(triggers)] * 3
        assert all(found.entry.request.due <= LONG + TOLERANCE for found in waiting)

    @two_clients
    async def test_the_most_urgent_come_first(self, one: Backlog, other: Backlog) -> None:
        """Changes before listings before resyncs, and of each what is due for longest; no more than `limit`."""
        resync = {Trigger.RESYNC}
        await one.put([entry("f", -50, triggers=resync), entry("d", -40, listed=True), entry("b", -20)])
        await one.put([entry("e", -30, listed=True), entry("a", -30), entry("g", -5, triggers=resync)])
        await one.put([entry("c", -10), entry("h", HOUR)])
        assert [uids_of(await take(client, 3)) for client in (other, one, other)] == [list("abc"), list("def"), ["g"]]

    @two_clients
    async def test_nothing_comes_out_before_it_is_due(self, one: Backlog, other: Backlog) -> None:
        """And `next_in` says when that is, of this controller's entries alone."""
        since = time.monotonic()
        await one.put([entry("a", 0.3), entry("b", LONG), entry("c", HOUR), entry("d", 1.0, controller=AUDIT)])
        (hold,) = await eventually(lambda: take(other))
        assert time.monotonic() - since >= 0.3 - TOLERANCE
        assert hold.entry.request.key == "a"
        taken = await other.take(KIND, WEB, 10, holder="tests", hold=LONG)
        assert taken.next_in is not None
        assert LONG - (time.monotonic() - since) - TOLERANCE <= taken.next_in <= LONG + TOLERANCE
        assert (await other.take("others.example.com", WEB, 10, holder="tests", hold=LONG)).next_in is None

    @two_clients
    async def test_a_cancelled_entry_is_gone(self, one: Backlog, other: Backlog) -> None:
        """That of this controller alone. A run goes on, and what follows from it waits."""
        places = [Place(KIND, WEB, uid) for uid in ("a", "b", "unknown")]
        await one.put([entry("a"), entry("a", controller=AUDIT), entry("b", -1.0)])
        (hold,) = await take(one, 1)
        await other.put([entry("b", triggers={Trigger.MANUAL})])
        await other.cancel(places)
        assert await take(one) == []
        assert list(await one.done([End(hold, entry("b"))])) == []
        assert [next(iter(held.entry.request.triggers)) for held in await take(other)] == [Trigger.MODIFIED]
        assert uids_of(await take(other, controller=AUDIT)) == ["a"]

    @two_clients
    async def test_a_wait_ends_with_news(self, one: Backlog, other: Backlog) -> None:
        """With what came since the last `take` as with what comes now: put, given back or let go, by whomever."""
        changes: list[tuple[str | None, Callable[[Hold], Awaitable[object]]]] = [
            (None, lambda _: other.put([entry("a")])),
            (None, lambda _: one.put([entry("a")])),
            (WEB, lambda held: other.done([End(held, entry("a"))])),
            (WEB, lambda held: lose(other, held)),
            (AUDIT, lambda held: other.done([End(held)])),
        ]
        for is_waiting in (False, True):
            for holder, change in changes:
                held = Hold(entry("none"), 0)
                if holder is not None:
                    await other.put([entry("a", controller=holder)])
                    (held,) = await take(other, controller=holder)
                if holder == AUDIT:
                    await other.put([entry("a")])
                assert await take(one) == []
                if is_waiting:
                    hearing = asyncio.create_task(self._hear(one))
                    await asyncio.sleep(0.05)
                    await change(held)
                    (hold,) = await hearing
                else:
                    await change(held)
                    (hold,) = await self._hear(one)
                await one.done([End(hold)])

    async def _hear(self, backlog: Backlog) -> list[Hold]:
        async with asyncio.timeout(20):
            while True:
                await backlog.wait(KIND, WEB, HOUR)
                await asyncio.sleep(0)  # lets the timeout end it, if the wait never waits
                if holds := await take(backlog):
                    return holds

    @two_clients
    async def test_a_wait_lasts(self, one: Backlog, other: Backlog) -> None:
        """While nothing is new: it may end early, but nobody is to ask all the time."""
        await other.put([entry("a", LONG)])
        started, rounds = time.monotonic(), 0
        while time.monotonic() - started < 0.5:
            assert await take(one) == []
            await one.wait(KIND, WEB, 0.2)
            rounds += 1
        assert rounds < 20

    @two_clients
    async def test_others_see_what_waits(self, one: Backlog, other: Backlog) -> None:
        """What is held, then the rest by due time; of everything, one resource or one object. And how much it is."""
        elsewhere = "others.example.com"
        await one.put([entry("a"), entry("b", HOUR), entry("c", -5.0, listed=True), entry("d", LONG)])
        await one.put([entry("b", -9.0, controller=AUDIT), entry("b", 1 + LONG, resource=elsewhere)])
        (hold,) = await take(one, 1)
        await one.put([entry("a", 2 * LONG)])
        found = await other.waiting()
        assert [found.entry.place for found in found] == [
            hold.entry.place,
            Place(KIND, AUDIT, "b"),
            *(Place(KIND, WEB, uid) for uid in "cd"),
            Place(elsewhere, WEB, "b"),
            *(Place(KIND, WEB, uid) for uid in "ab"),
        ]
        assert [(one.holder, one.left is None) for one in found] == [("tests", False)] + [(None, True)] * 6
        assert 0 < (found[0].left or 0) <= LONG + TOLERANCE
        assert [one.entry.place for one in await other.waiting(limit=2)] == [one.entry.place for one in found[:2]]
        assert [one.entry.place for one in await other.waiting(elsewhere)] == [Place(elsewhere, WEB, "b")]
        assert [one.entry.controller for one in await other.waiting(KIND, "b")] == [AUDIT, WEB]
        assert await other.counts() == {
            (KIND, WEB): Counts(due=1, scheduled=3, held=1),
            (KIND, AUDIT): Counts(due=1),
            (elsewhere, WEB): Counts(scheduled=1),
        }

    @two_clients
    async def test_names_have_any_letters(self, one: Backlog, other: Backlog) -> None:
        """And are never taken for each other, wherever a word ends."""
        put = entry(_LETTERS, resource=_LETTERS, controller=_LETTERS, name=_LETTERS, namespace=_LETTERS)
        await one.put([put])
        since = time.monotonic()
        (hold,) = await take(other, resource=_LETTERS, controller=_LETTERS)
        check_same(hold.entry, put, since)
        await other.done([End(hold, put)])
        assert len(await one.waiting(_LETTERS, _LETTERS)) == 1
        await one.cancel([put.place])
        assert list(await other.waiting()) == []
        for mark in ":/|, \n\t.-_\x1f":
            await one.put([entry(mark, resource=f"x{mark}y", controller="z")])
            await one.put([entry(mark, resource="x", controller=f"y{mark}z", namespace=None)])
            (hold,) = await take(other, resource="x", controller=f"y{mark}z")
            assert hold.entry.namespace is None
            assert uids_of(await take(other, resource=f"x{mark}y", controller="z")) == [mark]

    @two_clients
    async def test_the_identity_stays_while_nothing_is_lost(self, one: Backlog, other: Backlog) -> None:
        """It is that of the data, not of a client, and doesn't change when they come to an end."""
        identity = await one.identity()
        assert identity == await other.identity() != ""
        await one.put([entry("a")])
        assert identity == await other.identity()
        await one.done([End(hold) for hold in await take(one)])
        assert [await client.identity() for client in (one, other)] == [identity] * 2

    @two_clients
    async def test_calls_may_be_repeated(self, one: Backlog, other: Backlog) -> None:
        """With the same values, by a caller that has not heard whether they were carried out."""
        backoff = entry("a", HOUR, triggers={Trigger.RETRY}, attempt=4, generation=1)
        change = entry("a", generation=1)
        await one.put([backoff])
        since = time.monotonic()
        for _ in range(2):
            await one.put([change])
        (hold,) = await take(one)
        check_same(hold.entry, merge_entries(backoff, change), since)
        ends = [End(hold, entry("a"))]
        assert [list(await one.extend([hold], LONG)) for _ in range(2)] == [[], []]
        assert list(await one.done(ends)) == []
        (new,) = await take(other)
        assert list(await one.done(ends)) == [hold]
        assert await take(one) == []
        assert list(await other.done([End(new)])) == []
        assert list(await other.waiting()) == []

    @two_clients
    async def test_nothing_is_a_batch_too(self, one: Backlog, other: Backlog) -> None:
        """Calls without entries do nothing; those with thousands do all."""
        await one.put([])
        await one.cancel([])
        assert [list(await one.extend([], LONG)), list(await one.done([]))] == [[], []]
        await one.put([entry(f"u{number}", number - HOUR) for number in range(3000)])
        holds = await take(other, 3000)
        assert uids_of(holds) == [f"u{number}" for number in range(3000)]
        assert list(await other.extend(holds, LONG)) == []
        assert list(await other.done([End(hold, entry(hold.entry.request.key, HOUR)) for hold in holds])) == []
        await one.cancel([hold.entry.place for hold in holds[1:]])
        assert await one.counts() == {(KIND, WEB): Counts(scheduled=1)}
