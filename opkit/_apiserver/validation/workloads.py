"""Validate long-running workloads, and their PodDisruptionBudgets and HorizontalPodAutoscalers."""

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
from opkit._core.api import quantities
from opkit._core.api.body import Raw

_METRICS = {
    "ContainerResource": "containerResource",
    "External": "external",
    "Object": "object",
    "Pods": "pods",
    "Resource": "resource",
}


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


def _autoscaler(spec: Raw, at: str, found: Found) -> None:
    if spec["maxReplicas"] < spec["minReplicas"]:
        found.append(
            bad_value(f"{at}maxReplicas", spec["maxReplicas"], "must be greater than or equal to `minReplicas`")
        )
    types = [metric["type"] for metric in spec["metrics"]]
    if spec["minReplicas"] == 0 and not {"Object", "External"} & set(types):
        message = "must specify at least one Object or External metric to support scaling to zero replicas"
        found.append(forbidden_value(f"{at}metrics", message))


def _scale_target(target: Raw, at: str, found: Found) -> None:
    version = target.get("apiVersion", "")
    # A metric's object may be in the core group, unlike a scale target.
    needs_group = at.endswith("scaleTargetRef.") and target["kind"] != "ReplicationController"
    if version.count("/") > 1:
        found.append(bad_value(f"{at}apiVersion", version, f"unexpected GroupVersion string: {version}"))
    elif needs_group and not version.rpartition("/")[0]:
        found.append(bad_value(f"{at}apiVersion", version, "apiVersion must specify API group"))


def _metric(metric: Raw, at: str, found: Found) -> None:
    field = _METRICS.get(metric["type"])
    if field is None:
        found.append(unsupported(f"{at}type", metric["type"], _METRICS))
    elif field not in metric:
        found.append(required(at + field, "must populate information for the given metric source"))
    sources = [name for name in _METRICS.values() if name in metric]
    if len(sources) > 1:
        found += [
            forbidden_value(at + name, "must populate the given metric source only")
            for name in sources
            if name != field
        ]


def _object_metric(source: Raw, at: str, found: Found) -> None:
    if not source["target"].keys() & {"averageValue", "value"}:
        found.append(required(f"{at}target.averageValue", "must set either a target value or averageValue"))


def _metric_source(first: str, second: str, choice: str, both: str) -> Check:
    """Return a validator that requires a metric's `target` to set exactly one of two fields."""

    def check(source: Raw, at: str, found: Found) -> None:
        given = source["target"].keys() & {first, second}
        if not given:
            found.append(required(f"{at}target.{first}", f"must set either {choice}"))
        elif len(given) > 1:
            found.append(forbidden_value(f"{at}target.{second}", f"may not set both {both}"))

    return check


_resource_metric = _metric_source(
    "averageUtilization",
    "averageValue",
    "a target raw value or a target utilization",
    "a target raw value and a target utilization",
)
_external_metric = _metric_source(
    "averageValue",
    "value",
    "a target value for metric or a per-pod target",
    "a target value for metric and a per-pod target",
)


def _pods_metric(source: Raw, at: str, found: Found) -> None:
    if "averageValue" not in source["target"]:
        found.append(required(f"{at}target.averageValue", "must specify a positive target averageValue"))


def _metric_identifier(metric: Raw, at: str, found: Found) -> None:
    # kube-apiserver does not validate the selector of a metric.
    found[:] = [cause for cause in found if not cause.field.startswith(f"{at}selector.")]


def _metric_target(target: Raw, at: str, found: Found) -> None:
    if target["type"] not in ("Utilization", "Value", "AverageValue"):
        found.append(bad_value(f"{at}type", target["type"], "must be either Utilization, Value, or AverageValue"))
    for field in ("value", "averageValue"):
        if field in target and quantities.value(target[field]) <= 0:
            found.append(bad_value(at + field, target[field], "must be positive"))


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
    "autoscaling.v2.ContainerResourceMetricSource": _resource_metric,
    "autoscaling.v2.CrossVersionObjectReference": _scale_target,
    "autoscaling.v2.ExternalMetricSource": _external_metric,
    "autoscaling.v2.HorizontalPodAutoscalerSpec": _autoscaler,
    "autoscaling.v2.MetricIdentifier": _metric_identifier,
    "autoscaling.v2.MetricSpec": _metric,
    "autoscaling.v2.MetricTarget": _metric_target,
    "autoscaling.v2.ObjectMetricSource": _object_metric,
    "autoscaling.v2.PodsMetricSource": _pods_metric,
    "autoscaling.v2.ResourceMetricSource": _resource_metric,
    "core.v1.PodTemplate": _pod_template,
    "core.v1.ReplicationControllerSpec": _replication_controller,
    "policy.v1.PodDisruptionBudgetSpec": _budget,
}
