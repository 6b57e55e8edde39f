"""
Backlogs: what every engine of a shared queue has to keep, as tests that it can inherit.

    class TestMyBacklog(BacklogConformance):
        def make_backlog(self, name):
            return MyBacklog("myengine://localhost", name=name)

The protocol itself is `opkit.backlog.Backlog`. Time is that of the engine; no test fails because a machine is slow.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable

from opkit._core.reconcile.triggers import Trigger
from opkit.backlog import Backlog, Counts, End, Hold, Place, merge_entries
from opkit.testing._conformance.backlog_histories import HistoryConformance
from opkit.testing._conformance.backlog_holds import HoldConformance
from opkit.testing._conformance.backlog_tools import (
    AUDIT,
    HOUR,
    KIND,
    LONG,
    MERGED,
    TOLERANCE,
    WEB,
    check_same,
    entry,
    eventually,
    lose,
    take,
    two_clients,
    uids_of,
)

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
