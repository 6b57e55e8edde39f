"""
Replicas as text: who works, and who has which part of the objects.

Takes what `opkit._leaderelection.overview` gives; gives lines for a terminal. Pure.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from typing import Any

from opkit._endpoints.status.formatting import duration, moment, one_line, table

_HEAD = ("MEMBER", "SLOTS", "RENEWED", "")


def shown(found: dict[str, Any]) -> Iterator[str]:
    """Who works."""
    where = f"{found['namespace']}/{found['lease']}"
    yield from _leader(where, found) if found["mode"] == "single" else _ring(where, found)


def _leader(where: str, found: dict[str, Any]) -> Iterator[str]:
    if found["holder"] is None:
        yield f"Nobody holds the Lease {where}: no replica is ready to work."
    else:
        since = f" since {moment(datetime.datetime.fromisoformat(found['since']))}" if found["since"] else ""
        yield f"{one_line(found['holder'])} holds the Lease {where}{since}."
    if found["silent"]:
        yield (
            f"It was last renewed {duration(found['age'])} ago and is free since, as it lasts for "
            f"{duration(found['duration'])}: no replica runs, or none reaches the API server."
        )
    elif found["age"] is not None:
        yield f"It was renewed {duration(found['age'])} ago, and has changed hands {found['transitions']} times."


def _ring(where: str, found: dict[str, Any]) -> Iterator[str]:
    if found["problem"] is not None:
        yield f"The map of the ring {where} can't be used: {found['problem']}. The members write another one."
    elif found["epoch"] is None:
        yield f"The ring {where} has no map yet."
    else:
        yield f"The ring {where} has {found['slots']} slots by {found['by']}. This is its map number {found['epoch']}."
    if found["members"]:
        yield table([_HEAD, *map(_member, found["members"])])
    for one in found["handovers"]:
        yield f"The slots {one['slots']} go from {one['from']} to {one['to']}, as soon as nothing runs in them."


def _member(one: dict[str, Any]) -> tuple[str, ...]:
    states = {
        "has no Lease": one["renewed"] is None,
        "silent: others will take its slots": one["silent"],
        "joins with the next map": one["joins"],
        "leaves": one["leaves"],
        "has not acted on the map yet": not one["joins"] and not one["up_to_date"],
    }
    age = f"{duration(one['age'])} ago" if one["age"] is not None else "-"
    return one_line(one["pod"]), str(one["count"]), age, "; ".join(state for state, is_so in states.items() if is_so)


def shown_owner(found: dict[str, Any]) -> Iterator[str]:
    """Who has an object."""
    what = f"{found['resource']} {found['object']}"
    if found["owner"] is None:
        yield f"No replica has {what}."
        return
    yield f"{one_line(found['owner'])} has {what}" + (f" (slot {found['slot']})." if found["slot"] is not None else ".")
    if found["waits_for"] is not None:
        yield f"It waits until {one_line(found['waits_for'])} has finished what runs in that slot."
