"""
What the tests of backlogs are made of: entries, clients and how they are compared.

Takes an author's suite (`BacklogSuite`) and gives each test two clients of the same data, in an event loop of its own.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
import uuid
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Any, TypeVar

from opkit._core.reconcile.triggers import Trigger
from opkit.backlog import Backlog, Entry, Hold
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
