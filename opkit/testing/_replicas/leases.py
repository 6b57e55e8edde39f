"""Leases in the hands of a person with kubectl, who may do anything to them at any time."""

from __future__ import annotations

from typing import Any

from opkit.testing._cluster_edits import ClusterEdits

_LEASES = "leases"


class Lease:
    """One Lease, by its name: it need not be there."""

    def __init__(self, cluster: ClusterEdits, name: str, namespace: str) -> None:
        self._cluster = cluster
        self._reference = (_LEASES, name, namespace)

    @property
    def holder(self) -> str:
        """Who holds it; empty if nobody does, or if it is not there."""
        if not self._cluster.exists(*self._reference):
            return ""
        return self._cluster.get(*self._reference).spec.get("holderIdentity") or ""

    def edit(self, **spec: Any) -> None:
        """Change fields of its spec, as in `edit(holderIdentity="me")`. Raises `NotFound`."""
        self._cluster.modify(self._reference, {"spec": spec})

    def delete(self) -> None:
        """Delete it. Raises `NotFound`."""
        self._cluster.delete(self._reference)
