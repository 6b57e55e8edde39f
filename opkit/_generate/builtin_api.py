"""
Describe what Kubernetes releases serve, and what they send to admission webhooks.

The facts include what was removed after 1.20. `tests/e2e/kube/test_builtin_api.py` compares them with a real server.
"""

import functools
import re

from opkit._kubemodel.builtin_resources import BUILTIN_RESOURCES, BuiltinResource
from opkit._registry.plan.resource_names import singular_of
lazy from opkit._apiserver.kinds.builtin_kinds import builtin_kinds
lazy from opkit._apiserver.kinds.kind import SUBRESOURCE_VERBS

CLOSED_GROUPS = {
    "": "v1",
    "apps": "v1",
    "autoscaling": "v2 v1 v2beta1 v2beta2",
    "batch": "v1 v1beta1 v2alpha1",
    "extensions": "v1beta1",
    "policy": "v1 v1beta1",
}
"""The versions of the groups in which no CRD can be defined, because their names have no dot."""

REVIEWS = frozenset(
    {
        "localsubjectaccessreviews",
        "selfsubjectaccessreviews",
        "selfsubjectreviews",
        "selfsubjectrulesreviews",
        "subjectaccessreviews",
        "tokenreviews",
    }
)
"""The resources whose requests are only questions to the API server."""

UNWATCHABLE = REVIEWS | {"bindings", "componentstatuses"}


@functools.cache
def resources() -> dict[str, dict[str, frozenset[str]]]:
    """Return the lowercase names of each built-in resource, by group and plural."""
    found: dict[str, dict[str, frozenset[str]]] = {}
    for resource in BUILTIN_RESOURCES:
        if resource.is_served and resource.group != "metrics.k8s.io":  # an aggregated API may serve anything
            names = {resource.plural, *_singulars(resource), *resource.short_names}
            found.setdefault(resource.group, {})[resource.plural] = frozenset(names)
    return found


def _singulars(resource: BuiltinResource) -> set[str]:
    if resource.is_simulated:
        return {resource.kind.lower()}
    return {singular_of(resource.plural), resource.plural.removesuffix("es")}


def has_version(group: str, version: str) -> bool:
    """Return whether a release may serve the built-in resources of a group in this version."""
    if group in CLOSED_GROUPS:
        return version in CLOSED_GROUPS[group].split()
    return bool(re.fullmatch(r"v1((alpha|beta)\d+)?", version))


def subresources(group: str, plural: str) -> frozenset[str]:
    """Return the subresources of a built-in resource that a release may have, apart from those for connections."""
    for kind in builtin_kinds():
        # NetworkPolicies had a status for a few releases.
        if (kind.group, kind.plural) == (group, plural) and plural != "networkpolicies":
            return kind.preferred.version.subresources
    if group == "extensions":
        return frozenset({"scale", "status"})
    return frozenset({"approval", "status"} if plural == "certificatesigningrequests" else {"status"})


def operations(plural: str | None, subresource: str | None) -> tuple[str, ...]:
    """Return the operations that admission webhooks can get. `plural` is `None` unless the resource is built in."""
    if (plural, subresource) == ("services", "status"):
        return ("create", "update")  # an update creates a missing Service
    if subresource is not None:
        return tuple(one for one in SUBRESOURCE_VERBS.get(subresource, ("update",)) if one in ("create", "update"))
    if plural in UNWATCHABLE:
        return () if plural == "componentstatuses" else ("create",)
    return ("create", "update", "delete")


def has_labels(plural: str | None, subresource: str | None) -> bool:
    """Return whether an admission request has the labels of the object that it is about."""
    if plural is None:
        return subresource != "scale"
    return plural != "bindings" and subresource not in ("binding", "eviction", "scale", "token")
