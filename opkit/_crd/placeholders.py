"""Build the permissive CRDs that a simulated API server uses in place of real ones."""

from opkit._core.api.body import Raw

_APPROVAL = "api-approved.kubernetes.io"
_UNAPPROVED = "unapproved, a placeholder of opkit"


def permissive_version(name: str, *, storage: bool = True) -> Raw:
    """Return a CRD version that accepts any fields and has a status subresource."""
    return {
        "name": name,
        "served": True,
        "storage": storage,
        "subresources": {"status": {}},
        "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
    }


def as_placeholder(crd: Raw) -> Raw:
    """Return a CRD with the annotation that marks a placeholder, and that a `k8s.io` group requires."""
    return {**crd, "metadata": {**crd["metadata"], "annotations": {_APPROVAL: _UNAPPROVED}}}


def is_placeholder(crd: Raw) -> bool:
    annotations = crd["metadata"].get("annotations")
    return isinstance(annotations, dict) and annotations.get(_APPROVAL) == _UNAPPROVED
