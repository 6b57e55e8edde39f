"""Explain why a resource name does not resolve to exactly one resource."""

import copy
from collections.abc import Collection, Iterable, Sequence

from opkit._core.api.resource import Resource, ResourceSelector
from opkit.errors import ApiError, NotFound

# Kinds that are only the request body of a subresource.
_SUBRESOURCES = {
    ("policy", "eviction"): "pods/eviction",
    ("autoscaling", "scale"): "scale",
    ("authentication.k8s.io", "tokenrequest"): "serviceaccounts/token",
}


_UNWATCHABLE = "the server does not support list and watch for this resource"


def resolution_error(
    selector: ResourceSelector,
    served: Sequence[Resource],
    failed: Collection[str] = (),
    disabled: Collection[Resource] = (),
) -> ApiError:
    """
    Return the error for a resource name that matches none of the API server's resources, or several.

    The error is `NotFound` only if the name may belong to a CRD that is not installed, so that no such object exists.
    `failed` are the API groups whose discovery has failed. `disabled` are the kinds whose CRD serves no version.
    """
    if found := selector.select(served):
        return _bad_request("Ambiguous", f"{selector} is ambiguous ({_names(found)}): name the group and version too")
    for (group, kind), subresource in _SUBRESOURCES.items():
        if selector.group in (None, group) and selector.name.lower().removesuffix("s") == kind:
            method = "get() or cluster.patch()" if kind == "scale" else "create()"
            fix = f"pass subresource={subresource.rpartition('/')[2]!r} to cluster.{method}"
            fix = "create one of policy/v1" if kind == "eviction" else fix
            return _bad_request("Unsupported", f"{selector.name} is only sent to the subresource {subresource}; {fix}")
    if groups := sorted(group or "core" for group in failed if selector.group in (None, group)):
        advice = (
            "; name its API group so that the lookup does not depend on other groups" if selector.group is None else ""
        )
        message = f"can't look up {selector}, because API discovery failed for {', '.join(groups)}{advice}"
        return ApiError(message, status=503, reason="DiscoveryFailed")
    if found := copy.replace(selector, name=selector.name.lower(), version=None).select(served):
        return _bad_request("Unsupported", f"the server does not serve {selector}; use {_names(found)}")
    if any(map(selector.matches_kind, disabled)):
        message = f"the CustomResourceDefinition of {selector} serves no version; set served: true for one"
        return ApiError(message, status=503, reason="DiscoveryFailed")
    if selector.group is not None and "." not in selector.group:  # the group of a CRD contains a dot
        return _bad_request("Unsupported", f"the server does not serve {selector}; check its name and API group")
    return NotFound(f"the server does not serve {selector}: its CustomResourceDefinition may be missing")


def unresolved(
    selectors: Iterable[ResourceSelector],
    served: Sequence[Resource],
    failed: Collection[str] = (),
    disabled: Collection[Resource] = (),
) -> dict[ResourceSelector, str]:
    """Return the reason why each named resource can't be watched, omitting those whose CRD is simply not installed."""
    reasons = {}
    for selector in selectors:
        if len(selector.select(served)) == 1:
            reasons[selector] = _UNWATCHABLE
        elif not isinstance(error := resolution_error(selector, served, failed, disabled), NotFound):
            reasons[selector] = error.message
    return reasons


def lookup_error(
    selector: ResourceSelector,
    served: Sequence[Resource],
    failed: Collection[str] = (),
    disabled: Collection[Resource] = (),
) -> ApiError:
    """Return why a dynamic kind can't be watched: with status 404 if it has no objects, and 503 if that is unknown."""
    if len(selector.select(served)) == 1:
        return _bad_request("Unsupported", _UNWATCHABLE)
    error = resolution_error(selector, served, failed, disabled)
    if isinstance(error, NotFound):
        return ApiError("the server does not serve it; install its CRD, or correct its name and API group", status=404)
    is_served_otherwise = copy.replace(selector, name=selector.name.lower(), version=None).select(served)
    return error if error.status == 503 or is_served_otherwise else ApiError(error.message, status=404)


def disabled_kind(crd: object) -> Resource | None:
    """Return the names of a CRD's kind if it serves no version. Discovery omits it, although its objects exist."""
    match crd:
        case {"spec": {"group": group, "names": {"plural": plural, "kind": kind} as names, "versions": [*versions]}}:
            if not any(version.get("served") for version in versions):
                shortcuts = frozenset(names.get("shortNames") or ())
                return Resource(group, "", plural, kind, names.get("singular", ""), shortcuts)
    return None


def _bad_request(reason: str, message: str) -> ApiError:
    return ApiError(message, status=400, reason=reason)


def _names(resources: Iterable[Resource]) -> str:
    return ", ".join(sorted(map(str, resources)))
