"""
Records: what a Lease says of its holder.

Takes the body of a Lease; gives a value that can be compared, and bodies that say something else and leave alone what
others have put there. Times in it are text: another clock's stamps are compared for equality, and never subtracted.
"""

from __future__ import annotations

import dataclasses
import datetime

from opkit._core.api.body import Raw, metadata

PLACE = "opkit/holder"
"""The annotation that tells the pod and the container of the holder, by what no other pod can have."""

MAP = "opkit/map"
"""The annotation with the parts of a ring: who has it is held by several replicas at once."""


@dataclasses.dataclass(frozen=True, slots=True)
class LeaseRecord:
    """Who holds a Lease, and since when. Two that are equal are one and the same write."""

    holder: str = ""
    """Empty: nobody does."""
    renewed: str | None = None
    acquired: str | None = None
    transitions: int = 0
    duration: float = 0.0
    """Seconds after which a holder that does not renew may be succeeded."""

    @classmethod
    def of(cls, body: Raw | None) -> LeaseRecord:
        """What this Lease says; that nobody holds it, if there is none."""
        spec = (body or {}).get("spec") or {}
        return cls(
            holder=spec.get("holderIdentity") or "",
            renewed=spec.get("renewTime"),
            acquired=spec.get("acquireTime"),
            transitions=spec.get("leaseTransitions") or 0,
            duration=float(spec.get("leaseDurationSeconds") or 0),
        )

    def put_into(self, body: Raw) -> Raw:
        """The same Lease with this record in it. Labels, annotations and other fields of its spec are as they were."""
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
    """A time of day as servers write it into Leases, so that it comes back as it was sent."""
    return moment.astimezone(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def note_of(body: Raw | None, annotation: str) -> str | None:
    """What stands in an annotation of a Lease; `None` if nothing does."""
    return (metadata(body or {}).get("annotations") or {}).get(annotation) or None


def place_of(body: Raw | None) -> str | None:
    """Where the holder runs, if it has said so."""
    return note_of(body, PLACE)


def version_of(body: Raw) -> int | None:
    """
    The resourceVersion as a number: of two writes the later one has the greater. `None` if the server's are none.

    Since Kubernetes 1.35 that is a promise for all built-in kinds (KEP-5504); it was so before.
    """
    version = metadata(body).get("resourceVersion")
    return int(version) if isinstance(version, str) and version.isascii() and version.isdigit() else None


def empty_lease(name: str, namespace: str) -> Raw:
    """A Lease that says nothing yet."""
    return {
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": name, "namespace": namespace},
    }
