"""Validate long-running workloads and PodDisruptionBudgets."""

from collections.abc import Callable, Mapping

from opkit._apiserver.errors import bad_value, forbidden_value, required
from opkit._apiserver.validation import pods, scheduling
from opkit._apiserver.validation.field_errors import (
    Check,
    Found,
    move_errors,
    replace_errors,
    unsupported,
)
from opkit._core.api.body import Raw


def _workload(kind: str) -> Check:
    """Return a validator that requires a selector that matches the Pod template, and Pods that always restart."""

    def check(spec: Raw, at: str, found: Found) -> None:
        selector = spec["selector"]
        template = spec["template"]
        labels = template["metadata"].get("labels", {})
        if selector is None and kind != "DaemonSet":
            found.append(required(f"{at}selector"))
        elif selector == {}:
            shown = "deployment" if kind == "ReplicaSet" else kind.lower()
            found.append(bad_value(f"{at}selector", selector, f"empty selector is invalid for {shown}"))
        if any(cause.field.startswith(f"{at}selector.") for cause in found):
            if kind != "DaemonSet":
                found.append(bad_value(f"{at}selector", selector, "invalid label selector"))
        elif selector is None or not scheduling.matches(selector, labels):
            message = "`selector` does not match template `labels`"
            found.append(bad_value(f"{at}template.metadata.labels", labels or None, message))
        pods.check_template(template, f"{at}template.", found)
        _check_long_running(kind, template["spec"], f"{at}template.spec.", found)

    return check


_replica_set = _workload("ReplicaSet")


def _check_long_running(kind: str, spec: Raw, at: str, found: Found) -> None:
    if spec["restartPolicy"] != "Always":
        found.append(unsupported(f"{at}restartPolicy", spec["restartPolicy"], ("Always",)))
    if "activeDeadlineSeconds" in spec:
        found.append(forbidden_value(f"{at}activeDeadlineSeconds", f"activeDeadlineSeconds in {kind} is not Supported"))


def _deployment(spec: Raw, at: str, found: Found) -> None:
    _replica_set(spec, at, found)
    if spec["progressDeadlineSeconds"] <= spec.get("minReadySeconds", 0):
        message = "must be greater than minReadySeconds"
        found.append(bad_value(f"{at}progressDeadlineSeconds", spec["progressDeadlineSeconds"], message))


def _strategy(strategy: Raw, at: str, found: Found) -> None:
    # kube-apiserver reports an unknown type at the strategy.
    move_errors(found, f"{at}type", at[:-1])


def _deployment_strategy(strategy: Raw, at: str, found: Found) -> None:
    _strategy(strategy, at, found)
    if strategy["type"] == "Recreate" and "rollingUpdate" in strategy:
        message = "may not be specified when strategy `type` is 'Recreate'"
        replace_errors(found, f"{at}rollingUpdate", forbidden_value(f"{at}rollingUpdate", message))


def _rolling_deployment(update: Raw, at: str, found: Found) -> None:
    if _is_zero(update["maxUnavailable"]) and _is_zero(update["maxSurge"]):
        found.append(bad_value(f"{at}maxUnavailable", update["maxUnavailable"], "may not be 0 when `maxSurge` is 0"))


def _rolling_daemon_set(update: Raw, at: str, found: Found) -> None:
    has_surge, has_unavailable = not _is_zero(update["maxSurge"]), not _is_zero(update["maxUnavailable"])
    if has_surge and has_unavailable:
        found.append(bad_value(f"{at}maxSurge", update["maxSurge"], "may not be set when maxUnavailable is non-zero"))
    elif not has_surge and not has_unavailable:
        found.append(required(f"{at}maxUnavailable", "cannot be 0 when maxSurge is 0"))


def _stateful_set_strategy(strategy: Raw, at: str, found: Found) -> None:
    if strategy["type"] not in ("RollingUpdate", "OnDelete"):
        replace_errors(found, at[:-1], bad_value(at[:-1], strategy, "must be 'RollingUpdate' or 'OnDelete'"))
    elif strategy["type"] == "OnDelete" and "rollingUpdate" in strategy:
        message = "only allowed for updateStrategy 'RollingUpdate'"
        replace_errors(found, f"{at}rollingUpdate", bad_value(f"{at}rollingUpdate", strategy["rollingUpdate"], message))


def _rolling_stateful_set(update: Raw, at: str, found: Found) -> None:
    if _is_zero(update["maxUnavailable"]):
        found.append(bad_value(f"{at}maxUnavailable", update["maxUnavailable"], "cannot be 0"))


def _replication_controller(spec: Raw, at: str, found: Found) -> None:
    selector, template = spec.get("selector"), spec.get("template")
    if not selector:
        found.append(required(f"{at}selector"))
    if template is None:
        found.append(required(f"{at}template"))
        return
    labels = template["metadata"].get("labels", {})
    if selector and not selector.items() <= labels.items():
        message = "`selector` does not match template `labels`"
        found.append(bad_value(f"{at}template.metadata.labels", labels, message))
    pods.check_template(template, f"{at}template.", found)
    _check_long_running("ReplicationController", template["spec"], f"{at}template.spec.", found)


def _pod_template(template: Raw, at: str, found: Found) -> None:
    pods.check_template(template["template"], f"{at}template.", found)


def _is_zero(amount: int | str) -> bool:
    return amount == 0 or (isinstance(amount, str) and not amount.rstrip("%").strip("0"))


def _budget(spec: Raw, at: str, found: Found) -> None:
    if "minAvailable" in spec and "maxUnavailable" in spec:
        found.append(bad_value(at[:-1], spec, "minAvailable and maxUnavailable cannot be both set"))


def _effective_stateful_set(spec: Raw) -> Raw:
    """Return a StatefulSet spec with the volumes that its Pods get, and without the names that it overwrites."""
    claims = dict.fromkeys(claim["metadata"].get("name", "") for claim in spec.get("volumeClaimTemplates", ()))
    pod = {key: value for key, value in spec["template"]["spec"].items() if key not in ("hostname", "subdomain")}
    pod["volumes"] = [
        *({"name": name, "persistentVolumeClaim": {"claimName": name}} for name in claims),
        *(volume for volume in pod.get("volumes", ()) if volume["name"] not in claims),
    ]
    return {**spec, "template": {**spec["template"], "spec": pod}}


def _effective_daemon_set_strategy(strategy: Raw) -> Raw:
    return strategy if strategy["type"] == "RollingUpdate" else {"type": strategy["type"]}


EFFECTIVE: Mapping[str, Callable[[Raw], Raw]] = {
    "apps.v1.DaemonSetUpdateStrategy": _effective_daemon_set_strategy,
    "apps.v1.StatefulSetSpec": _effective_stateful_set,
}
"""The functions, by Go type, that return the value that kube-apiserver validates in place of the given one."""

CHECKS: Mapping[str, Check] = {
    "apps.v1.DaemonSetSpec": _workload("DaemonSet"),
    "apps.v1.DaemonSetUpdateStrategy": _strategy,
    "apps.v1.DeploymentSpec": _deployment,
    "apps.v1.DeploymentStrategy": _deployment_strategy,
    "apps.v1.ReplicaSetSpec": _replica_set,
    "apps.v1.RollingUpdateDaemonSet": _rolling_daemon_set,
    "apps.v1.RollingUpdateDeployment": _rolling_deployment,
    "apps.v1.RollingUpdateStatefulSetStrategy": _rolling_stateful_set,
    "apps.v1.StatefulSetSpec": _workload("StatefulSet"),
    "apps.v1.StatefulSetUpdateStrategy": _stateful_set_strategy,
    "core.v1.PodTemplate": _pod_template,
    "core.v1.ReplicationControllerSpec": _replication_controller,
    "policy.v1.PodDisruptionBudgetSpec": _budget,
}
