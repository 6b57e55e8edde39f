"""
Failures: what is wrong, with the objects that fail for it.

Takes an operator; gives each way in which runs fail once, however many objects it has hit. Messages that differ only in
words with digits are one way: those are times, counters and the names of what is made anew for each try.
"""

from __future__ import annotations

import asyncio
import itertools
from typing import TYPE_CHECKING, Any

from opkit._endpoints.status.controllers import AtWork, at_work
from opkit._endpoints.status.objects import row, way_id

if TYPE_CHECKING:
    from opkit._runtime.operator import Operator

NAMED = 5
"""Objects that stand for all that fail in one way."""

WAYS = 50
"""Ways that are told: nobody reads more, and each of them costs the loop, and a page, its objects."""

# Of each controller so many objects are looked at: an outage can hit all that there are.
_MOST = 5000

# So many of them before the loop may do something else.
_SLICE = 500


async def failures(operator: Operator) -> list[dict[str, Any]]:
    """
    The ways in which most objects fail, the most frequent first.

    `id` names it in a query for its objects. `count` is at least so many: of 5,000 objects that fail in a controller.
    """
    found = [(one, *way) for one in at_work(operator) for way in (await _ways(one)).items()]
    found.sort(key=lambda way: -len(way[2]))
    return [_way(*way, operator) for way in found[:WAYS]]


async def _ways(one: AtWork) -> dict[str, list[str]]:
    """The objects (UIDs) that fail in a controller, by the ids of their ways."""
    failing, ways = one.controller.results.failing, dict[str, list[str]]()
    for number, (uid, message) in enumerate(list(itertools.islice(failing.items(), _MOST))):
        if number % _SLICE == _SLICE - 1:
            await asyncio.sleep(0)
        ways.setdefault(way_id(message), []).append(uid)
    return ways


def _way(one: AtWork, id: str, uids: list[str], operator: Operator) -> dict[str, Any]:
    bodies = ((uid, one.body(uid)) for uid in uids)
    rows = [row(one, uid, raw, operator.clock) for uid, raw in itertools.islice(bodies, NAMED) if raw is not None]
    message = one.controller.results.failing.get(uids[0], "")
    return {"controller": one.name, "id": id, "message": message, "count": len(uids), "objects": rows}
