"""Validate the requests, limits and resource claims of containers and Pods, and LimitRanges and ResourceQuotas."""

from collections.abc import Iterable, Mapping, Sequence

from opkit._apiserver.builtins import formats
from opkit._apiserver.errors import bad_value, duplicate, forbidden_value, required
from opkit._apiserver.validation.field_errors import (
    Check,
    Found,
    check_format,
    move_errors,
    not_found,
    unsupported,
)
from opkit._core.api import quantities
from opkit._core.api.body import Raw
from opkit._core.api.names import key_problems

_CONTAINER_RESOURCES = ("cpu", "memory", "ephemeral-storage")
_POD_RESOURCES = ("cpu", "hugepages-", "memory")
COUNTED = frozenset(
    {
        "configmaps",
        "persistentvolumeclaims",
        "pods",
        "replicationcontrollers",
        "resourcequotas",
        "secrets",
        "services",
        "services.loadbalancers",
        "services.nodeports",
    }
)
"""The resources that count objects."""
QUOTAS = (
    COUNTED
    | {"requests.storage"}
    | {prefix + name for prefix in ("", "limits.", "requests.") for name in _CONTAINER_RESOURCES}
)
"""The standard resources of a ResourceQuota, except huge pages."""


_LIMIT_TYPES = ("Pod", "Container", "PersistentVolumeClaim")
_ORDER = (
    ("min", "max", "min", "min value {} is greater than max value {}"),
    ("min", "defaultRequest", "defaultRequest", "min value {} is greater than default request value {}"),
    ("defaultRequest", "max", "defaultRequest", "default request value {} is greater than max value {}"),
    ("defaultRequest", "default", "defaultRequest", "default request value {} is greater than default limit value {}"),
    ("min", "default", "default", "min value {} is greater than default value {}"),
    ("default", "max", "default", "default value {} is greater than max value {}"),
)
"""The bounds of a LimitRange that must be in order: the lower, the upper, the one to report, and the message."""

_OF_PODS = frozenset({"pods", "cpu", "memory", "limits.cpu", "limits.memory", "requests.cpu", "requests.memory"})
_SCOPES: Mapping[str, frozenset[str]] = {
    "BestEffort": frozenset({"pods"}),
    "CrossNamespacePodAffinity": _OF_PODS,
    "NotBestEffort": _OF_PODS,
    "NotTerminating": _OF_PODS,
    "PriorityClass": _OF_PODS,
    "Terminating": _OF_PODS,
    "VolumeAttributesClass": frozenset({"persistentvolumeclaims", "requests.storage"}),
}
"""The standard resources that a ResourceQuota with each scope can limit."""
_ONLY_EXISTS = (
    "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating,"
    " ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity"
)


def is_quota(name: str) -> bool:
    return name in QUOTAS or name.startswith(("hugepages-", "requests.hugepages-"))


def _is_foreign(name: str) -> bool:
    return "/" in name and "kubernetes.io/" not in name


def _is_extended(name: str) -> bool:
    return _is_foreign(name) and not name.startswith("requests.") and not key_problems(f"requests.{name}")


def can_overcommit(name: str) -> bool:
    """Return whether a request for a resource may be less than its limit."""
    return not _is_foreign(name) and not name.startswith("hugepages-")


def any_name_problems(name: str) -> list[str]:
    problems = key_problems(name)
    if not problems and "/" not in name and name != "storage" and not is_quota(name):
        problems.append("must be a standard resource type or fully qualified")
    return problems


def name_problems(name: str) -> list[str]:
    problems = any_name_problems(name)
    if "/" not in name and name not in _CONTAINER_RESOURCES and not name.startswith("hugepages-"):
        problems.append("must be a standard resource for containers")
    elif _is_foreign(name) and not _is_extended(name):
        problems.append("doesn't follow extended resource name standard")
    return problems


def check_amount(name: str, amount: str, at: str, found: Found) -> None:
    check_format(amount, formats.not_negative_quantity, at, found)
    if (name in COUNTED or _is_extended(name)) and quantities.value(amount) % 10**9:
        found.append(bad_value(at, amount, "must be an integer"))


def _is_whole_pages(name: str, amount: str) -> bool:
    try:
        size = quantities.value(name.removeprefix("hugepages-"))
    except ValueError:
        return False
    whole_bytes = -(-quantities.value(amount) // 10**9)
    return size > 0 and not size % 10**9 and not whole_bytes % (size // 10**9)


def check_requirements(resources: Raw, at: str, found: Found) -> None:
    limits = resources.get("limits", {})
    requests = resources.get("requests", {})
    for part, amounts in (("limits", limits), ("requests", requests)):
        for name, amount in amounts.items():
            place = f"{at}{part}[{name}]"
            check_format(name, name_problems, place, found)
            check_amount(name, amount, place, found)
            if name.startswith("hugepages-") and not _is_whole_pages(name, amount):
                found.append(bad_value(place, amount, f"{amount} is not positive integer multiple of {name}"))
    for name, amount in requests.items():
        _check_request(name, amount, limits.get(name), at, found)
    names = limits.keys() | requests.keys()
    if not names & {"cpu", "memory"} and any(name.startswith("hugepages-") for name in names):
        found.append(forbidden_value(at[:-1], "HugePages require cpu or memory"))


def _check_request(name: str, amount: str, limit: str | None, at: str, found: Found) -> None:
    if limit is None:
        if not can_overcommit(name):
            found.append(required(f"{at}limits", "Limit must be set for non overcommitable resources"))
    elif not can_overcommit(name) and quantities.value(amount) != quantities.value(limit):
        found.append(bad_value(f"{at}requests", amount, f"must be equal to {name} limit of {limit}"))
    elif quantities.value(amount) > quantities.value(limit):
        found.append(bad_value(f"{at}requests", amount, f"must be less than or equal to {name} limit of {limit}"))


def check_pod_level(spec: Raw, at: str, found: Found) -> None:
    """Check that a Pod's own requests and limits cover those of its containers. `at` is the path of `resources`."""
    own = spec["resources"]
    if "claims" in own:
        found.append(forbidden_value(f"{at}claims", "claims may not be set for Resources at pod-level"))
    for part in ("limits", "requests"):
        for name in own.get(part, {}):
            if name not in ("cpu", "memory") and not name.startswith("hugepages-"):
                found.append(unsupported(f"{at}{part}[{name}]", name, _POD_RESOURCES))
    for name, amount in own.get("requests", {}).items():
        if (peak := _peak_request(spec, name)) > quantities.value(amount):
            message = f"must be greater than or equal to aggregate container requests of {_shown(peak, amount)}"
            found.append(bad_value(f"{at}requests[{name}]", amount, message))
    for index, container in enumerate(spec["containers"] or ()):
        for name, amount in container["resources"].get("limits", {}).items():
            most = own.get("limits", {}).get(name, amount)
            if quantities.value(amount) > quantities.value(most):
                message = f"must be less than or equal to pod limits of {most}"
                found.append(bad_value(f"{at}containers[{index}][{name}].limits", amount, message))


def _peak_request(spec: Raw, name: str) -> int:
    """Return the most of a resource that a Pod's containers request at one time. Sidecars run until the Pod ends."""

    def request(container: Raw) -> int:
        return quantities.value(container["resources"].get("requests", {}).get(name, "0"))

    sidecars = 0
    peak = 0
    for container in spec.get("initContainers", ()):
        peak = max(peak, sidecars + request(container))
        if container.get("restartPolicy") == "Always":
            sidecars += request(container)
    return max(peak, sidecars + sum(map(request, spec["containers"] or ())))


def _shown(nanos: int, like: str) -> str:
    """Format nano-units as a quantity, with a binary suffix if `like` has one."""
    is_binary = like.endswith("i") and not nanos % (1024 * 10**9)
    return quantities.canonical(f"{nanos // (1024 * 10**9)}Ki" if is_binary else f"{nanos}n")


def check_claims(container: Raw, spec: Raw, at: str, found: Found) -> None:
    """Check that a container uses only the resource claims of its Pod, and each of them once."""
    claims = container["resources"].get("claims", ())
    names = sorted(claim["name"] for claim in spec.get("resourceClaims", ()))
    for index, claim in enumerate(claims):
        place = f"{at}resources.claims[{index}]"
        # A claim without a request includes all of its requests.
        earlier = {other.get("request") for other in claims[:index] if other["name"] == claim["name"]}
        if not claim["name"]:
            found.append(required(place))
        elif claim["name"] not in names:
            listed = f": {', '.join(names)}" if names else " which is empty"
            found.append(
                not_found(place, claim["name"], f"must be one of the names in pod.spec.resourceClaims{listed}")
            )
        elif earlier and ("request" not in claim or earlier & {None, claim["request"]}):
            found.append(duplicate(place, claim["name"]))


def _pod_claim(claim: Raw, at: str, found: Found) -> None:
    sources = claim.keys() & {"resourceClaimName", "resourceClaimTemplateName"}
    if not sources:
        found.append(bad_value(at[:-1], claim, "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"))
    elif len(sources) > 1:
        message = "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"
        found.append(bad_value(at[:-1], claim, message))


def _limit(item: Raw, at: str, found: Found) -> None:
    type = item["type"]
    if "/" not in type and type not in _LIMIT_TYPES:
        found.append(bad_value(f"{at}type", type, "must be a standard limit type or fully qualified"))
    if type == "PersistentVolumeClaim" and "storage" not in {**item.get("min", {}), **item.get("max", {})}:
        found.append(
            required(f"{at}limits", "either minimum or maximum storage value is required, but neither was provided")
        )
    problems = name_problems if type in ("Pod", "Container") else any_name_problems
    bounds: dict[str, dict[str, str]] = {}
    for field in ("max", "min", "default", "defaultRequest", "maxLimitRequestRatio"):
        if type == "Pod" and field.startswith("default") and field in item:
            found.append(forbidden_value(at + field, "may not be specified when `type` is 'Pod'"))
            continue
        for name, amount in item.get(field, {}).items():
            check_format(name, problems, f"{at}{field}[{name}]", found)
            bounds.setdefault(name, {})[field] = amount
    for name, amounts in bounds.items():
        _check_bounds(name, amounts, at, found)


def _check_bounds(name: str, amounts: Mapping[str, str], at: str, found: Found) -> None:
    """Check that the bounds of one resource in a LimitRange agree."""
    values = {field: quantities.value(amount) for field, amount in amounts.items()}
    for lower, upper, field, message in _ORDER:
        if lower in values and upper in values and values[lower] > values[upper]:
            found.append(
                bad_value(f"{at}{field}[{name}]", amounts[field], message.format(amounts[lower], amounts[upper]))
            )
    if (ratio := amounts.get("maxLimitRequestRatio")) is not None:
        place = f"{at}maxLimitRequestRatio[{name}]"
        factor = values["maxLimitRequestRatio"] / 10**9
        if factor < 1:
            found.append(bad_value(place, ratio, f"ratio {ratio} is less than 1"))
        if values.get("min") and "max" in values and factor > (most := values["max"] / values["min"]):
            found.append(bad_value(place, ratio, f"ratio {ratio} is greater than max/min = {most:f}"))
    has_defaults = values.keys() >= {"default", "defaultRequest"}
    if has_defaults and values["default"] != values["defaultRequest"] and not can_overcommit(name):
        request = amounts["defaultRequest"]
        message = f"default value {amounts['default']} must equal to defaultRequest value {request} in {name}"
        found.append(bad_value(f"{at}defaultRequest[{name}]", request, message))


def _quota(spec: Raw, at: str, found: Found) -> None:
    hard = spec.get("hard", {})
    for name, amount in hard.items():
        check_format(name, any_name_problems, f"{at}hard[{name}]", found)
        if "/" not in name and not is_quota(name):
            found.append(bad_value(f"{at}hard[{name}]", name, "must be a standard resource for quota"))
        check_amount(name, amount, f"{at}hard[{name}]", found)
    scopes = spec.get("scopes", [])
    if not set(scopes) <= _SCOPES.keys():
        found.append(bad_value(f"{at}scopes", scopes, "unsupported scope"))
    _check_scopes(scopes, hard, f"{at}scopes", found)
    requirements = spec.get("scopeSelector", {}).get("matchExpressions", ())
    _check_scopes([item["scopeName"] for item in requirements], hard, f"{at}scopeSelector.matchExpressions", found)


def _check_scopes(scopes: Sequence[str], names: Iterable[str], at: str, found: Found) -> None:
    standard = set(filter(is_quota, names))
    if any(not standard <= _SCOPES[scope] for scope in scopes if scope in _SCOPES):
        found.append(bad_value(at, scopes, "unsupported scope applied to resource"))
    if any(f"Not{scope}" in scopes for scope in scopes):
        found.append(bad_value(at, scopes, "conflicting scopes"))


def _scope_requirement(requirement: Raw, at: str, found: Found) -> None:
    operator = requirement["operator"]
    values = requirement.get("values")
    if operator != "Exists" and requirement["scopeName"] in _SCOPES.keys() - {"PriorityClass", "VolumeAttributesClass"}:
        found.append(bad_value(f"{at}operator", operator, _ONLY_EXISTS))
    if operator in ("In", "NotIn") and not values:
        found.append(
            required(f"{at}values", "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector")
        )
    elif operator in ("Exists", "DoesNotExist") and values:
        message = "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector"
        found.append(bad_value(f"{at}values", values, message))
    # kube-apiserver omits the index.
    move_errors(found, at, f"{at.rpartition('[')[0]}.")


CHECKS: Mapping[str, Check] = {
    "core.v1.LimitRangeItem": _limit,
    "core.v1.PodResourceClaim": _pod_claim,
    "core.v1.ResourceQuotaSpec": _quota,
    "core.v1.ResourceRequirements": check_requirements,
    "core.v1.ScopedResourceSelectorRequirement": _scope_requirement,
}
