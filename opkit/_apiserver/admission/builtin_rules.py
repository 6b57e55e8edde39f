"""Decode, default and validate objects of built-in kinds in their storage version."""

import contextlib
from collections.abc import Callable, Mapping

from opkit._apiserver.admission import builtin_changes
from opkit._apiserver.builtins import additions
from opkit._apiserver.crd_validation import crd
from opkit._apiserver.errors import Cause, bad_value, forbidden_value
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.validation import checks, objects, scheduling
from opkit._apiserver.validation.field_errors import Found
from opkit._core.api.body import Raw
from opkit._kubemodel import decoding, types
from opkit._kubemodel.errors import DecodeError

POD_SPEC_SUBRESOURCES = ("binding", "ephemeralcontainers", "resize")
"""The subresources that change fields of a Pod that are otherwise immutable."""


# The name of a CronJob's Job has 11 more characters, and must fit in a label.
_CRON_JOB_NAME_LIMIT = 52
_INGRESS_CLASS = "kubernetes.io/ingress.class"


def complete(endpoint: Endpoint, body: Raw, old: Raw | None, unknown: list[str]) -> Raw:
    """
    Return the body as it will be stored, with its metadata unchanged.

    Unknown fields are dropped and their paths added to `unknown`. Raises `DecodeError` for a value of the wrong type.
    """
    given = {key: value for key, value in body.items() if key != "metadata"}
    kind = endpoint.kind
    made = decoding.decode(_type_of(endpoint), given, unknown)
    made["metadata"] = body["metadata"]
    if kind.kind == "CustomResourceDefinition":
        crd.complete(made, old)
    if old is not None and (kind.kind, endpoint.version.name) == ("HorizontalPodAutoscaler", "v1"):
        additions.preserve_autoscaler_v2_fields(made["spec"], old["spec"])
    additions.add(kind.kind, made, old)
    return made


def decoded(endpoint: Endpoint, body: Raw, unknown: list[str]) -> Raw:
    """Return a body as `complete` does, but without the fields that the server adds after mutating admission."""
    given = {key: value for key, value in body.items() if key != "metadata"}
    made: Raw = {**decoding.decode(_type_of(endpoint), given, unknown), "metadata": body["metadata"]}
    additions.add_decoded(endpoint.kind.kind, made)
    return made


def causes(endpoint: Endpoint, body: Raw, old: Raw | None, subresource: str) -> list[Cause]:
    """Return the validation errors of a built-in object whose defaults are applied. See also `metadata.causes`."""
    kind = endpoint.kind.kind
    if kind == "CustomResourceDefinition":
        return list(crd.causes(body, old))
    found: list[Cause] = []
    checks.check(_type_of(endpoint), body, "", found)
    if found and old is not None:
        # An object from an older state file may break a newer rule, and must still accept updates.
        stored = _stored_causes(endpoint, old)
        found = [cause for cause in found if cause not in stored]
    if endpoint.kind.group == "events.k8s.io":
        objects.check_new_event(body, old, found)
    if old is None and kind in _CREATION_CHECKS:
        _CREATION_CHECKS[kind](body, found)
    elif old is not None and subresource not in POD_SPEC_SUBRESOURCES:
        builtin_changes.check_change(kind, body, old, found)
    return found


def _stored_causes(endpoint: Endpoint, stored: Raw) -> list[Cause]:
    """Return the validation errors of a stored object, or none if it has a value of the wrong type."""
    found: list[Cause] = []
    with contextlib.suppress(DecodeError):
        checks.check(_type_of(endpoint), decoded(endpoint, stored, []), "", found)
    return found


def _type_of(endpoint: Endpoint) -> str:
    kind = endpoint.kind
    group, _ = kind.key
    version = kind.versions[0] if endpoint.version.to_storage is not None else endpoint.version
    type = types.kind_type(f"{group}/{version.name}" if group else version.name, kind.kind)
    assert type is not None, f"the types of {kind.qualified} are not known"
    return type.name


def _new_cron_job(new: Raw, found: Found) -> None:
    name = new["metadata"].get("name", "")
    if len(name) > _CRON_JOB_NAME_LIMIT:
        found.append(bad_value("metadata.name", name, f"must be no more than {_CRON_JOB_NAME_LIMIT} characters"))


def _new_ingress(new: Raw, found: Found) -> None:
    annotated = (new["metadata"].get("annotations") or {}).get(_INGRESS_CLASS)
    if annotated is not None and new["spec"].get("ingressClassName", annotated) != annotated:
        message = "must match `ingressClassName` when both are specified"
        found.append(bad_value(f"annotations.{_INGRESS_CLASS}", annotated, message))


def _new_job(new: Raw, found: Found) -> None:
    spec = new["spec"]
    if spec["manualSelector"]:
        return
    generated = additions.job_labels(new["metadata"])
    labels = spec["template"]["metadata"]["labels"]
    for key, value in generated.items():
        if labels[key] != value:
            found.append(bad_value(f"spec.template.metadata.labels[{key}]", labels, f"must be '{value}'"))
    if not scheduling.matches(spec["selector"], generated):
        found.append(bad_value("spec.selector", spec["selector"], "`selector` not auto-generated"))


def _new_pod(new: Raw, found: Found) -> None:
    spec = new["spec"]
    if "ephemeralContainers" in spec:
        found.append(forbidden_value("spec.ephemeralContainers", "cannot be set on create"))
    if "nodeName" in spec and "schedulingGates" in spec:
        found.append(forbidden_value("spec.nodeName", "cannot be set until all schedulingGates have been cleared"))


def _new_service(new: Raw, found: Found) -> None:
    spec = new["spec"]
    for field, what in (("clusterIPs", "cluster IPs"), ("ipFamilies", "IP families")):
        if spec.get("ipFamilyPolicy") == "SingleStack" and len(set(spec.get(field, ()))) > 1:
            message = f"must be 'RequireDualStack' or 'PreferDualStack' when multiple {what} are specified"
            found.append(bad_value("spec.ipFamilyPolicy", "SingleStack", message))


_CREATION_CHECKS: Mapping[str, Callable[[Raw, Found], None]] = {
    "CronJob": _new_cron_job,
    "Ingress": _new_ingress,
    "Job": _new_job,
    "Pod": _new_pod,
    "Service": _new_service,
}
"""The rules that hold only when an object is created."""
