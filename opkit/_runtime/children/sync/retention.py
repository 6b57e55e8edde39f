"""Check that the Namespace and the CRD of each retained child are retained too. No I/O."""

from collections.abc import Mapping

from opkit._runtime.children.rules.decisions import ChildOptions
from opkit._runtime.children.rules.manifests import ChildKey
from opkit.errors import InvalidValue

_Children = Mapping[ChildKey, ChildOptions]

_NAMESPACES = ("", "namespaces")
_CRDS = ("apiextensions.k8s.io", "customresourcedefinitions")


def _containers_of(child: ChildKey) -> dict[str, ChildKey]:
    """Return the objects whose deletion would delete a child, by a name for their kind."""
    (group, plural), namespace, _ = child
    return {"Namespace": (_NAMESPACES, None, namespace or ""), "CRD": (_CRDS, None, f"{plural}.{group}")}


class Retention:
    """Check the children of one run against each other, in time that is linear in their number."""

    def __init__(self) -> None:
        self._losses: dict[ChildKey, str] = {}
        """For each Namespace and CRD of a retained child, what its deletion would do."""
        self.implied: set[ChildKey] = set()
        """The Namespaces and CRDs that are retained for the sake of a child's resource policy."""

    def imply_containers(self, child: ChildKey) -> None:
        self.implied.update(_containers_of(child).values())

    def add(self, listed: _Children, earlier: _Children) -> None:
        """Record a group. Raises `ValueError` if it contradicts `opkit.retain`."""
        losses = _find_losses(listed)
        if not (losses or self._losses):
            return
        for container in (*losses, *(key for key in listed if key in self._losses)):
            options = listed.get(container) or earlier.get(container)
            if options is not None and not options.is_retained:
                loss = losses.get(container) or self._losses[container]
                raise InvalidValue(f"cluster.sync(): {loss}; wrap that in opkit.retain too")
        self._losses |= losses


def _find_losses(children: _Children) -> dict[ChildKey, str]:
    losses: dict[ChildKey, str] = {}
    for child, options in children.items():
        if not options.is_retained:
            continue
        (_, plural), _, name = child
        for kind, key in _containers_of(child).items():
            losses.setdefault(key, f"{plural}/{name} is retained, but would be deleted with its {kind} {key[2]}")
    return losses
