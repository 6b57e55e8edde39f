"""Read and write the Lease labels and annotations through which sharded replicas communicate."""

import hashlib
from collections.abc import Collection, Mapping

from opkit._core.api.body import Raw, metadata
from opkit._core.api.marks import (
    ADDRESS_ANNOTATION,
    DRAINING_ANNOTATION,
    LAYOUT_ANNOTATION,
    LEAVING_ANNOTATION,
    RING_LABEL,
    SEEN_MAP_ANNOTATION,
    SERVES_ANNOTATION,
)
from opkit._core.sharding import ShardLayout, parse_ranges, ranges
from opkit._leaderelection.record import annotation_of

_LONGEST_LABEL = 63


def labels(election: str) -> dict[str, str]:
    """Return the labels that mark the Leases of one operator's sharded replicas, given the election's Lease name."""
    if len(election) > _LONGEST_LABEL:
        election = f"{election[:50]}-{hashlib.sha256(election.encode()).hexdigest()[:12]}"
    return {RING_LABEL: election}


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
        LAYOUT_ANNOTATION: str(layout),
        SERVES_ANNOTATION: ",".join(sorted(serves)),
        SEEN_MAP_ANNOTATION: seen,
        DRAINING_ANNOTATION: ranges(draining) or None,
        ADDRESS_ANNOTATION: address,
        LEAVING_ANNOTATION: "true" if is_leaving else None,
    }


def layout_of(body: Raw | None) -> str | None:
    return annotation_of(body, LAYOUT_ANNOTATION)


def serves_of(body: Raw | None) -> frozenset[str]:
    return frozenset(filter(None, (annotation_of(body, SERVES_ANNOTATION) or "").split(",")))


def acknowledged_map_of(body: Raw | None) -> str | None:
    """Return the version of the shard map that a replica has acknowledged in its Lease."""
    return annotation_of(body, SEEN_MAP_ANNOTATION)


def draining_shards_of(body: Raw | None) -> frozenset[int]:
    """Return the reassigned shards whose objects a replica is still reconciling, according to its Lease."""
    try:
        return parse_ranges(annotation_of(body, DRAINING_ANNOTATION) or "")
    except ValueError:
        return frozenset()  # edited manually; the next renewal restores it


def address_of(body: Raw | None) -> str | None:
    return annotation_of(body, ADDRESS_ANNOTATION)


def is_leaving(body: Raw | None) -> bool:
    return annotation_of(body, LEAVING_ANNOTATION) is not None
