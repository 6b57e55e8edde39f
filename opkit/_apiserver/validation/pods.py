"""Validate Pods and Pod templates: containers, volumes and scheduling constraints."""

from __future__ import annotations

from collections.abc import Mapping

from opkit._apiserver.builtins import formats
from opkit._apiserver.errors import bad_value, duplicate, forbidden_value, required
from opkit._apiserver.validation import containers
from opkit._apiserver.validation.field_errors import Check, Found, replace_errors
from opkit._core.api import quantities
from opkit._core.api.body import Raw
from opkit._core.api.names import dns_label_problems, key_problems, value_problems

_FILE_FIELDS = ("metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid")


def check_spec(spec: Raw, at: str, found: Found, claims: Mapping[str, Raw] | None = None) -> None:
    """Validate a Pod spec. `claims` are the volumes from a StatefulSet's claim templates."""
    _check_containers(spec, at, found, _valid_volumes(spec, at, found) | dict(claims or {}))
    if spec["dnsPolicy"] == "None" and not spec.get("dnsConfig", {}).get("nameservers"):
        _report_missing_nameservers(spec, at, found)
    _check_labels(spec.get("nodeSelector", {}), f"{at}nodeSelector", found)
    for name, amount in spec.get("overhead", {}).items():
        containers.check_amount(name, amount, f"{at}overhead.limits[{name}]", found)
    for index, gate in enumerate(spec.get("schedulingGates", ())):
        found += [bad_value(f"{at}schedulingGates[{index}]", gate["name"], text) for text in key_problems(gate["name"])]


def _valid_volumes(spec: Raw, at: str, found: Found) -> dict[str, Raw]:
    """Return the valid volumes by name. Invalid ones are omitted, so that their mounts are rejected too."""
    wrong = {cause.field.partition("]")[0] for cause in found if cause.field.startswith(f"{at}volumes[")}
    volumes = enumerate(spec.get("volumes", ()))
    return {volume["name"]: volume for index, volume in volumes if f"{at}volumes[{index}" not in wrong}


def _check_containers(spec: Raw, at: str, found: Found, volumes: Mapping[str, Raw]) -> None:
    if not spec["containers"]:
        found.append(required(f"{at}containers"))
    names = {container["name"] for container in spec["containers"] or ()}
    for field in ("containers", "initContainers", "ephemeralContainers"):
        for index, container in enumerate(spec.get(field) or ()):
            place = f"{at}{field}[{index}]."
            containers.check_volumes(container, place, volumes, found)
            containers.check_probes(container, place, found)
            if field != "containers":
                if container["name"] and container["name"] in names:
                    found.append(duplicate(f"{place}name", container["name"]))
                names.add(container["name"])
    for index, container in enumerate(spec.get("initContainers", ())):
        _check_init_container(container, f"{at}initContainers[{index}].", found)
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


def _check_labels(labels: Mapping[str, str], at: str, found: Found) -> None:
    found += [bad_value(at, value, problem) for value, problem in formats.labels(labels)]


def check_template(template: Raw, at: str, found: Found, claims: Mapping[str, Raw] | None = None) -> None:
    """Validate a Pod template."""
    _check_labels(template["metadata"].get("labels", {}), f"{at}labels", found)
    for key in template["metadata"].get("annotations", {}):
        found += [bad_value(f"{at}annotations", key, problem) for problem in key_problems(key.lower())]
    check_spec(template["spec"], f"{at}spec.", found, claims)
    if "ephemeralContainers" in template["spec"]:
        found.append(
            forbidden_value(f"{at}spec.ephemeralContainers", "ephemeral containers not allowed in pod template")
        )


def _pod(pod: Raw, at: str, found: Found) -> None:
    check_spec(pod["spec"], f"{at}spec.", found)


def _volume(volume: Raw, at: str, found: Found) -> None:
    kinds = [name for name in volume if name != "name"]
    for name in kinds[1:]:
        replace_errors(found, at + name, forbidden_value(at + name, "may not specify more than 1 volume type"))
    limit = volume.get("emptyDir", {}).get("sizeLimit")
    if limit is not None and quantities.value(limit) < 0:
        found.append(forbidden_value(f"{at}emptyDir.sizeLimit", "SizeLimit field must be a valid resource quantity"))


def _dns(config: Raw, at: str, found: Found) -> None:
    for index, option in enumerate(config.get("options", ())):
        if not option.get("name"):
            found.append(required(f"{at}options[{index}]", "must not be empty"))


def _source(source: Raw, at: str, found: Found) -> None:
    if len(source) > 1:
        found.append(forbidden_value(at[:-1], "may not specify more than 1 volume type per source"))


def _file(file: Raw, at: str, found: Found) -> None:
    if "fieldRef" not in file and "resourceFieldRef" not in file:
        message = "one of fieldRef and resourceFieldRef is required"
        found.append(required(at[:-1], message))


def _toleration(toleration: Raw, at: str, found: Found) -> None:
    operator, value = toleration.get("operator", ""), toleration.get("value", "")
    if not toleration.get("key") and operator != "Exists":
        message = 'operator must be Exists when `key` is empty, which means "match all values and all keys"'
        found.append(bad_value(f"{at}operator", operator, message))
    if "tolerationSeconds" in toleration and toleration.get("effect") != "NoExecute":
        message = "effect must be 'NoExecute' when `tolerationSeconds` is set"
        found.append(bad_value(f"{at}effect", toleration.get("effect", ""), message))
    if operator == "Exists" and value:
        found.append(bad_value(f"{at}operator", value, "value must be empty when `operator` is 'Exists'"))
    elif operator in ("", "Equal") and (problems := list(value_problems(value))):
        found.append(bad_value(f"{at}operator", value, ";".join(problems)))


def _topology_spread(constraint: Raw, at: str, found: Found) -> None:
    if constraint.get("minDomains") is not None and constraint["whenUnsatisfiable"] != "DoNotSchedule":
        message = "can only use minDomains if whenUnsatisfiable=DoNotSchedule"
        found.append(bad_value(f"{at}minDomains", constraint["minDomains"], message))


def _requirement(requirement: Raw, at: str, found: Found) -> None:
    """Validate a label selector requirement."""
    operator, values = requirement["operator"], requirement.get("values", ())
    if operator in ("In", "NotIn"):
        if not values:
            found.append(required(f"{at}values", "must be specified when `operator` is 'In' or 'NotIn'"))
    elif operator in ("Exists", "DoesNotExist"):
        if values:
            message = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
            found.append(forbidden_value(f"{at}values", message))
    else:
        found.append(bad_value(f"{at}operator", operator, "not a valid selector operator"))
    _check_requirement_texts(requirement, at, found)


def _node_requirement(requirement: Raw, at: str, found: Found) -> None:
    if requirement["operator"] not in ("Gt", "Lt"):
        _requirement(requirement, at, found)
        return
    if len(requirement.get("values", ())) != 1:
        found.append(required(f"{at}values", "must be specified single value when `operator` is 'Lt' or 'Gt'"))
    _check_requirement_texts(requirement, at, found)


def _check_requirement_texts(requirement: Raw, at: str, found: Found) -> None:
    found += [bad_value(f"{at}key", requirement["key"], problem) for problem in key_problems(requirement["key"])]
    for index, value in enumerate(requirement.get("values", ())):
        found += [bad_value(f"{at}values[{index}]", value, problem) for problem in value_problems(value)]


def _selector(selector: Raw, at: str, found: Found) -> None:
    _check_labels(selector.get("matchLabels", {}), f"{at}matchLabels", found)


def _node_selector(selector: Raw, at: str, found: Found) -> None:
    if not selector["nodeSelectorTerms"]:
        found.append(required(f"{at}nodeSelectorTerms", "must have at least one node selector term"))


def _affinity_term(term: Raw, at: str, found: Found) -> None:
    for field in ("matchLabelKeys", "mismatchLabelKeys"):
        if field in term and "labelSelector" not in term:
            found.append(forbidden_value(at + field, "must not be specified when labelSelector is not set"))
    for name in term.get("namespaces", ()):
        found += [bad_value(f"{at}namespace", name, problem) for problem in dns_label_problems(name)]
    found += [bad_value(f"{at}topologyKey", term["topologyKey"], text) for text in key_problems(term["topologyKey"])]


CHECKS: Mapping[str, Check] = {
    "core.v1.DownwardAPIVolumeFile": _file,
    "core.v1.NodeSelector": _node_selector,
    "core.v1.NodeSelectorRequirement": _node_requirement,
    "core.v1.Pod": _pod,
    "core.v1.PodDNSConfig": _dns,
    "core.v1.PodAffinityTerm": _affinity_term,
    "core.v1.Toleration": _toleration,
    "core.v1.TopologySpreadConstraint": _topology_spread,
    "core.v1.Volume": _volume,
    "core.v1.VolumeProjection": _source,
    "meta.v1.LabelSelector": _selector,
    "meta.v1.LabelSelectorRequirement": _requirement,
}
