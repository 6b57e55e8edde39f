"""Detect a child that is meant to be kept, but would be deleted with its Namespace, its CRD or its owner."""

from collections.abc import Mapping

from opkit._core.api.body import Raw
from opkit._core.api.children import annotation_of, group_of, is_kept
from opkit._runtime.children.decisions import ChildOptions

ChildKey = tuple[tuple[str, str], str | None, str]
"""The identity of a child in all API versions: its group and plural, its namespace and its name."""

_Children = Mapping[ChildKey, ChildOptions]

_NAMESPACES = ("", "namespaces")
_CRDS = ("apiextensions.k8s.io", "customresourcedefinitions")

HELM_POLICY_ANNOTATION = "helm.sh/resource-policy"


def is_kept_only_by_helm(child: Raw) -> bool:
    """Return whether Helm would keep a stored child that opkit would delete."""
    policy = annotation_of(child, HELM_POLICY_ANNOTATION) or ""
    return policy.strip().lower() == "keep" and group_of(child) is not None and not is_kept(child)


class Retention:
    """Check the children of one run against each other, in time that is linear in their number."""

    def __init__(self) -> None:
        self._losses: dict[ChildKey, str] = {}
        """For each Namespace and CRD of a retained child, what its deletion would do."""

    def add(self, listed: _Children, earlier: _Children) -> None:
        """Record a group. Raises `ValueError` if it contradicts `opkit.retain`."""
        losses = _find_losses(listed)
        if not (losses or self._losses):
            return
        for container in (*losses, *(key for key in listed if key in self._losses)):
            options = listed.get(container) or earlier.get(container)
            if options is not None and not options.is_retained:
                loss = losses.get(container) or self._losses[container]
                raise ValueError(f"cluster.sync(): {loss}; wrap that in opkit.retain too")
        self._losses |= losses


def _find_losses(children: _Children) -> dict[ChildKey, str]:
    losses: dict[ChildKey, str] = {}
    for ((group, plural), namespace, name), options in children.items():
        if not options.is_retained:
            continue
        containers = {"Namespace": (_NAMESPACES, None, namespace or ""), "CRD": (_CRDS, None, f"{plural}.{group}")}
        for kind, key in containers.items():
            losses.setdefault(key, f"{plural}/{name} is retained, but would be deleted with its {kind} {key[2]}")
    return losses
