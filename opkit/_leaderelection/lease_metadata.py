"""
Notes: what the members of a ring tell each other by the labels and annotations of their Leases.

Takes and gives bodies of Leases; knows all names that stand in them. Never decides what to tell.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping

from opkit._core.api.body import Raw, metadata
from opkit._core.sharding import ShardLayout, parse_ranges, ranges
from opkit._leaderelection.record import note_of

RING = "opkit/ring"
"""The label of all Leases of a ring."""

# What a member says of itself: how it puts objects into slots, what it has handlers for, which map it has acted on, in
# which slots that it has lost something still runs, where it takes triggers, and that it is on its way out.
_LAYOUT, _SERVES, _SEEN, _KEEPS = "opkit/layout", "opkit/serves", "opkit/seen-map", "opkit/keeps"
_ADDRESS, _LEAVING = "opkit/address", "opkit/leaving"

_LONGEST_LABEL = 63


def labels(ring: str) -> dict[str, str]:
    """The label of the Leases of this ring."""
    if len(ring) > _LONGEST_LABEL:
        ring = f"{ring[:50]}-{hashlib.sha256(ring.encode()).hexdigest()[:12]}"
    return {RING: ring}


def selector(ring: str) -> str:
    """The label selector for all Leases of this ring."""
    return ",".join(f"{key}={value}" for key, value in labels(ring).items())


def noted(body: Raw, notes: Mapping[str, str | None], labels: Mapping[str, str]) -> Raw:
    """The Lease with these annotations and labels beside those of others; `None` removes one."""
    meta = metadata(body)
    given = {**(meta.get("annotations") or {}), **notes}
    annotations = {key: value for key, value in given.items() if value is not None}
    return {
        **body,
        "metadata": {**meta, "annotations": annotations, "labels": {**(meta.get("labels") or {}), **labels}},
    }


def of_member(
    layout: ShardLayout,
    serves: Collection[str],
    seen: str | None,
    keeps: Collection[int],
    *,
    is_leaving: bool,
    address: str | None,
) -> dict[str, str | None]:
    """All that a member tells."""
    return {
        _LAYOUT: str(layout),
        _SERVES: ",".join(sorted(serves)),
        _SEEN: seen,
        _KEEPS: ranges(keeps) or None,
        _ADDRESS: address,
        _LEAVING: "true" if is_leaving else None,
    }


def layout_of(body: Raw | None) -> str | None:
    return note_of(body, _LAYOUT)


def serves_of(body: Raw | None) -> frozenset[str]:
    return frozenset(filter(None, (note_of(body, _SERVES) or "").split(",")))


def seen_map_of(body: Raw | None) -> str | None:
    """The version of the map that this member has acted on."""
    return note_of(body, _SEEN)


def keeps_of(body: Raw | None) -> frozenset[int]:
    """The slots in which something of this member still runs, though they are not its own any more."""
    try:
        return parse_ranges(note_of(body, _KEEPS) or "")
    except ValueError:
        return frozenset()  # edited by hand: what it keeps is known again with its next renewal


def address_of(body: Raw | None) -> str | None:
    return note_of(body, _ADDRESS)


def is_leaving(body: Raw | None) -> bool:
    return note_of(body, _LEAVING) is not None
