"""
Group failing objects by error message.

Messages that differ only in words with digits (times, counters and generated names) belong to one group.
"""

import asyncio
import itertools
from typing import Any

from opkit._endpoints.status.objects import Listing, group_id, listings
lazy from opkit._runtime.operator import Operator

MAX_EXAMPLES = 5
"""The number of example objects listed for each error message."""

MAX_GROUPS = 50
"""The maximum number of distinct error messages reported, which bounds the work for the event loop and the web UI."""

# The maximum number of objects examined per controller, since an outage can make all of them fail.
_MAX_OBJECTS = 5000

# The number of objects examined before yielding to the event loop.
_SLICE = 500


async def failures(operator: Operator) -> list[dict[str, Any]]:
    """
    Return the failing objects grouped by error message, largest group first.

    A group's `id` can be passed to `/api/v1/objects?way=` to list its objects. Its `count` is a lower bound if the
    controller has over 5,000 failing objects. Its `message` is the first object's, and `varies` says whether another
    object's differs.
    """
    found = [(listing, *group) for listing in listings(operator) for group in (await _groups(listing)).items()]
    found.sort(key=lambda group: -len(group[2]))
    return [_group(*group) for group in found[:MAX_GROUPS]]


async def _groups(listing: Listing) -> dict[str, list[str]]:
    """Return the UIDs of a controller's failing objects, grouped by the hash of their error message."""
    groups = dict[str, list[str]]()
    for number, (uid, message) in enumerate(list(itertools.islice(listing.failing.items(), _MAX_OBJECTS))):
        if number % _SLICE == _SLICE - 1:
            await asyncio.sleep(0)
        groups.setdefault(group_id(message), []).append(uid)
    return groups


def _group(listing: Listing, id: str, uids: list[str]) -> dict[str, Any]:
    rows = [row for uid in uids[:MAX_EXAMPLES] if (row := listing.row(uid, None)) is not None]
    message = listing.failing.get(uids[0], "")
    return {
        "controller": listing.name,
        "id": id,
        "message": message,
        "varies": any(listing.failing.get(uid, message) != message for uid in uids),
        "count": len(uids),
        "objects": rows,
    }
