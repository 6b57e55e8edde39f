"""Guess the singular, plural and short names of a resource without API discovery."""

import re

from opkit._core.api.resource import ResourceSelector
from opkit._core.api.resource import plural_of as plural_of
from opkit._kubemodel.builtin_resources import BUILTIN_RESOURCES, BuiltinResource

_WELL_KNOWN = tuple(resource for resource in BUILTIN_RESOURCES if resource.is_well_known)

# Names for one object that kubectl does not resolve, so they may be the singular of a custom kind.
_INFORMAL = {"endpoints": "endpoint", "limitranges": "limit"}

CORE = frozenset(
    name
    for resource in _WELL_KNOWN
    if not resource.group
    for name in (resource.plural, resource.kind.lower(), *resource.short_names)
)
"""The names that kubectl resolves to a core resource."""

# kubectl's short names for core kinds.
_SHORT = frozenset(name for resource in _WELL_KNOWN if not resource.group for name in resource.short_names)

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
    name = plain(selector.name)
    words = {name, *_singulars(name), *_plurals(name)}
    for resource in _WELL_KNOWN:
        # Without a group, the name may refer to a kind in any group.
        if selector.group in (None, resource.group) and name in (names := _names(resource)):
            words |= names
    # A handler copied from another core kind often keeps that kind's short name as its parameter.
    if selector.group == "":
        words |= _SHORT
    return frozenset(word for word in words if word)


def object_parameter_name(selector: ResourceSelector) -> str:
    """Return the likely singular of a resource's name, to suggest as the name of a handler's object parameter."""
    name = plain(selector.name)
    for resource in _WELL_KNOWN:
        if name in _names(resource):
            return "endpoint" if resource.plural == "endpoints" else resource.kind.lower()
    return singular_of(name)


def _names(resource: BuiltinResource) -> set[str]:
    informal = _INFORMAL.get(resource.plural, resource.plural)
    return {resource.plural, resource.kind.lower(), informal, *resource.short_names}


def group_of(plural: str) -> str | None:
    """Return the API group of a well-known resource, or `None` if it is unknown."""
    return next((resource.group for resource in _WELL_KNOWN if resource.plural == plural), None)


def rbac_name(group: str, resource: str) -> str:
    """Return the name that `opkit.rbac` takes for a plural, or a plural with its subresource, in an API group."""
    plural, slash, subresource = resource.partition("/")
    # Without a version before it, the first label of a group such as v1.example.com would be taken for one.
    version = "v1" if re.match(r"v\d", group) else None
    return f"{ResourceSelector(plural, group, version)}{slash}{subresource}"


def singular_of(plural: str) -> str:
    # Handle only unambiguous endings.
    for ending, instead in (("ies", "y"), ("sses", "ss"), ("xes", "x"), ("ches", "ch"), ("shes", "sh")):
        if plural.endswith(ending):
            return plural.removesuffix(ending) + instead
    return plural.removesuffix("s") if not plural.endswith("ss") else plural


def _singulars(name: str) -> set[str]:
    return {name.removesuffix(plural) + singular for plural, singular in _ENDINGS if name.endswith(plural)}


def _plurals(name: str) -> set[str]:
    endings = [(plural, singular) for plural, singular in _ENDINGS if singular and name.endswith(singular)]
    return {f"{name}s", f"{name}es", *(name.removesuffix(singular) + plural for plural, singular in endings)}
