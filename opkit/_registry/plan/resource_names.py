"""Guess the singular, plural and short names of a resource without API discovery."""

from __future__ import annotations

import re

from opkit._core.api.resource import ResourceSelector
from opkit._core.api.resource import plural_of as plural_of

# The names of each well-known kind as in kubectl, by API group.
_WELL_KNOWN: dict[str, tuple[str, ...]] = {
    "": (
        "componentstatuses componentstatus cs",
        "configmaps configmap cm",
        "endpoints endpoint ep",
        "events event ev",
        "limitranges limitrange limits limit",
        "namespaces namespace ns",
        "nodes node no",
        "persistentvolumeclaims persistentvolumeclaim pvc",
        "persistentvolumes persistentvolume pv",
        "pods pod po",
        "podtemplates podtemplate",
        "replicationcontrollers replicationcontroller rc",
        "resourcequotas resourcequota quota",
        "secrets secret",
        "serviceaccounts serviceaccount sa",
        "services service svc",
    ),
    "apps": (
        "deployments deployment deploy",
        "daemonsets daemonset ds",
        "statefulsets statefulset sts",
        "replicasets replicaset rs",
        "controllerrevisions controllerrevision",
    ),
    "batch": ("jobs job", "cronjobs cronjob cj"),
    "autoscaling": ("horizontalpodautoscalers horizontalpodautoscaler hpa",),
    "networking.k8s.io": (
        "ingresses ingress ing",
        "networkpolicies networkpolicy netpol",
        "ingressclasses ingressclass",
    ),
    "policy": ("poddisruptionbudgets poddisruptionbudget pdb",),
    "storage.k8s.io": ("storageclasses storageclass sc",),
    "scheduling.k8s.io": ("priorityclasses priorityclass pc",),
    "certificates.k8s.io": ("certificatesigningrequests certificatesigningrequest csr",),
    "apiextensions.k8s.io": ("customresourcedefinitions customresourcedefinition crd crds",),
}

CORE = frozenset(name for names in _WELL_KNOWN[""] for name in names.split()) - {"endpoint", "limit"}
"""
The names that kubectl resolves to a core resource.

`endpoint` and `limit` are left out, because they may be the singular of a custom kind.
"""

# kubectl's short names for core kinds.
_SHORT = frozenset(names.split()[2] for names in _WELL_KNOWN[""] if len(names.split()) > 2)

# Pairs of plural and singular endings.
_ENDINGS = (
    ("ies", "y"),
    ("ies", "ie"),
    ("ves", "f"),
    ("ves", "fe"),
    ("ices", "ex"),
    ("ices", "ix"),
    ("ices", "ice"),
    ("es", ""),
    ("es", "is"),
    ("s", ""),
    ("men", "man"),
    ("people", "person"),
    ("children", "child"),
    ("zzes", "z"),
    ("sses", "s"),
    ("ia", "ium"),
    ("ta", "tum"),
    ("eria", "erion"),
    ("i", "us"),
)


def plain(name: str) -> str:
    """Normalize a name for comparison with parameter names: lower case, without `_` and `-`."""
    return name.lower().replace("_", "").replace("-", "")


def parameter_names(selector: ResourceSelector) -> frozenset[str]:
    """Return the normalized parameter names that can refer to an object of the resource."""
    name = plain(selector.name)
    words = {name, *_singulars(name), *_plurals(name)}
    for group, kinds in _WELL_KNOWN.items():
        # Without a group, the name may refer to a kind in any group.
        if selector.group in (None, group):
            words.update(word for names in kinds if name in names.split() for word in names.split())
    # A handler copied from another core kind often keeps that kind's short name as its parameter.
    if selector.group == "":
        words |= _SHORT
    return frozenset(word for word in words if word)


def object_parameter_name(selector: ResourceSelector) -> str:
    """Return the likely singular of a resource's name, to suggest as the name of a handler's object parameter."""
    name = plain(selector.name)
    for kinds in _WELL_KNOWN.values():
        for names in kinds:
            if name in names.split():
                return names.split()[1]
    return singular_of(name)


def group_of(plural: str) -> str | None:
    """Return the API group of a well-known resource, or `None` if it is unknown."""
    return next((group for group, kinds in _WELL_KNOWN.items() for one in kinds if one.split()[0] == plural), None)


def rbac_name(group: str, resource: str) -> str:
    """Return the name that `opkit.rbac` takes for a plural, or a plural with its subresource, in an API group."""
    plural, slash, subresource = resource.partition("/")
    # Without a version before it, the first label of a group such as v1.example.com would be taken for one.
    version = "v1" if re.match(r"v\d", group) else None
    return f"{ResourceSelector(plural, group, version)}{slash}{subresource}"


def singular_of(plural: str) -> str:
    """Guess the singular of a plural. A singular is returned unchanged."""
    # Handle only unambiguous endings.
    for ending, instead in (("ies", "y"), ("sses", "ss"), ("xes", "x"), ("ches", "ch"), ("shes", "sh")):
        if plural.endswith(ending):
            return plural.removesuffix(ending) + instead
    return plural.removesuffix("s") if not plural.endswith("ss") else plural


def _singulars(name: str) -> set[str]:
    """Return the possible singulars of a name."""
    return {name.removesuffix(plural) + singular for plural, singular in _ENDINGS if name.endswith(plural)}


def _plurals(name: str) -> set[str]:
    """Return the possible plurals of a name."""
    endings = [(plural, singular) for plural, singular in _ENDINGS if singular and name.endswith(singular)]
    return {f"{name}s", f"{name}es", *(name.removesuffix(singular) + plural for plural, singular in endings)}
