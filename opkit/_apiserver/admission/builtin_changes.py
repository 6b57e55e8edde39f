"""Reject updates to the immutable fields of built-in kinds. Metadata is checked elsewhere."""

from collections.abc import Callable, Container, Mapping

from opkit._apiserver.errors import bad_value, forbidden_value
from opkit._apiserver.validation.field_errors import Found
from opkit._apiserver.validation.volumes import VOLUME_FIELDS
from opkit._core.api import quantities
from opkit._core.api.body import Raw, clone
from opkit._core.api.patches import value_at

_IMMUTABLE = "field is immutable"

_IMMUTABLE_FIELDS: Mapping[str, tuple[str, ...]] = {
    "ClusterRoleBinding": ("roleRef",),
    "ControllerRevision": ("data",),
    "DaemonSet": ("spec.selector",),
    "Deployment": ("spec.selector",),
    "EndpointSlice": ("addressType",),
    "IngressClass": ("spec.controller",),
    "Job": (
        "spec.selector",
        "spec.completionMode",
        "spec.podFailurePolicy",
        "spec.backoffLimitPerIndex",
        "spec.managedBy",
        "spec.successPolicy",
    ),
    "PriorityClass": ("preemptionPolicy",),
    "ReplicaSet": ("spec.selector",),
    "RoleBinding": ("roleRef",),
    "Secret": ("type",),
    "StatefulSet": ("spec.selector", "spec.volumeClaimTemplates", "spec.serviceName", "spec.podManagementPolicy"),
    "StorageClass": ("parameters", "provisioner", "reclaimPolicy", "volumeBindingMode"),
}
"""The immutable fields of each kind."""

_ONLY_CHECKED_FOR_CHANGES: Mapping[str, tuple[str, ...]] = {
    "StatefulSet": ("spec.volumeClaimTemplates", "spec.serviceName")
}
"""
The immutable fields, by kind, for which an update reports only the immutability error and no other validation error.
"""

_POD_FIELDS = (
    "`spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only"
    " additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was"
    " previously negative)"
)


def check_change(kind: str, new: Raw, old: Raw, found: Found) -> None:
    """Append a validation error to `found` for each immutable field that an update changes."""
    settled = _ONLY_CHECKED_FOR_CHANGES.get(kind)
    if settled:
        found[:] = [cause for cause in found if not cause.field.startswith(settled)]
    for path in _IMMUTABLE_FIELDS.get(kind, ()):
        value = value_at(new, path.split("."))
        if value != value_at(old, path.split(".")):
            found.append(bad_value(path, value, _IMMUTABLE))
    if kind in _CHECKS:
        _CHECKS[kind](new, old, found)


def _immutable_data(new: Raw, old: Raw, found: Found) -> None:
    """Reject changes to an immutable ConfigMap or Secret."""
    if not old.get("immutable"):
        return
    if not new.get("immutable"):
        found.append(forbidden_value("immutable", "field is immutable when `immutable` is set"))
    for field in ("data", "binaryData"):
        if new.get(field) != old.get(field):
            found.append(forbidden_value(field, "field is immutable when `immutable` is set"))


def _job(new: Raw, old: Raw, found: Found) -> None:
    spec, before = new["spec"], old["spec"]
    if spec.get("completions") != before.get("completions"):
        if spec.get("completionMode") != "Indexed":
            found.append(bad_value("spec.completions", spec.get("completions"), _IMMUTABLE))
        elif spec.get("completions") != spec.get("parallelism"):
            message = "can only be modified in tandem with spec.parallelism"
            found.append(bad_value("spec.completions", spec.get("completions"), message))
    if not _has_mutable_template(old):
        if spec["template"] != before["template"]:
            found.append(bad_value("spec.template", spec["template"], _IMMUTABLE))
    elif _immutable_pod_part(spec["template"]["spec"]) != _immutable_pod_part(before["template"]["spec"]):
        found.append(bad_value("spec.template.spec", spec["template"]["spec"], _IMMUTABLE))


def _has_mutable_template(job: Raw) -> bool:
    """Return whether a Job is suspended and has no Pods, so that their placement and resources may change."""
    status = job.get("status", {})
    has_stopped = any((item["type"], item["status"]) == ("Suspended", "True") for item in status.get("conditions", ()))
    return (
        bool(job["spec"].get("suspend")) and (has_stopped or not status.get("startTime")) and not status.get("active")
    )


def _immutable_pod_part(spec: Raw) -> Raw:
    """Return the part of a suspended Job's Pod spec that may not change."""
    part = _without(_without_placement(spec), ("tolerations", "schedulingGates"))
    for field in ("containers", "initContainers"):
        part[field] = [_without(container, ("resources",)) for container in spec.get(field) or ()]
    return part


def _without_placement(spec: Raw) -> Raw:
    """Return a Pod spec without its node selector and node affinity."""
    return {**_without(spec, ("nodeSelector",)), "affinity": _without(spec.get("affinity", {}), ("nodeAffinity",))}


def _pod(new: Raw, old: Raw, found: Found) -> None:
    spec, before = clone(new["spec"]), old["spec"]
    for field in ("containers", "initContainers"):
        containers, known = spec.get(field) or [], before.get(field) or []
        if len(containers) != len(known):
            found.append(forbidden_value(f"spec.{field}", "pod updates may not add or remove containers"))
            return
        for container, other in zip(containers, known, strict=True):
            container["image"] = other["image"]
    deadline, limit = spec.pop("activeDeadlineSeconds", None), before.get("activeDeadlineSeconds")
    if limit is not None and (deadline is None or deadline > limit):
        message = "must be less than or equal to previous value"
        found.append(bad_value("spec.activeDeadlineSeconds", deadline, message))
    _check_tolerations(spec.get("tolerations", []), before.get("tolerations", []), found)
    for index, gate in enumerate(spec.get("schedulingGates", ())):
        if gate not in before.get("schedulingGates", ()):
            message = f"only deletion is allowed, but found new scheduling gate '{gate['name']}'"
            found.append(forbidden_value(f"spec.schedulingGates[{index}].name", message))
    if "schedulingGates" in before:
        # The placement of a Pod may be narrowed until it is scheduled.
        if not before.get("nodeSelector", {}).items() <= spec.get("nodeSelector", {}).items():
            message = "only additions to spec.nodeSelector are allowed (no mutations or deletions)"
            found.append(bad_value("spec.nodeSelector", spec.get("nodeSelector"), message))
        spec = _without_placement(spec)
        before = _without_placement(before)
    free = ("activeDeadlineSeconds", "tolerations", "schedulingGates")
    if _without(spec, free) != _without(before, free):
        found.append(forbidden_value("spec", f"pod updates may not change fields other than {_POD_FIELDS}"))


def _check_tolerations(tolerations: list[Raw], known: list[Raw], found: Found) -> None:
    kept = [_without(toleration, ("tolerationSeconds",)) for toleration in tolerations]
    if not all(_without(toleration, ("tolerationSeconds",)) in kept for toleration in known):
        message = "existing toleration can not be modified except its tolerationSeconds"
        found.append(forbidden_value("spec.tolerations", message))


def _without(value: Raw, fields: Container[str]) -> Raw:
    return {key: item for key, item in value.items() if key not in fields}


def _claim(new: Raw, old: Raw, found: Found) -> None:
    spec, before = clone(new["spec"]), old["spec"]
    if "volumeName" not in before:
        spec.pop("volumeName", None)
    if "storageClassName" not in before:
        spec.pop("storageClassName", None)
    is_bound = old.get("status", {}).get("phase") == "Bound"
    storage, known = (part["resources"].get("requests", {}).get("storage", "0") for part in (spec, before))
    if is_bound:
        spec["resources"]["requests"] = {**spec["resources"].get("requests", {}), "storage": known}
    free = ("volumeAttributesClassName",) if is_bound else ()
    if spec["volumeMode"] != before.get("volumeMode"):
        found.append(bad_value("volumeMode", spec["volumeMode"], _IMMUTABLE))
    if _without(spec, free) != _without(before, free):
        message = (
            "spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims"
        )
        found.append(forbidden_value("spec", message))
    given = old.get("status", {}).get("capacity", {}).get("storage", "0")
    if quantities.value(storage) < quantities.value(known) and quantities.value(storage) <= quantities.value(given):
        message = "field can not be less than status.capacity"
        found.append(forbidden_value("spec.resources.requests.storage", message))


def _priority(new: Raw, old: Raw, found: Found) -> None:
    if new["value"] != old["value"]:
        found.append(forbidden_value("value", "may not be changed in an update."))


def _quota(new: Raw, old: Raw, found: Found) -> None:
    if set(new["spec"].get("scopes", ())) != set(old["spec"].get("scopes", ())):
        found.append(bad_value("spec.scopes", new["spec"].get("scopes"), _IMMUTABLE))


def _service(new: Raw, old: Raw, found: Found) -> None:
    spec, before = new["spec"], old["spec"]
    if "ExternalName" in (spec["type"], before["type"]):
        return
    if spec["type"] == before["type"] == "LoadBalancer" and spec.get("loadBalancerClass") != before.get(
        "loadBalancerClass"
    ):
        found.append(bad_value("spec.loadBalancerClass", spec.get("loadBalancerClass"), "may not change once set"))
    has_health_check = spec["type"] == "LoadBalancer" and spec.get("externalTrafficPolicy") == "Local"
    if has_health_check and before.get("healthCheckNodePort") not in (None, spec.get("healthCheckNodePort")):
        found.append(forbidden_value("spec.healthCheckNodePort", _IMMUTABLE))
    address = spec.get("clusterIPs", [None])[0]
    if before.get("clusterIPs", [address])[0] != address:
        found.append(bad_value("spec.clusterIPs[0]", spec.get("clusterIPs"), "may not change once set"))
    elif address != "None" and before.get("ipFamilies", spec["ipFamilies"])[0] != spec["ipFamilies"][0]:
        message = f"expected an {spec['ipFamilies'][0]} value as indicated by `ipFamilies[0]`"
        found.append(bad_value("spec.clusterIPs[0]", address, message))


def _node(new: Raw, old: Raw, found: Found) -> None:
    before, now = old["spec"].get("providerID"), new["spec"].get("providerID")
    if before and before != now:
        found.append(bad_value("spec.providerID", now, f"field cannot be {'modified' if now else 'cleared'} once set"))


def _volume(new: Raw, old: Raw, found: Found) -> None:
    if new["spec"]["volumeMode"] != old["spec"]["volumeMode"]:
        found.append(bad_value("volumeMode", new["spec"]["volumeMode"], _IMMUTABLE))
    if _without(new["spec"], VOLUME_FIELDS) != _without(old["spec"], VOLUME_FIELDS):
        message = "spec.persistentvolumesource is immutable after creation"
        found.append(forbidden_value("spec.persistentvolumesource", message))


_CHECKS: Mapping[str, Callable[[Raw, Raw, Found], None]] = {
    "ConfigMap": _immutable_data,
    "Job": _job,
    "Node": _node,
    "PersistentVolume": _volume,
    "PersistentVolumeClaim": _claim,
    "Pod": _pod,
    "PriorityClass": _priority,
    "ResourceQuota": _quota,
    "Secret": _immutable_data,
    "Service": _service,
}
