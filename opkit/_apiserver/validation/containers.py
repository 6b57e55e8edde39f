"""Validate containers: their ports, environment, resources, probes and security context."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from opkit._apiserver.builtins import formats
from opkit._apiserver.errors import bad_value, duplicate, forbidden_value, required
from opkit._apiserver.validation.field_errors import Check, Found, not_found, replace_errors, unsupported
from opkit._core.api import quantities
from opkit._core.api.body import Raw
from opkit._core.api.names import key_problems

_POD_FIELDS = (
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
)
_SUBSCRIPTS = ("metadata.annotations['", "metadata.labels['")
_RESOURCES = tuple(
    f"{kind}.{name}" for kind in ("limits", "requests") for name in ("cpu", "ephemeral-storage", "memory")
)
_PAGES = ("limits.hugepages-", "requests.hugepages-")
_STANDARD = frozenset({"cpu", "memory", "ephemeral-storage"})
_HANDLERS = ("exec", "httpGet", "tcpSocket", "grpc", "sleep")
_SOURCES = ("fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef", "fileKeyRef")


def _container(container: Raw, at: str, found: Found) -> None:
    """Run the checks that apply to all types of containers."""
    for source in container.get("envFrom", ()):
        if "configMapRef" not in source and "secretRef" not in source:
            found.append(bad_value(f"{at}envFrom", "", "must specify one of: `configMapRef` or `secretRef`"))
        elif "configMapRef" in source and "secretRef" in source:
            found.append(bad_value(f"{at}envFrom", "", "may not have more than one field specified at a time"))
    if "restartPolicyRules" in container and "restartPolicy" not in container:
        found.append(required(f"{at}restartPolicy", "must specify restartPolicy when restart rules are used"))
    _check_mounts(container, at, found)
    is_privileged = container.get("securityContext", {}).get("privileged")
    if not is_privileged and any(
        mount.get("mountPropagation") == "Bidirectional" for mount in container.get("volumeMounts", ())
    ):
        message = "Bidirectional mount propagation is available only to privileged containers"
        found.append(forbidden_value(f"{at}volumeMounts.mountPropagation", message))


def _check_mounts(container: Raw, at: str, found: Found) -> None:
    seen = set()
    for index, mount in enumerate(container.get("volumeMounts", ())):
        if mount["mountPath"] in seen:
            found.append(bad_value(f"{at}volumeMounts[{index}].mountPath", mount["mountPath"], "must be unique"))
        seen.add(mount["mountPath"])
        if "subPath" in mount and "subPathExpr" in mount:
            message = "subPathExpr and subPath are mutually exclusive"
            found.append(bad_value(f"{at}volumeMounts[{index}].subPathExpr", mount["subPathExpr"], message))
        for name in ("subPath", "subPathExpr"):
            for problem in formats.local_relative_path(mount.get(name, "")):
                found.append(bad_value(f"{at}volumeMounts.{name}", mount[name], problem))


def _variable(variable: Raw, at: str, found: Found) -> None:
    source = variable.get("valueFrom")
    if source is None:
        return
    given = sum(name in source for name in _SOURCES)
    if not given:
        names = ", ".join(f"`{name}`" for name in _SOURCES[:-1])
        found.append(bad_value(f"{at}valueFrom", "", f"must specify one of: {names} or `{_SOURCES[-1]}`"))
    elif variable.get("value"):
        found.append(bad_value(f"{at}valueFrom", "", "may not be specified when `value` is not empty"))
    elif given > 1:
        found.append(bad_value(f"{at}valueFrom", "", "may not have more than one field specified at a time"))


def check_pod_field(selector: Raw, at: str, found: Found, known: Iterable[str] = _POD_FIELDS) -> None:
    """Validate a downward API reference to a Pod field."""
    path = selector.get("fieldPath")
    if path and path not in known and not path.startswith(_SUBSCRIPTS):
        message = f"error converting fieldPath: field label not supported: {path}"
        found.append(bad_value(f"{at}fieldPath", path, message))


def _resource_field(selector: Raw, at: str, found: Found) -> None:
    name = selector.get("resource")
    if name and name not in _RESOURCES and not name.startswith(_PAGES):
        found.append(unsupported(f"{at}resource", name, _RESOURCES))


def _resources(resources: Raw, at: str, found: Found) -> None:
    limits, requests = resources.get("limits", {}), resources.get("requests", {})
    for part, amounts in (("limits", limits), ("requests", requests)):
        for name, amount in amounts.items():
            check_amount(name, amount, f"{at}{part}[{name}]", found)
    for name, amount in requests.items():
        limit = limits.get(name)
        can_exceed = "/" not in name and not name.startswith("hugepages-")
        if limit is None:
            if not can_exceed:
                found.append(required(f"{at}limits", "Limit must be set for non overcommitable resources"))
        elif not can_exceed and quantities.value(amount) != quantities.value(limit):
            found.append(bad_value(f"{at}requests", amount, f"must be equal to {name} limit of {limit}"))
        elif quantities.value(amount) > quantities.value(limit):
            found.append(bad_value(f"{at}requests", amount, f"must be less than or equal to {name} limit of {limit}"))


def resource_problems(name: str) -> list[str]:
    """Validate the name of a container resource."""
    problems = list(key_problems(name))
    if "/" not in name and name not in _STANDARD and not name.startswith("hugepages-"):
        problems.append("must be a standard resource for containers")
        if len(problems) == 1:
            problems.insert(0, "must be a standard resource type or fully qualified")
    return problems


def check_amount(name: str, amount: str, at: str, found: Found) -> None:
    """Validate one entry of a container's or Pod's resource list, such as `cpu: 100m`."""
    found += [bad_value(at, name, problem) for problem in resource_problems(name)]
    if quantities.value(amount) < 0:
        found.append(bad_value(at, amount, "must be greater than or equal to 0"))
    elif ("/" in name or name.startswith("hugepages-")) and quantities.value(amount) % 10**9:
        found.append(bad_value(at, amount, "must be an integer"))


def _handler(handler: Raw, at: str, found: Found) -> None:
    given = [name for name in _HANDLERS if name in handler]
    if not given:
        found.append(required(at[:-1], "must specify a handler type"))
    for name in given[1:]:
        replace_errors(found, at + name, forbidden_value(at + name, "may not specify more than 1 handler type"))


def _request(action: Raw, at: str, found: Found) -> None:
    for header in action.get("httpHeaders", ()):
        for problem in formats.header_name(header["name"]):
            found.append(bad_value(f"{at}httpHeaders", header["name"], problem))


def _security_context(context: Raw, at: str, found: Found) -> None:
    if context.get("allowPrivilegeEscalation") is False:
        if context.get("privileged"):
            message = "cannot set `allowPrivilegeEscalation` to false and `privileged` to true"
            found.append(bad_value(at[:-1], context, message))
        if "CAP_SYS_ADMIN" in context.get("capabilities", {}).get("add", ()):
            message = "cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN"
            found.append(bad_value(at[:-1], context, message))


def _seccomp(profile: Raw, at: str, found: Found) -> None:
    if (profile["type"] == "Localhost") != ("localhostProfile" in profile):
        if profile["type"] == "Localhost":
            found.append(required(f"{at}localhostProfile", "must be set when seccomp type is Localhost"))
        else:
            message = "can only be set when seccomp type is Localhost"
            found.append(bad_value(f"{at}localhostProfile", profile["localhostProfile"], message))


def check_probes(container: Raw, at: str, found: Found) -> None:
    """Run the checks that are specific to liveness, startup and readiness probes."""
    for name in ("livenessProbe", "startupProbe"):
        probe: Any = container.get(name)
        if probe is not None and probe["successThreshold"] != 1:
            found.append(bad_value(f"{at}{name}.successThreshold", probe["successThreshold"], "must be 1"))
    if "terminationGracePeriodSeconds" in container.get("readinessProbe", {}):
        seconds = container["readinessProbe"]["terminationGracePeriodSeconds"]
        found.append(
            bad_value(
                f"{at}readinessProbe.terminationGracePeriodSeconds", seconds, "must not be set for readinessProbes"
            )
        )


def check_volumes(container: Raw, at: str, volumes: Mapping[str, Raw], found: Found) -> None:
    """Check that mounts and devices name volumes of the Pod."""
    for field in ("volumeMounts", "volumeDevices"):
        for index, mount in enumerate(container.get(field, ())):
            if mount["name"] not in volumes:
                found.append(not_found(f"{at}{field}[{index}].name", mount["name"]))


def check_host_ports(containers: Iterable[Raw], at: str, found: Found) -> None:
    """Check that no two containers use the same host port."""
    seen = set()
    for number, container in enumerate(containers):
        for index, port in enumerate(container.get("ports", ())):
            if host := port.get("hostPort"):
                key = f"{port['protocol']}/{port.get('hostIP', '')}/{host}"
                if key in seen:
                    found.append(duplicate(f"{at}[{number}].ports[{index}].hostPort", key))
                seen.add(key)


CHECKS: Mapping[str, Check] = {
    "core.v1.Container": _container,
    "core.v1.EnvVar": _variable,
    "core.v1.EphemeralContainer": _container,
    "core.v1.HTTPGetAction": _request,
    "core.v1.LifecycleHandler": _handler,
    "core.v1.ObjectFieldSelector": check_pod_field,
    "core.v1.Probe": _handler,
    "core.v1.ResourceFieldSelector": _resource_field,
    "core.v1.ResourceRequirements": _resources,
    "core.v1.SeccompProfile": _seccomp,
    "core.v1.SecurityContext": _security_context,
}
