"""Validate the requests, limits and resource claims of containers and Pods."""

from collections.abc import Mapping

from opkit._apiserver.builtins import formats
from opkit._apiserver.errors import bad_value, duplicate, forbidden_value, required
from opkit._apiserver.validation.field_errors import (
    Check,
    Found,
    check_format,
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


CHECKS: Mapping[str, Check] = {
    "core.v1.PodResourceClaim": _pod_claim,
    "core.v1.ResourceRequirements": check_requirements,
}
