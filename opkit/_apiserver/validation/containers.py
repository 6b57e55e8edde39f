"""Validate containers: their ports, environment, mounts, probes and hooks."""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from opkit._apiserver.builtins import formats
from opkit._apiserver.errors import bad_value, duplicate, forbidden_value, required
from opkit._apiserver.validation import resources
from opkit._apiserver.validation.field_errors import (
    Check,
    Found,
    check_format,
    move_errors,
    not_found,
    repeats,
    replace_errors,
    unsupported,
)
from opkit._core.api.body import Raw
from opkit._core.api.names import key_problems

_METADATA_FIELDS = ("metadata.name", "metadata.namespace", "metadata.uid")
_FILE_FIELDS = (*_METADATA_FIELDS, "metadata.annotations", "metadata.labels")
_VARIABLE_FIELDS = (
    *_METADATA_FIELDS,
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
)
_POD_FIELDS = (*_FILE_FIELDS, *_VARIABLE_FIELDS, "spec.restartPolicy", "spec.schedulerName", "status.phase")
_SUBSCRIPT = re.compile(r"metadata\.(annotations|labels)\['(.*)'\]", re.DOTALL)
_BYTE_DIVISORS = ("1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei")
_BYTE_RESOURCES = {"memory": "memory", "ephemeral": "local ephemeral storage", "hugepages": "hugepages"}
_RESIZE_VALUES = {"resourceName": ("cpu", "memory"), "restartPolicy": ("NotRequired", "RestartContainer")}
_RESOURCES = tuple(
    f"{kind}.{name}" for kind in ("limits", "requests") for name in ("cpu", "ephemeral-storage", "memory")
)
_PAGES = ("limits.hugepages-", "requests.hugepages-")
_HANDLERS = ("exec", "httpGet", "tcpSocket", "grpc", "sleep")
_SOURCES = ("fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef", "fileKeyRef")


def _container(container: Raw, at: str, found: Found) -> None:
    for source in container.get("envFrom", ()):
        if "configMapRef" not in source and "secretRef" not in source:
            found.append(bad_value(f"{at}envFrom", "", "must specify one of: `configMapRef` or `secretRef`"))
        elif "configMapRef" in source and "secretRef" in source:
            found.append(bad_value(f"{at}envFrom", "", "may not have more than one field specified at a time"))
    if "restartPolicyRules" in container and "restartPolicy" not in container:
        found.append(required(f"{at}restartPolicy", "must specify restartPolicy when restart rules are used"))
    _check_mounts(container, at, found)
    _check_devices(container, at, found)
    _check_resize_policy(container.get("resizePolicy", ()), f"{at}resizePolicy", found)
    is_privileged = container.get("securityContext", {}).get("privileged")
    if not is_privileged and any(
        mount.get("mountPropagation") == "Bidirectional" for mount in container.get("volumeMounts", ())
    ):
        message = "Bidirectional mount propagation is available only to privileged containers"
        found.append(forbidden_value(f"{at}volumeMounts.mountPropagation", message))


def _check_mounts(container: Raw, at: str, found: Found) -> None:
    mounts = container.get("volumeMounts", ())
    for index, path in repeats(mount["mountPath"] for mount in mounts):
        found.append(bad_value(f"{at}volumeMounts[{index}].mountPath", path, "must be unique"))
    for index, mount in enumerate(mounts):
        if "subPath" in mount and "subPathExpr" in mount:
            message = "subPathExpr and subPath are mutually exclusive"
            found.append(bad_value(f"{at}volumeMounts[{index}].subPathExpr", mount["subPathExpr"], message))
        # kube-apiserver omits the index for the following fields.
        for name in ("subPath", "subPathExpr"):
            check_format(mount.get(name, ""), formats.local_relative_path, f"{at}volumeMounts.{name}", found)
        for name in mount.keys() & {"mountPropagation", "recursiveReadOnly"}:
            move_errors(found, f"{at}volumeMounts[{index}].{name}", f"{at}volumeMounts.{name}")
        if mount.get("recursiveReadOnly") in ("Enabled", "IfPossible"):
            place = f"{at}volumeMounts.recursiveReadOnly"
            if not mount.get("readOnly"):
                found.append(forbidden_value(place, "may only be specified when readOnly is true"))
            if mount.get("mountPropagation", "None") != "None":
                found.append(
                    forbidden_value(place, "may only be specified when mountPropagation is None or not specified")
                )


def _check_devices(container: Raw, at: str, found: Found) -> None:
    devices = container.get("volumeDevices", ())
    for field, mount_field, phrase in (("name", "name", "exist"), ("devicePath", "mountPath", "exist as a path")):
        of_devices = [device[field] for device in devices]
        of_mounts = [mount[mount_field] for mount in container.get("volumeMounts", ())]
        for index, value in repeats(of_devices):
            found.append(bad_value(f"{at}volumeDevices[{index}].{field}", value, "must be unique"))
        for index, value in enumerate(of_devices):
            if value in of_mounts:
                found.append(
                    bad_value(
                        f"{at}volumeDevices[{index}].{field}", value, f"must not already {phrase} in volumeMounts"
                    )
                )
        for index, value in enumerate(of_mounts):
            if value in of_devices:
                found.append(
                    bad_value(
                        f"{at}volumeMounts[{index}].{mount_field}", value, f"must not already {phrase} in volumeDevices"
                    )
                )
    for index, device in enumerate(devices):
        if formats.path_without_backsteps(device["devicePath"]):
            message = "can not contain backsteps ('..')"
            found.append(bad_value(f"{at}volumeDevices[{index}].devicePath", device["devicePath"], message))


def _check_resize_policy(policies: Sequence[Raw], at: str, found: Found) -> None:
    found += [
        duplicate(f"{at}[{index}]", name) for index, name in repeats(policy["resourceName"] for policy in policies)
    ]
    for policy in policies:
        for field, supported in _RESIZE_VALUES.items():
            if policy[field] not in supported:
                found.append(unsupported(at, policy[field], supported) if policy[field] else required(at))


def _restart_rule(rule: Raw, at: str, found: Found) -> None:
    if "exitCodes" not in rule:
        found.append(required(f"{at}exitCodes", "must be specified"))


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


def _pod_field(selector: Raw, at: str, found: Found) -> None:
    """Validate a downward API reference to a Pod field. Variables and files support different fields."""
    path = selector["fieldPath"]
    if not path:
        return
    supported = _VARIABLE_FIELDS if at.endswith("valueFrom.fieldRef.") else _FILE_FIELDS
    field = "spec.nodeName" if path == "spec.host" else path
    if selector["apiVersion"] != "v1":
        message = f"error converting fieldPath: unsupported pod version: {selector['apiVersion']}"
        found.append(bad_value(f"{at}fieldPath", path, message))
    elif subscript := _SUBSCRIPT.fullmatch(path):
        key = subscript[2].lower() if subscript[1] == "annotations" else subscript[2]
        check_format(key, key_problems, at[:-1], found)
    elif field not in _POD_FIELDS:
        found.append(
            bad_value(f"{at}fieldPath", path, f"error converting fieldPath: field label not supported: {path}")
        )
    elif field not in supported:
        found.append(unsupported(f"{at}fieldPath", field, supported))


def _resource_field(selector: Raw, at: str, found: Found) -> None:
    name = selector["resource"]
    if name not in _RESOURCES and not name.startswith(_PAGES):
        if name:
            found.append(unsupported(f"{at}resource", name, _RESOURCES))
        return
    divisor = selector.get("divisor", "0")
    resource = re.split("[.-]", name)[1]
    if resource == "cpu" and divisor not in ("0", "1m", "1"):
        found.append(
            bad_value(f"{at}divisor", name, "only divisor's values 1m and 1 are supported with the cpu resource")
        )
    elif resource != "cpu" and divisor not in ("0", *_BYTE_DIVISORS):
        values = ", ".join(_BYTE_DIVISORS)
        message = f"only divisor's values {values} are supported with the {_BYTE_RESOURCES[resource]} resource"
        found.append(bad_value(f"{at}divisor", name, message))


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


def check_in_pod(container: Raw, spec: Raw, at: str, volumes: Mapping[str, Raw], found: Found) -> None:
    """Run the checks of a container that depend on the spec of its Pod. `volumes` are the Pod's valid volumes."""
    _check_volumes(container, at, volumes, found)
    _check_probes(container, at, found)
    resources.check_claims(container, spec, at, found)
    grace = spec["terminationGracePeriodSeconds"]
    for hook in ("postStart", "preStop"):
        sleep = container.get("lifecycle", {}).get(hook, {}).get("sleep")
        if sleep is not None and not 0 <= sleep["seconds"] <= grace:
            message = f"must be non-negative and less than terminationGracePeriodSeconds ({grace})"
            found.append(bad_value(f"{at}lifecycle.{hook}.sleep", sleep["seconds"], message))
    for policy in container.get("resizePolicy", ()):
        if spec["restartPolicy"] == "Never" and policy["restartPolicy"] != "NotRequired":
            message = "must be 'NotRequired' when pod `restartPolicy` is 'Never'"
            found.append(bad_value(f"{at}resizePolicy", policy["restartPolicy"], message))


def _check_probes(container: Raw, at: str, found: Found) -> None:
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


def _check_volumes(container: Raw, at: str, volumes: Mapping[str, Raw], found: Found) -> None:
    """Check that mounts, devices and variables name volumes of the Pod that have a suitable type."""
    for field in ("volumeMounts", "volumeDevices"):
        for index, mount in enumerate(container.get(field, ())):
            name = mount["name"]
            if name not in volumes:
                found.append(not_found(f"{at}{field}[{index}].name", name))
            elif field == "volumeDevices" and not volumes[name].keys() & {"persistentVolumeClaim", "ephemeral"}:
                message = "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode"
                found.append(bad_value(f"{at}{field}[{index}].name", name, message))
    for index, variable in enumerate(container.get("env", ())):
        if (file := variable.get("valueFrom", {}).get("fileKeyRef")) is not None:
            place = f"{at}env[{index}].valueFrom.fileKeyRef.volumeName"
            if file["volumeName"] not in volumes:
                found.append(not_found(place, file["volumeName"]))
            elif "emptyDir" not in volumes[file["volumeName"]]:
                found.append(bad_value(place, file["volumeName"], "referenced volume must be of type emptyDir"))


def check_host_ports(containers: Iterable[Raw], at: str, found: Found) -> None:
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
    "core.v1.ContainerRestartRule": _restart_rule,
    "core.v1.EnvVar": _variable,
    "core.v1.EphemeralContainer": _container,
    "core.v1.HTTPGetAction": _request,
    "core.v1.LifecycleHandler": _handler,
    "core.v1.ObjectFieldSelector": _pod_field,
    "core.v1.Probe": _handler,
    "core.v1.ResourceFieldSelector": _resource_field,
}
