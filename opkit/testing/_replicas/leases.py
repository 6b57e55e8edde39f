"""Let a test edit or delete Leases, as an administrator could with kubectl."""

from typing import Any

from opkit.testing._cluster.edits import ClusterEdits

_LEASES = "leases.coordination.k8s.io"


class Lease:
    """Let a test read, edit or delete the Lease with a given name, which does not have to exist yet."""

    def __init__(self, cluster: ClusterEdits, name: str, namespace: str) -> None:
        self._cluster = cluster
        self._reference = (_LEASES, name, namespace)

    @property
    def holder(self) -> str:
        """Return the holder's identity, or an empty string if there is no holder or no Lease."""
        if not self._cluster.exists(*self._reference):
            return ""
        return self._cluster.get(*self._reference).spec.get("holderIdentity") or ""

    def edit(self, **spec: Any) -> None:
        """Change fields of the Lease's spec, as in `edit(holderIdentity="me")`. Raises `NotFound`."""
        self._cluster.modify(self._reference, {"spec": spec})

    def delete(self) -> None:
        """Delete the Lease. Raises `NotFound`."""
        self._cluster.delete(self._reference)
