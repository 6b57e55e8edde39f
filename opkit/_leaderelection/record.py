"""
Read and write the holder record in a Lease's spec.

Timestamps stay strings. They come from other clocks, so they are only compared for equality.
"""

import dataclasses
import datetime

from opkit._core.api.body import Raw, metadata
from opkit._core.api.marks import (
    HOLDER_ANNOTATION,
)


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
    """Return a Lease body without a spec."""
    return {
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": name, "namespace": namespace},
    }
