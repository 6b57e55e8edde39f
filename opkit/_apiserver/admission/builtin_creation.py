"""Apply the rules of built-in kinds that hold only when an object is created."""

from collections.abc import Callable, Mapping

from opkit._apiserver.builtins import additions
from opkit._apiserver.errors import bad_value, forbidden_value
from opkit._apiserver.validation import scheduling
from opkit._apiserver.validation.field_errors import Found
from opkit._core.api.body import Raw

# The name of a CronJob's Job has 11 more characters, and must fit in a label.
_CRON_JOB_NAME_LIMIT = 52
_INGRESS_CLASS = "kubernetes.io/ingress.class"


def check_creation(kind: str, new: Raw, found: Found) -> None:
    """Append the validation errors that only a new object can have to `found`."""
    if kind in _CHECKS:
        _CHECKS[kind](new, found)


def _cron_job(new: Raw, found: Found) -> None:
    name = new["metadata"].get("name", "")
    if len(name) > _CRON_JOB_NAME_LIMIT:
        found.append(bad_value("metadata.name", name, f"must be no more than {_CRON_JOB_NAME_LIMIT} characters"))


def _ingress(new: Raw, found: Found) -> None:
    annotated = (new["metadata"].get("annotations") or {}).get(_INGRESS_CLASS)
    if annotated is not None and new["spec"].get("ingressClassName", annotated) != annotated:
        message = "must match `ingressClassName` when both are specified"
        found.append(bad_value(f"annotations.{_INGRESS_CLASS}", annotated, message))


def _job(new: Raw, found: Found) -> None:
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


def _pod(new: Raw, found: Found) -> None:
    spec = new["spec"]
    if "ephemeralContainers" in spec:
        found.append(forbidden_value("spec.ephemeralContainers", "cannot be set on create"))
    if "nodeName" in spec and "schedulingGates" in spec:
        found.append(forbidden_value("spec.nodeName", "cannot be set until all schedulingGates have been cleared"))


def _service(new: Raw, found: Found) -> None:
    spec = new["spec"]
    for field, what in (("clusterIPs", "cluster IPs"), ("ipFamilies", "IP families")):
        if spec.get("ipFamilyPolicy") == "SingleStack" and len(set(spec.get(field, ()))) > 1:
            message = f"must be 'RequireDualStack' or 'PreferDualStack' when multiple {what} are specified"
            found.append(bad_value("spec.ipFamilyPolicy", "SingleStack", message))


_CHECKS: Mapping[str, Callable[[Raw, Found], None]] = {
    "CronJob": _cron_job,
    "Ingress": _ingress,
    "Job": _job,
    "Pod": _pod,
    "Service": _service,
}
