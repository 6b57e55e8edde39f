"""
Define the conformance tests for implementations of `opkit.shared_queue.QueueBackend`, the work queue that processes
share.

The tests use the real clock of the queue's database, and their assertions allow for a slow machine.
"""

import asyncio
import contextlib
import random
import time
import uuid
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Any

from opkit._core.reconcile.triggers import Trigger
from opkit._core.signatures import signature_of
from opkit.queue import Request
from opkit.shared_queue import Claim, Completion, Counts, Entry, EntryKey, QueueBackend, merge_entries

KIND, WEB, AUDIT = "webapps.example.com", "web", "audit"
HOUR, LONG = 3600.0, 60.0
TOLERANCE = 0.05
"""The tolerance in seconds when comparing due times, for clock differences and rounding in the queue's database."""

_RETRY = {"triggers": {Trigger.RETRY}, "attempt": 4, "generation": 1}
MERGED: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {
    "a merged queue item gets the earlier due time": ({"due": HOUR}, {"due": LONG}),
    "a new queue item with a later due time does not delay the queued one": (
        {"due": LONG},
        {"due": HOUR, "triggers": {Trigger.REQUEUE}},
    ),
    "a new generation of the object resets the retry count": ({**_RETRY, "due": HOUR}, {"generation": 2}),
    "the object's deletion resets the retry count": (
        {**_RETRY, "due": HOUR, "conflicts": 2},
        {"generation": 1, "reset_backoff": True},
    ),
    "a change to the object is reconciled before its retry is due": ({**_RETRY, "due": HOUR}, {"generation": 1}),
    "only the first change during a backoff is reconciled before the retry": (
        {**_RETRY, "due": LONG, "retry_due": HOUR, "backoff_shortened": True},
        {"generation": 1, "triggers": {Trigger.SECONDARY}},
    ),
    "a manual trigger is always reconciled before the retry is due": (
        {**_RETRY, "due": HOUR, "backoff_shortened": True},
        {"triggers": {Trigger.MANUAL}},
    ),
    "a merged queue item gets the higher retry count": (
        {**_RETRY, "due": HOUR},
        {**_RETRY, "due": LONG, "attempt": 7, "conflicts": 1},
    ),
    "a change raises the priority of an item queued by the initial list": (
        {"low_priority": True, "triggers": {Trigger.ADDED}},
        {"generation": 5},
    ),
    "two items queued by the initial list keep their low priority": (
        {"low_priority": True, "due": LONG},
        {"low_priority": True},
    ),
    "a resync trigger is dropped when it is merged with another trigger": (
        {"triggers": {Trigger.RESYNC}, "low_priority": True, "due": HOUR},
        {},
    ),
    "a merged queue item keeps its count of worker timeouts": ({"expirations": 3, "due": HOUR}, {"expirations": 1}),
    "a merged queue item gets the newer object name": ({"name": "before"}, {"name": "after", "namespace": None}),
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
    expirations: int = 0,
    **request: Any,
) -> Entry:
    """Build a shared-queue item. Further keyword arguments go to its reconcile `Request`."""
    wanted = Request(uid, due, frozenset(triggers), **request)
    return Entry(resource, controller, namespace, f"name-of-{uid}" if name is None else name, wanted, expirations)


class BackendSuite:
    """Declare `make_backend`, the factory for queue clients that all shared-queue conformance tests use."""

    def make_backend(self, name: str) -> QueueBackend:
        """
        Return a new, unopened client of the queue with this name.

        Each test requests two clients of a unique, and therefore empty, queue. The name has only letters, digits and
        `_`.
        """
        raise TypeError(f"{type(self).__name__} must implement make_backend()")


def two_clients[Suite: BackendSuite](
    test: Callable[[Suite, QueueBackend, QueueBackend], Awaitable[None]],
) -> Callable[[Suite], None]:
    """Run an async test in its own event loop, with two open clients of the same queue."""

    async def run(suite: Suite) -> None:
        name = f"opkit_{uuid.uuid4().hex[:12]}"
        async with contextlib.AsyncExitStack() as stack:
            clients = [suite.make_backend(name) for _ in range(2)]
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
    backend: QueueBackend, limit: int = 1000, *, controller: str = WEB, resource: str = KIND, hold: float = LONG
) -> list[Claim]:
    return list((await backend.take(resource, controller, limit, holder="tests", hold=hold)).claims)


async def eventually(fetch: Callable[[], Awaitable[Sequence[Any]]]) -> Sequence[Any]:
    """Call an async function repeatedly until it returns a non-empty result, and return that result."""
    async with asyncio.timeout(30):
        while True:
            if found := await fetch():
                return found
            await asyncio.sleep(0.01)


async def lose(backend: QueueBackend, hold: Claim, delay: Callable[[Entry], float] = lambda _: HOUR) -> Entry:
    """Make a dequeued item time out, as if its worker had been killed, and return the item after it is requeued."""
    await backend.extend([hold], 0.0)
    (back,) = await eventually(lambda: backend.reclaim(delay))
    assert isinstance(back, Entry)
    return back


def uids_of(holds: Sequence[Claim]) -> list[str]:
    return [hold.entry.request.key for hold in holds]


def _comparable_fields(entry: Entry) -> dict[str, Any]:
    """Return the fields of a queue item to compare in assertions, leaving out its due times."""
    request = entry.request
    names = ("triggers", "attempt", "generation", "backoff_shortened", "conflicts", "reset_backoff", "low_priority")
    facts = {name: getattr(request, name) for name in names}
    return {**facts, "key": entry.key, "name": (entry.namespace, entry.name), "expirations": entry.expirations}


def check_same(found: Entry, expected: Entry, since: float) -> None:
    """
    Assert that two queue items are equal.

    Due times are relative, so those of `found` may have decreased by the time elapsed since the monotonic time `since`.
    """
    assert _comparable_fields(found) == _comparable_fields(expected)
    passed = time.monotonic() - since
    for name in ("due", "retry_due"):
        left, wanted = getattr(found.request, name), getattr(expected.request, name)
        if wanted is None or left is None:
            assert left is wanted, f"{name} is {left}, not {wanted}"
        else:
            assert wanted - passed - TOLERANCE <= left <= wanted + TOLERANCE, f"{name} is {left}, not {wanted}"


class HistoryConformance(BackendSuite):
    """Test a shared work queue with random sequences of operations by several clients."""

    @two_clients
    async def test_a_backlog_is_what_it_was_told(self, one: QueueBackend, other: QueueBackend) -> None:
        """Check that the queue's contents match an in-memory model after each of many random operations."""
        for seed in range(3):
            model = _Model(random.Random(seed), (one, other), f"kind-{seed}")
            for _ in range(150):
                await model.step()
                await model.check()

    @two_clients
    async def test_nothing_is_lost_or_doubled(self, one: QueueBackend, other: QueueBackend) -> None:
        """Check that every change is reconciled, and no object by two workers at once, even when workers die."""
        simulation = _ConcurrentClients(random.Random(1))
        async with asyncio.TaskGroup() as group:
            workers = [
                group.create_task(simulation.work(client, what)) for client in (one, other) for what in (WEB, AUDIT)
            ]
            await asyncio.gather(*(simulation.change(client) for client in (one, other, one)))
            await eventually(lambda: simulation.is_drained(one))
            for worker in workers:
                worker.cancel()
        assert simulation.seen == simulation.changes


class _Model:
    """Apply random operations both to the queue under test and to an in-memory model of its expected contents."""

    def __init__(self, rng: random.Random, clients: tuple[QueueBackend, QueueBackend], resource: str) -> None:
        self._rng, self._clients, self._resource = rng, clients, resource
        self._is_due: dict[EntryKey, bool] = {}
        self._holds: dict[str, Claim] = {}

    async def step(self) -> None:
        """Perform one random queue operation, and check its result against the model."""
        rng = self._rng
        client = rng.choice(self._clients)
        uid, controller = f"u{rng.randrange(5)}", rng.choice((WEB, AUDIT))
        due = rng.choice((0.0, 0.0, HOUR))
        wanted = entry(uid, due, resource=self._resource, controller=controller)
        what = rng.choice(("put", "put", "take", "take", "done", "again", "lose", "cancel"))
        if what == "put":
            await client.put([wanted])
            self._wait_for(wanted.key, due == 0)
        elif what == "cancel":
            await client.cancel([wanted.key])
            self._is_due.pop(wanted.key, None)
        elif what == "take":
            await self._take(client, controller)
        elif (hold := self._holds.pop(uid, None)) is not None:
            await self._end(client, hold, what, due)

    def _wait_for(self, place: EntryKey, is_due: bool) -> None:
        self._is_due[place] = self._is_due.get(place, False) or is_due

    async def _take(self, client: QueueBackend, controller: str) -> None:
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
            del self._is_due[hold.entry.key]

    async def _end(self, client: QueueBackend, hold: Claim, how: str, due: float) -> None:
        if how == "lose":
            await lose(client, hold)
            self._wait_for(hold.entry.key, True)
        elif how == "done":
            assert list(await client.done([Completion(hold)])) == []
        else:
            follows = entry(hold.entry.request.key, due, resource=self._resource, controller=hold.entry.controller)
            assert list(await client.done([Completion(hold, follows)])) == []
            self._wait_for(follows.key, due == 0)

    async def check(self) -> None:
        """Check that the queue under test has the same waiting and in-progress items as the model."""
        found = await self._rng.choice(self._clients).waiting(self._resource)
        held = {one.entry.key for one in found if one.holder is not None}
        assert held == {hold.entry.key for hold in self._holds.values()}
        waiting = {one.entry.key: one.entry.request.due <= LONG for one in found if one.holder is None}
        assert waiting == self._is_due


class _ConcurrentClients:
    """Simulate concurrent queue clients: producers that change objects, and workers that reconcile them."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self.changes: Counter[EntryKey] = Counter()
        """The number of changes of each object, per controller."""
        self.seen: dict[EntryKey, int] = {}
        """For each object and controller, the number of changes that its last completed reconcile had seen."""
        self._running: set[str] = set()

    async def change(self, client: QueueBackend) -> None:
        """Simulate 100 changes to random objects, and enqueue a reconcile for each controller after each change."""
        for _ in range(100):
            uid, due = f"u{self._rng.randrange(8)}", self._rng.choice((0.0, 0.0, 0.02))
            entries = [entry(uid, due, controller=controller) for controller in (WEB, AUDIT)]
            self.changes.update(entry.key for entry in entries)
            await client.put(entries)

    async def work(self, client: QueueBackend, controller: str) -> None:
        """Act as a worker: dequeue and process items until cancelled."""
        while True:
            for hold in await take(client, self._rng.randrange(1, 5), controller=controller):
                await self._run(client, hold)
            await client.wait(KIND, controller, 0.02)
            await asyncio.sleep(0)  # yield, in case `wait` returns without blocking
            await client.reclaim(lambda _: 0.0)

    async def _run(self, client: QueueBackend, hold: Claim) -> None:
        place = hold.entry.key
        assert place.uid not in self._running
        self._running.add(place.uid)
        saw = self.changes[place]
        await asyncio.sleep(self._rng.choice((0.0, 0.001, 0.003)))
        self._running.remove(place.uid)
        fate = self._rng.random()
        if fate < 0.1:
            await client.extend([hold], 0.0)  # the worker dies, and its claim expires
            return
        again = entry(place.uid, 0.01, triggers={Trigger.REQUEUE}, controller=place.controller) if fate < 0.3 else None
        self.seen[place] = saw
        assert list(await client.done([Completion(hold, again)])) == []

    async def is_drained(self, client: QueueBackend) -> list[bool]:
        """Return `[True]` if the queue has no waiting or in-progress items, otherwise `[]`, as `eventually` expects."""
        return [] if await client.waiting() else [True]


class HoldConformance(BackendSuite):
    """
    Test a shared work queue's guarantees about in-progress items, which a worker has dequeued but not yet finished.
    """

    @two_clients
    async def test_a_put_during_a_run_gives_one_more(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that enqueuing an object several times while it is being reconciled causes exactly one more reconcile.
        """
        await one.put([entry("a")])
        (hold,) = await take(one)
        for _ in range(3):
            await other.put([entry("a")])
            await one.put([entry("a")])
        taken = await other.take(KIND, WEB, 10, holder="tests", hold=LONG)
        assert (list(taken.claims), taken.next_in) == ([], None)
        assert list(await one.done([Completion(hold)])) == []
        (hold,) = await take(other)
        await other.done([Completion(hold)])
        assert await take(one) == []

    @two_clients
    async def test_an_object_is_held_for_all_controllers(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that while one controller reconciles an object, other controllers of that resource cannot dequeue it.
        """
        await one.put([entry("a"), entry("a", controller=AUDIT), entry("a", resource="others.example.com")])
        (hold,) = await take(one)
        assert await take(other, controller=AUDIT) == []
        assert uids_of(await take(other, resource="others.example.com")) == ["a"]
        await one.done([Completion(hold, entry("a", HOUR))])
        assert uids_of(await take(other, controller=AUDIT)) == ["a"]

    @two_clients
    async def test_what_is_held_hides_nothing(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that `take` skips 1,000 queue items whose objects are being reconciled, and finds a free item behind them.
        """
        uids = [f"u{number}" for number in range(1000)]
        await one.put([entry(uid) for uid in uids])
        assert len(await take(one, 2000)) == 1000
        await one.put([entry(uid, -LONG, controller=AUDIT) for uid in uids])
        await one.put([entry("free", controller=AUDIT), entry("later", HOUR, controller=AUDIT)])
        assert uids_of(await take(other, 1, controller=AUDIT)) == ["free"]
        taken = await other.take(KIND, AUDIT, 5, holder="tests", hold=LONG)
        assert (list(taken.claims), (taken.next_in or 0) > LONG) == ([], True)

    @two_clients
    async def test_no_object_is_given_twice(self, one: QueueBackend, other: QueueBackend) -> None:
        """Check that concurrent workers of two controllers never get the same object from the queue at once."""
        uids = [f"u{number}" for number in range(200)]
        for controller in (WEB, AUDIT):
            await one.put([entry(uid, controller=controller) for uid in uids])
        running: set[str] = set()
        runs: list[tuple[str, str]] = []

        async def work(client: QueueBackend, controller: str) -> None:
            while len(runs) < 2 * len(uids):
                holds = await take(client, 7, controller=controller)
                taken = set(uids_of(holds))
                assert not taken & running
                running.update(taken)
                runs.extend((uid, controller) for uid in taken)
                await asyncio.sleep(0.001)
                running.difference_update(taken)
                await client.done([Completion(hold) for hold in holds])

        await asyncio.gather(*(work(client, what) for client in (one, other) for what in (WEB, AUDIT) * 2))
        assert sorted(runs) == sorted((uid, what) for uid in uids for what in (WEB, AUDIT))

    @two_clients
    async def test_tokens_rise(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that an object's fencing token increases with each dequeue, whether the previous worker finished or died.
        """
        tokens = []
        for client, controller in ((one, WEB), (other, AUDIT), (other, WEB), (one, AUDIT)) * 2:
            await client.put([entry("a", controller=controller)])
            (hold,) = await take(client, controller=controller)
            tokens.append(hold.token)
            if len(tokens) % 3:
                await client.done([Completion(hold)])
            else:
                await lose(client, hold)
                await other.cancel([hold.entry.key])
        assert tokens == sorted(set(tokens))

    @two_clients
    async def test_a_lost_run_comes_back(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that a dead worker's queue item is requeued exactly once, and merged with any newer item for that object.
        """
        await one.put([entry("a", attempt=3, generation=1), entry("b")])
        (lost,) = await take(one, 1, hold=0.1)
        (kept,) = await take(one, 1)
        await other.put([entry("a", LONG, triggers={Trigger.MANUAL})])

        async def reclaim() -> list[Entry]:
            back = await asyncio.gather(*(client.reclaim(lambda _: HOUR) for client in (one, other) * 3))
            return [entry for entries in back for entry in entries]

        (back,) = await eventually(reclaim)
        assert (back.request.key, back.expirations) == (lost.entry.request.key, 1)
        (again,) = await take(other)
        facts = (again.entry.expirations, again.entry.request.attempt, again.entry.request.triggers)
        assert facts == (1, 3, frozenset({Trigger.MODIFIED, Trigger.MANUAL}))
        assert await reclaim() == []
        assert list(await one.extend([kept], LONG)) == []

    @two_clients
    async def test_a_run_that_is_always_lost_has_to_wait(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that a queue item is delayed after five workers in a row died processing it.

        A completed reconcile resets that count.
        """
        await one.put([entry("a")])
        for client in (one, other) * 2:
            (hold,) = await take(client)
            await lose(other, hold)
        (hold,) = await take(one)
        await one.done([Completion(hold, entry("a"))])
        for number in range(1, 6):
            (hold,) = await take(other)
            assert (await lose(one, hold, lambda entry: entry.expirations * LONG)).expirations == number
        assert await take(one) == []
        (waiting,) = await other.waiting()
        assert waiting.entry.request.triggers == {Trigger.MODIFIED, Trigger.RETRY}
        assert 4 * LONG < waiting.entry.request.due <= 5 * LONG + TOLERANCE

    @two_clients
    async def test_who_has_lost_an_object_changes_nothing(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that `extend` and `done` tell a timed-out worker that it lost its item, and don't affect the next worker.
        """
        await one.put([entry("a"), entry("b")])
        old, kept = sorted(await take(one), key=lambda hold: hold.entry.request.key)
        await one.extend([old], 0.0)
        assert list(await one.extend([old, kept], LONG)) == [old]
        await eventually(lambda: other.reclaim(lambda _: HOUR))
        (new,) = await take(other)
        assert list(await one.extend([old, kept], LONG)) == [old]
        assert list(await one.done([Completion(old, entry("a", name="wrong")), Completion(kept)])) == [old]
        (waiting,) = await other.waiting()
        assert (waiting.entry.name, waiting.holder) == ("name-of-a", "tests")
        assert list(await other.done([Completion(new)])) == []
        assert list(await one.waiting()) == []


_LETTERS = "a\"b\\c'd:e/f {g} %h $1 é漢🙂 \n|*?[i]"


class QueueBackendConformance(HoldConformance, HistoryConformance):
    """
    Test a custom shared queue backend against the `QueueBackend` protocol.

    Subclass it in a pytest file and implement `make_backend`. Each inherited test checks one guarantee.

    ```python
    from opkit.shared_queue import from_url
    from opkit.testing import QueueBackendConformance


    class TestRedisBackend(QueueBackendConformance):
        def make_backend(self, name):
            return from_url("redis://localhost", name=name)
    ```
    """

    @two_clients
    async def test_an_entry_comes_out_once_with_all_that_it_says(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that an item enqueued by one client is dequeued by another, exactly once and with all fields unchanged.
        """
        assert await take(other) == []
        since = time.monotonic()
        put = entry("a", -5.0, triggers=(Trigger.RETRY, Trigger.POLL), attempt=3, generation=7, retry_due=HOUR)
        put.request.backoff_shortened, put.request.conflicts, put.expirations = True, 2, 4
        await one.put([put, entry("b", controller=AUDIT), entry("c", resource="others.example.com")])
        (hold,) = await take(other)
        check_same(hold.entry, put, since)
        assert await take(other) == await take(one) == []

    @two_clients
    async def test_entries_for_one_place_are_merged(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that queue items for the same object and controller are merged as `opkit.shared_queue.merge_entries` does.
        """
        since = time.monotonic()
        await one.put([entry(uid, **waiting) for uid, (waiting, _) in MERGED.items()])
        await other.put([entry(uid, **arriving) for uid, (_, arriving) in MERGED.items()])
        await self._check_merged(one, since)

    @two_clients
    async def test_what_follows_a_run_is_merged(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that a retry or requeue passed to `done` is merged with any item enqueued for the object during its
        reconcile.
        """
        await one.put([entry(uid) for uid in MERGED])
        holds = {hold.entry.request.key: hold for hold in await take(one)}
        since = time.monotonic()
        await other.put([entry(uid, **waiting) for uid, (waiting, _) in MERGED.items()])
        ends = [Completion(holds[uid], entry(uid, **arriving)) for uid, (_, arriving) in MERGED.items()]
        assert list(await one.done(ends)) == []
        await self._check_merged(other, since)

    async def _check_merged(self, backend: QueueBackend, since: float) -> None:
        found = {waiting.entry.request.key: waiting.entry for waiting in await backend.waiting()}
        assert found.keys() == MERGED.keys()
        for uid, (waiting, arriving) in MERGED.items():
            check_same(found[uid], merge_entries(entry(uid, **waiting), entry(uid, **arriving)), since)

    @two_clients
    async def test_nothing_is_lost_where_two_put_at_once(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that items enqueued concurrently for the same object and controller are merged without losing a trigger.
        """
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
    async def test_the_most_urgent_come_first(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that `take` returns changed objects first, then those from an initial list, then resyncs, each oldest
        first.
        """
        resync = {Trigger.RESYNC}
        await one.put([entry("f", -50, triggers=resync), entry("d", -40, low_priority=True), entry("b", -20)])
        await one.put([entry("e", -30, low_priority=True), entry("a", -30), entry("g", -5, triggers=resync)])
        await one.put([entry("c", -10), entry("h", HOUR)])
        assert [uids_of(await take(client, 3)) for client in (other, one, other)] == [list("abc"), list("def"), ["g"]]

    @two_clients
    async def test_each_priority_can_be_taken_alone(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that `take`, if it has the optional `low_limit`, claims that many low-priority items, oldest first.
        """
        if "low_limit" not in signature_of(other.take).parameters:
            return
        take_split: Callable[..., Awaitable[Any]] = other.take

        async def split(limit: int, low_limit: int) -> tuple[list[str], float | None]:
            taken = await take_split(KIND, WEB, limit, holder="tests", hold=LONG, low_limit=low_limit)
            return uids_of(taken.claims), taken.next_in

        await one.put([entry("a", -30), entry("b", -20), entry("c", -10), entry("later", LONG)])
        await one.put([entry("x", -50, low_priority=True), entry("y", -40, triggers={Trigger.RESYNC})])
        await one.put([entry("z", -35, low_priority=True), entry("last", -5, low_priority=True)])
        assert (await split(1, 2))[0] == ["a", "x", "y"]
        assert (await split(0, 1))[0] == ["z"]
        uids, next_in = await split(5, 0)
        assert uids == ["b", "c"]
        assert next_in is not None and 0 < next_in <= LONG + TOLERANCE
        assert (await split(5, 5))[0] == ["last"]

    @two_clients
    async def test_nothing_comes_out_before_it_is_due(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that no item is dequeued before it is due, and that `next_in` is the time until the controller's next
        item.
        """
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
    async def test_a_cancelled_entry_is_gone(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that `cancel` removes only the given controller's waiting item, and does not affect a running reconcile.
        """
        places = [EntryKey(KIND, WEB, uid) for uid in ("a", "b", "unknown")]
        await one.put([entry("a"), entry("a", controller=AUDIT), entry("b", -1.0)])
        (hold,) = await take(one, 1)
        await other.put([entry("b", triggers={Trigger.MANUAL})])
        await other.cancel(places)
        assert await take(one) == []
        assert list(await one.done([Completion(hold, entry("b"))])) == []
        assert [next(iter(held.entry.request.triggers)) for held in await take(other)] == [Trigger.MODIFIED]
        assert uids_of(await take(other, controller=AUDIT)) == ["a"]

    @two_clients
    async def test_a_wait_ends_with_news(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that `wait` returns when an item has been added, requeued or unblocked since the client's last `take`.
        """
        changes: list[tuple[str | None, Callable[[Claim], Awaitable[object]]]] = [
            (None, lambda _: other.put([entry("a")])),
            (None, lambda _: one.put([entry("a")])),
            (WEB, lambda held: other.done([Completion(held, entry("a"))])),
            (WEB, lambda held: lose(other, held)),
            (AUDIT, lambda held: other.done([Completion(held)])),
        ]
        for is_waiting in (False, True):
            for holder, change in changes:
                held = Claim(entry("none"), 0)
                if holder is not None:
                    await other.put([entry("a", controller=holder)])
                    (held,) = await take(other, controller=holder)
                if holder == AUDIT:
                    await other.put([entry("a")])
                assert await take(one) == []
                if is_waiting:
                    hearing = asyncio.create_task(self._wait_and_take(one))
                    await asyncio.sleep(0.05)
                    await change(held)
                    (hold,) = await hearing
                else:
                    await change(held)
                    (hold,) = await self._wait_and_take(one)
                await one.done([Completion(hold)])

    async def _wait_and_take(self, backend: QueueBackend) -> list[Claim]:
        async with asyncio.timeout(20):
            while True:
                await backend.wait(KIND, WEB, HOUR)
                await asyncio.sleep(0)  # let the timeout fire, in case `wait` returns without blocking
                if holds := await take(backend):
                    return holds

    @two_clients
    async def test_a_wait_lasts(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that `wait` blocks while the queue is unchanged. It may return early, but not so often that workers
        busy-loop.
        """
        await other.put([entry("a", LONG)])
        started, rounds = time.monotonic(), 0
        while time.monotonic() - started < 0.5:
            assert await take(one) == []
            await one.wait(KIND, WEB, 0.2)
            rounds += 1
        assert rounds < 20

    @two_clients
    async def test_others_see_what_waits(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that `waiting` filters and sorts the queue's items, in-progress ones first, and that `counts` is correct.
        """
        elsewhere = "others.example.com"
        await one.put([entry("a"), entry("b", HOUR), entry("c", -5.0, low_priority=True), entry("d", LONG)])
        await one.put([entry("b", -9.0, controller=AUDIT), entry("b", 1 + LONG, resource=elsewhere)])
        (hold,) = await take(one, 1)
        await one.put([entry("a", 2 * LONG)])
        found = await other.waiting()
        assert [found.entry.key for found in found] == [
            hold.entry.key,
            EntryKey(KIND, AUDIT, "b"),
            *(EntryKey(KIND, WEB, uid) for uid in "cd"),
            EntryKey(elsewhere, WEB, "b"),
            *(EntryKey(KIND, WEB, uid) for uid in "ab"),
        ]
        assert [(one.holder, one.expires_in is None) for one in found] == [("tests", False)] + [(None, True)] * 6
        assert 0 < (found[0].expires_in or 0) <= LONG + TOLERANCE
        assert [one.entry.key for one in await other.waiting(limit=2)] == [one.entry.key for one in found[:2]]
        assert [one.entry.key for one in await other.waiting(elsewhere)] == [EntryKey(elsewhere, WEB, "b")]
        assert [one.entry.controller for one in await other.waiting(KIND, "b")] == [AUDIT, WEB]
        assert await other.counts() == {
            (KIND, WEB): Counts(due=1, scheduled=3, claimed=1),
            (KIND, AUDIT): Counts(due=1),
            (elsewhere, WEB): Counts(scheduled=1),
        }

    @two_clients
    async def test_names_have_any_letters(self, one: QueueBackend, other: QueueBackend) -> None:
        """
        Check that resource, controller and object names may contain any characters, without collisions in storage keys.
        """
        put = entry(_LETTERS, resource=_LETTERS, controller=_LETTERS, name=_LETTERS, namespace=_LETTERS)
        await one.put([put])
        since = time.monotonic()
        (hold,) = await take(other, resource=_LETTERS, controller=_LETTERS)
        check_same(hold.entry, put, since)
        await other.done([Completion(hold, put)])
        assert len(await one.waiting(_LETTERS, _LETTERS)) == 1
        await one.cancel([put.key])
        assert list(await other.waiting()) == []
        for mark in ":/|, \n\t.-_\x1f":
            await one.put([entry(mark, resource=f"x{mark}y", controller="z")])
            await one.put([entry(mark, resource="x", controller=f"y{mark}z", namespace=None)])
            (hold,) = await take(other, resource="x", controller=f"y{mark}z")
            assert hold.entry.namespace is None
            assert uids_of(await take(other, resource=f"x{mark}y", controller="z")) == [mark]

    @two_clients
    async def test_the_identity_stays_while_nothing_is_lost(self, one: QueueBackend, other: QueueBackend) -> None:
        """Check that `identity` returns the same queue ID to all clients, also after the queue has become empty."""
        identity = await one.identity()
        assert identity == await other.identity() != ""
        await one.put([entry("a")])
        assert identity == await other.identity()
        await one.done([Completion(hold) for hold in await take(one)])
        assert [await client.identity() for client in (one, other)] == [identity] * 2

    @two_clients
    async def test_calls_may_be_repeated(self, one: QueueBackend, other: QueueBackend) -> None:
        """Check that queue operations are idempotent, so that a client can retry after a lost response."""
        backoff = entry("a", HOUR, triggers={Trigger.RETRY}, attempt=4, generation=1)
        change = entry("a", generation=1)
        await one.put([backoff])
        since = time.monotonic()
        for _ in range(2):
            await one.put([change])
        (hold,) = await take(one)
        check_same(hold.entry, merge_entries(backoff, change), since)
        ends = [Completion(hold, entry("a"))]
        assert [list(await one.extend([hold], LONG)) for _ in range(2)] == [[], []]
        assert list(await one.done(ends)) == []
        (new,) = await take(other)
        assert list(await one.done(ends)) == [hold]
        assert await take(one) == []
        assert list(await other.done([Completion(new)])) == []
        assert list(await other.waiting()) == []

    @two_clients
    async def test_nothing_is_a_batch_too(self, one: QueueBackend, other: QueueBackend) -> None:
        """Check that the queue's batch operations work with no items and with thousands."""
        await one.put([])
        await one.cancel([])
        assert [list(await one.extend([], LONG)), list(await one.done([]))] == [[], []]
        await one.put([entry(f"u{number}", number - HOUR) for number in range(3000)])
        holds = await take(other, 3000)
        assert uids_of(holds) == [f"u{number}" for number in range(3000)]
        assert list(await other.extend(holds, LONG)) == []
        assert list(await other.done([Completion(hold, entry(hold.entry.request.key, HOUR)) for hold in holds])) == []
        await one.cancel([hold.entry.key for hold in holds[1:]])
        assert await one.counts() == {(KIND, WEB): Counts(scheduled=1)}
