"""
Holds: the promises of a shared queue about objects that somebody runs, as tests.

A part of `opkit.testing.BacklogConformance`.
"""

from __future__ import annotations

import asyncio

from opkit._core.reconcile.triggers import Trigger
from opkit.backlog import Backlog, End, Entry
from opkit.testing._conformance.backlog_tools import (
    AUDIT,
    HOUR,
    KIND,
    LONG,
    TOLERANCE,
    WEB,
    BacklogSuite,
    entry,
    eventually,
    lose,
    take,
    two_clients,
    uids_of,
)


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
