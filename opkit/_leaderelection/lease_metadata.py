"""Read and write the Lease labels and annotations through which sharded replicas communicate."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping

from opkit._core.api.body import Raw, metadata
from opkit._core.sharding import ShardLayout, parse_ranges, ranges
from opkit._leaderelection.record import annotation_of

GROUP_LABEL = "opkit/ring"
"""The key of the label that is on all Leases of one sharded operator, with the election's Lease name as value."""

# A replica publishes its shard layout, its resources, the shard map that it has acknowledged, the lost shards that it
# is still reconciling, its trigger address, and whether it is shutting down.
_LAYOUT, _SERVES, _SEEN, _KEEPS = "opkit/layout", "opkit/serves", "opkit/seen-map", "opkit/keeps"
_ADDRESS, _LEAVING = "opkit/address", "opkit/leaving"

_LONGEST_LABEL = 63


def labels(election: str) -> dict[str, str]:
    """Return the labels that mark the Leases of one operator's sharded replicas, given the election's Lease name."""
    if len(election) > _LONGEST_LABEL:
        election = f"{election[:50]}-{hashlib.sha256(election.encode()).hexdigest()[:12]}"
    return {GROUP_LABEL: election}


def selector(election: str) -> str:
    """Return the label selector for the Leases of one operator's sharded replicas, given the election's Lease name."""
    return ",".join(f"{key}={value}" for key, value in labels(election).items())


def with_metadata(body: Raw, notes: Mapping[str, str | None], labels: Mapping[str, str]) -> Raw:
    """Return a Lease with these annotations and labels merged in. The value `None` removes an annotation."""
    meta = metadata(body)
    given = {**(meta.get("annotations") or {}), **notes}
    annotations = {key: value for key, value in given.items() if value is not None}
    return {
        **body,
        "metadata": {**meta, "annotations": annotations, "labels": {**(meta.get("labels") or {}), **labels}},
    }


def replica_annotations(
    layout: ShardLayout,
    serves: Collection[str],
    seen: str | None,
    draining: Collection[int],
    *,
    is_leaving: bool,
    address: str | None,
) -> dict[str, str | None]:
    """Return the annotations that a sharded replica publishes on its own Lease."""
    return {
        _LAYOUT: str(layout),
        _SERVES: ",".join(sorted(serves)),
        _SEEN: seen,
        _KEEPS: ranges(draining) or None,
        _ADDRESS: address,
        _LEAVING: "true" if is_leaving else None,
    }


def layout_of(body: Raw | None) -> str | None:
    return annotation_of(body, _LAYOUT)


def serves_of(body: Raw | None) -> frozenset[str]:
    return frozenset(filter(None, (annotation_of(body, _SERVES) or "").split(",")))


def acknowledged_map_of(body: Raw | None) -> str | None:
    """Return the version of the shard map that a replica has acknowledged in its Lease."""
    return annotation_of(body, _SEEN)


def draining_shards_of(body: Raw | None) -> frozenset[int]:
    """Return the reassigned shards whose objects a replica is still reconciling, according to its Lease."""
    try:
        return parse_ranges(annotation_of(body, _KEEPS) or "")
    except ValueError:
        return frozenset()  # edited manually; the next renewal restores it


def address_of(body: Raw | None) -> str | None:
    return annotation_of(body, _ADDRESS)


def is_leaving(body: Raw | None) -> bool:
    return annotation_of(body, _LEAVING) is not None
