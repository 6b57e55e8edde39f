"""Validate LimitRanges and ResourceQuotas."""

from collections.abc import Iterable, Mapping, Sequence

from opkit._apiserver.errors import bad_value, forbidden_value, required
from opkit._apiserver.validation import resources
from opkit._apiserver.validation.field_errors import (
    Check,
    Found,
    check_format,
    move_errors,
)
from opkit._core.api import quantities
from opkit._core.api.body import Raw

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


def _limit(item: Raw, at: str, found: Found) -> None:
    type = item["type"]
    if "/" not in type and type not in _LIMIT_TYPES:
        found.append(bad_value(f"{at}type", type, "must be a standard limit type or fully qualified"))
    if type == "PersistentVolumeClaim" and "storage" not in {**item.get("min", {}), **item.get("max", {})}:
        found.append(
            required(f"{at}limits", "either minimum or maximum storage value is required, but neither was provided")
        )
    problems = resources.name_problems if type in ("Pod", "Container") else resources.any_name_problems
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
    if has_defaults and values["default"] != values["defaultRequest"] and not resources.can_overcommit(name):
        request = amounts["defaultRequest"]
        message = f"default value {amounts['default']} must equal to defaultRequest value {request} in {name}"
        found.append(bad_value(f"{at}defaultRequest[{name}]", request, message))


def _quota(spec: Raw, at: str, found: Found) -> None:
    hard = spec.get("hard", {})
    for name, amount in hard.items():
        check_format(name, resources.any_name_problems, f"{at}hard[{name}]", found)
        if "/" not in name and not resources.is_quota(name):
            found.append(bad_value(f"{at}hard[{name}]", name, "must be a standard resource for quota"))
        resources.check_amount(name, amount, f"{at}hard[{name}]", found)
    scopes = spec.get("scopes", [])
    if not set(scopes) <= _SCOPES.keys():
        found.append(bad_value(f"{at}scopes", scopes, "unsupported scope"))
    _check_scopes(scopes, hard, f"{at}scopes", found)
    requirements = spec.get("scopeSelector", {}).get("matchExpressions", ())
    _check_scopes([item["scopeName"] for item in requirements], hard, f"{at}scopeSelector.matchExpressions", found)


def _check_scopes(scopes: Sequence[str], names: Iterable[str], at: str, found: Found) -> None:
    standard = set(filter(resources.is_quota, names))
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
    "core.v1.ResourceQuotaSpec": _quota,
    "core.v1.ScopedResourceSelectorRequirement": _scope_requirement,
}
