"""
Read and write a Lease: the holder record in its spec, and the metadata through which sharded replicas communicate.

Timestamps stay strings. They come from other clocks, so they are only compared for equality.
"""

import dataclasses
import datetime
import hashlib
from collections.abc import Collection, Mapping

from opkit._core.api.body import Raw, metadata
from opkit._core.api.marks import (
    ADDRESS_ANNOTATION,
    DRAINING_ANNOTATION,
    HOLDER_ANNOTATION,
    LAYOUT_ANNOTATION,
    LEAVING_ANNOTATION,
    RING_LABEL,
    SEEN_MAP_ANNOTATION,
    SERVES_ANNOTATION,
)
from opkit._core.sharding import ShardLayout, parse_ranges, ranges

_LONGEST_LABEL = 63


@dataclasses.dataclass(frozen=True, slots=True)
class LeaseRecord:
    """Represent the holder and timestamps in a Lease's spec. Equal records come from the same write."""

    holder: str = ""
    """The holder identity, or an empty string if the Lease is free."""
    renewed: str | None = None
    acquired: str | None = None
    transitions: int = 0
    duration: float = 0.0
    """The seconds after a renewal at which the Lease expires."""

    @classmethod
    def of(cls, body: Raw | None) -> LeaseRecord:
        """Read the holder and timestamps from a Lease's spec. A missing Lease has no holder."""
        spec = (body or {}).get("spec") or {}
        return cls(
            holder=spec.get("holderIdentity") or "",
            renewed=spec.get("renewTime"),
            acquired=spec.get("acquireTime"),
            transitions=spec.get("leaseTransitions") or 0,
            duration=float(spec.get("leaseDurationSeconds") or 0),
        )

    def put_into(self, body: Raw) -> Raw:
        """Return a copy of a Lease with this holder and these timestamps in its spec, keeping all other fields."""
        spec = {
            **(body.get("spec") or {}),
            "holderIdentity": self.holder,
            "renewTime": self.renewed,
            "acquireTime": self.acquired,
            "leaseTransitions": self.transitions,
            "leaseDurationSeconds": int(self.duration),
        }
        return {**body, "spec": spec}


def stamp(moment: datetime.datetime) -> str:
    """Format a Lease timestamp exactly as the API server does, so that the server returns the same string."""
    return moment.astimezone(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def annotation_of(body: Raw | None, annotation: str) -> str | None:
    """Return an annotation of a Lease, or `None` if it is missing or empty."""
    return (metadata(body or {}).get("annotations") or {}).get(annotation) or None


def holder_container_of(body: Raw | None) -> str | None:
    """Return the holder's pod UID and container name, if it has published them."""
    return annotation_of(body, HOLDER_ANNOTATION)


def version_of(body: Raw) -> int | None:
    """
    Return the resourceVersion as a number, or `None` if it is not numeric.

    Later writes have greater numbers. Kubernetes 1.35 guarantees this for built-in kinds (KEP-5504), and earlier
    versions behave the same.
    """
    version = metadata(body).get("resourceVersion")
    return int(version) if isinstance(version, str) and version.isascii() and version.isdigit() else None


def empty_lease(name: str, namespace: str) -> Raw:
    return {
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": name, "namespace": namespace},
    }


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
