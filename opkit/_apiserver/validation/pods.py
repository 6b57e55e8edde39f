"""Validate Pods and Pod templates."""

import re
from collections.abc import Mapping

from opkit._apiserver.errors import bad_value, duplicate, forbidden_value, required
from opkit._apiserver.validation import containers, resources, scheduling, security
from opkit._apiserver.validation.field_errors import (
    Check,
    Found,
    check_labels,
    replace_errors,
)
from opkit._core.api.body import Raw
from opkit._core.api.names import key_problems

_APPARMOR = "container.apparmor.security.beta.kubernetes.io/"
_DELETION_COST = "controller.kubernetes.io/pod-deletion-cost"


def _all_containers(spec: Raw, at: str) -> dict[str, Raw]:
    return {
        f"{at}{field}[{index}].": container
        for field in ("containers", "initContainers", "ephemeralContainers")
        for index, container in enumerate(spec.get(field) or ())
    }


def _check_spec(spec: Raw, at: str, found: Found) -> None:
    _check_containers(spec, at, found)
    _check_network(spec, at, found)
    scheduling.check_pod(spec, at, found)
    if "overhead" in spec:
        resources.check_requirements({"limits": spec["overhead"]}, f"{at}overhead.", found)
    if "resources" in spec:
        resources.check_pod_level(spec, f"{at}resources.", found)
    security.check_pod(spec, at, _all_containers(spec, at), found)


def _check_network(spec: Raw, at: str, found: Found) -> None:
    if spec["dnsPolicy"] == "None" and not spec.get("dnsConfig", {}).get("nameservers"):
        _report_missing_nameservers(spec, at, found)
    for field in ("setHostnameAsFQDN", "hostNetwork"):
        if "hostnameOverride" in spec and spec.get(field):
            found.append(forbidden_value(f"{at}hostnameOverride", f"may not be specified when {field} is true"))
    if not spec.get("hostNetwork"):
        return
    for number, container in enumerate(spec["containers"] or ()):
        for index, port in enumerate(container.get("ports", ())):
            if port.get("hostPort", port["containerPort"]) != port["containerPort"]:
                message = "must match `containerPort` when `hostNetwork` is true"
                found.append(bad_value(f"{at}containers[{number}].ports[{index}].hostPort", port["hostPort"], message))


def _valid_volumes(spec: Raw, at: str, found: Found) -> dict[str, Raw]:
    """Return the valid volumes by name. Invalid ones are omitted, so that their mounts are rejected too."""
    wrong = {cause.field.partition("]")[0] for cause in found if cause.field.startswith(f"{at}volumes[")}
    volumes = enumerate(spec.get("volumes", ()))
    return {volume["name"]: volume for index, volume in volumes if f"{at}volumes[{index}" not in wrong}


def _check_containers(spec: Raw, at: str, found: Found) -> None:
    if not spec["containers"]:
        found.append(required(f"{at}containers"))
    volumes = _valid_volumes(spec, at, found)
    names = set()
    for place, container in _all_containers(spec, at).items():
        containers.check_in_pod(container, spec, place, volumes, found)
        if container["name"] and container["name"] in names:
            found.append(duplicate(f"{place}name", container["name"]))
        names.add(container["name"])
    for index, container in enumerate(spec.get("initContainers", ())):
        _check_init_container(container, f"{at}initContainers[{index}].", found)
        # Init containers run one after another, so they may share host ports.
        containers.check_host_ports([container], f"{at}initContainers", found)
    containers.check_host_ports(spec["containers"] or (), f"{at}containers", found)


def _report_missing_nameservers(spec: Raw, at: str, found: Found) -> None:
    if "dnsConfig" in spec:
        message = "must provide at least one DNS nameserver when `dnsPolicy` is None"
        found.append(required(f"{at}dnsConfig.nameservers", message))
    else:
        found.append(required(f"{at}dnsConfig", "must provide `dnsConfig` when `dnsPolicy` is None"))


def _check_init_container(container: Raw, at: str, found: Found) -> None:
    if container.get("restartPolicy") == "Always":
        return
    for field in ("lifecycle", "livenessProbe", "readinessProbe", "startupProbe"):
        if field in container:
            message = "may not be set for init containers without restartPolicy=Always"
            replace_errors(found, at + field, forbidden_value(at + field, message))
    for index, policy in enumerate(container.get("resizePolicy", ())):
        if policy["restartPolicy"] == "RestartContainer":
            message = "must not be set to 'RestartContainer' for non-sidecar initContainers"
            found.append(bad_value(f"{at}resizePolicy[{index}].restartPolicy", "RestartContainer", message))


def _check_annotations(pod: Raw, at: str, found: Found) -> None:
    """Validate the annotations that have a meaning for a Pod or a Pod template."""
    for key, value in (pod["metadata"].get("annotations") or {}).items():
        place = f"{at}[{key}]"
        if key == _DELETION_COST and not _is_deletion_cost(value):
            found.append(bad_value(place, value, "must be a 32bit integer"))
        elif key.startswith(_APPARMOR):
            name = key.removeprefix(_APPARMOR)
            if all(container["name"] != name for container in _all_containers(pod["spec"], "").values()):
                found.append(bad_value(place, name, "container not found"))
            if value not in ("", "runtime/default", "unconfined") and not value.startswith("localhost/"):
                found.append(bad_value(place, value, f'invalid AppArmor profile name: "{value}"'))


def _is_deletion_cost(text: str) -> bool:
    return re.fullmatch("0|[-1-9][0-9]{0,20}", text) is not None and text != "-" and -(2**31) <= int(text) < 2**31


def check_template(template: Raw, at: str, found: Found) -> None:
    check_labels(template["metadata"].get("labels", {}), f"{at}labels", found)
    for key in template["metadata"].get("annotations", {}):
        found += [bad_value(f"{at}annotations", key, problem) for problem in key_problems(key.lower())]
    _check_annotations(template, f"{at}annotations", found)
    _check_spec(template["spec"], f"{at}spec.", found)
    if "ephemeralContainers" in template["spec"]:
        found.append(
            forbidden_value(f"{at}spec.ephemeralContainers", "ephemeral containers not allowed in pod template")
        )


def _pod(pod: Raw, at: str, found: Found) -> None:
    spec = pod["spec"]
    _check_annotations(pod, f"{at}metadata.annotations", found)
    _check_spec(spec, f"{at}spec.", found)
    for place, container in _all_containers(spec, f"{at}spec.").items():
        image = container.get("image", "")
        if image != image.strip():
            found.append(bad_value(f"{place}image", image, "must not have leading or trailing whitespace"))


def _dns(config: Raw, at: str, found: Found) -> None:
    for field, most, unit in (("nameservers", 3, "nameservers"), ("searches", 32, "search paths")):
        if len(config.get(field, ())) > most:
            found.append(bad_value(at + field, config[field], f"must not have more than {most} {unit}"))
    if len(" ".join(config.get("searches", ()))) > 2048:
        message = "must not have more than 2048 characters (including spaces) in the search list"
        found.append(bad_value(f"{at}searches", config["searches"], message))
    for index, option in enumerate(config.get("options", ())):
        if not option.get("name"):
            found.append(required(f"{at}options[{index}]", "must not be empty"))


CHECKS: Mapping[str, Check] = {
    "core.v1.Pod": _pod,
    "core.v1.PodDNSConfig": _dns,
}
