"""Validate workloads, Jobs, PodDisruptionBudgets and HorizontalPodAutoscalers."""

from __future__ import annotations

from collections.abc import Mapping

from opkit._apiserver.errors import bad_value, forbidden_value, required
from opkit._apiserver.validation import pods
from opkit._apiserver.validation.field_errors import Check, Found, replace_errors, unsupported
from opkit._core.api import quantities
from opkit._core.api.body import Raw
from opkit._core.api.selector import LabelSelector

_METRICS = {
    "ContainerResource": "containerResource",
    "External": "external",
    "Object": "object",
    "Pods": "pods",
    "Resource": "resource",
}


def _selector_and_template(spec: Raw, at: str, found: Found) -> None:
    """Check that a workload's selector matches its Pod template, and that the template's Pods always restart."""
    selector, template = spec["selector"], spec["template"]
    labels = template["metadata"].get("labels", {})
    is_daemon_set = "updateStrategy" in spec and "podManagementPolicy" not in spec
    if selector is None and not is_daemon_set:
        found.append(required(f"{at}selector"))
    elif selector == {}:
        found.append(bad_value(f"{at}selector", selector, "empty selector is invalid for this kind"))
    if selector is None or (selector and not _matches(selector, labels)):
        message = "`selector` does not match template `labels`"
        found.append(bad_value(f"{at}template.metadata.labels", labels or None, message))
    claims = {claim["metadata"].get("name", ""): claim for claim in spec.get("volumeClaimTemplates", ())}
    pods.check_template(template, f"{at}template.", found, claims)
    check_long_running(template["spec"], f"{at}template.spec.", found)


def _matches(selector: Raw, labels: Mapping[str, str]) -> bool:
    try:
        return LabelSelector.parse(selector).matches(labels)
    except ValueError:
        return True  # the selector's own checks report it


def check_long_running(spec: Raw, at: str, found: Found) -> None:
    if spec["restartPolicy"] != "Always":
        found.append(unsupported(f"{at}restartPolicy", spec["restartPolicy"], ("Always",)))
    if "activeDeadlineSeconds" in spec:
        found.append(forbidden_value(f"{at}activeDeadlineSeconds", "activeDeadlineSeconds is not supported here"))


def _deployment(spec: Raw, at: str, found: Found) -> None:
    _selector_and_template(spec, at, found)
    if spec["progressDeadlineSeconds"] <= spec.get("minReadySeconds", 0):
        message = "must be greater than minReadySeconds"
        found.append(bad_value(f"{at}progressDeadlineSeconds", spec["progressDeadlineSeconds"], message))


def _deployment_strategy(strategy: Raw, at: str, found: Found) -> None:
    if strategy["type"] == "Recreate" and "rollingUpdate" in strategy:
        message = "may not be specified when strategy `type` is 'Recreate'"
        found.append(forbidden_value(f"{at}rollingUpdate", message))


def _rolling_deployment(update: Raw, at: str, found: Found) -> None:
    if _is_zero(update["maxUnavailable"]) and _is_zero(update["maxSurge"]):
        found.append(bad_value(f"{at}maxUnavailable", update["maxUnavailable"], "may not be 0 when `maxSurge` is 0"))


def _rolling_daemon_set(update: Raw, at: str, found: Found) -> None:
    has_surge, has_unavailable = not _is_zero(update["maxSurge"]), not _is_zero(update["maxUnavailable"])
    if has_surge and has_unavailable:
        found.append(bad_value(f"{at}maxSurge", update["maxSurge"], "may not be set when maxUnavailable is non-zero"))
    elif not has_surge and not has_unavailable:
        found.append(required(f"{at}maxUnavailable", "cannot be 0 when maxSurge is 0"))


def _stateful_set(spec: Raw, at: str, found: Found) -> None:
    _selector_and_template(spec, at, found)
    # A StatefulSet overwrites these fields in its Pods, so kube-apiserver does not check them.
    names = (f"{at}template.spec.hostname", f"{at}template.spec.subdomain")
    found[:] = [cause for cause in found if cause.field not in names]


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
    check_long_running(template["spec"], f"{at}template.spec.", found)


def _pod_template(template: Raw, at: str, found: Found) -> None:
    pods.check_template(template["template"], f"{at}template.", found)


# Jobs


def _job(job: Raw, at: str, found: Found) -> None:
    """
    Validate a Job's selector. Job templates skip this check, because the selector is generated when the Job is created.
    """
    spec = job["spec"]
    if spec.get("selector") is None:
        found.append(required(f"{at}spec.selector"))
    labels = spec["template"]["metadata"].get("labels", {})
    if spec.get("selector") is None or not _matches(spec["selector"], labels):
        message = "`selector` does not match template `labels`"
        found.append(bad_value(f"{at}spec.template.metadata.labels", labels or None, message))


def _job_template(template: Raw, at: str, found: Found) -> None:
    spec = template["spec"]
    if "selector" in spec:
        found.append(bad_value(f"{at}spec.selector", spec["selector"], "`selector` will be auto-generated"))
    if spec.get("manualSelector"):
        found.append(unsupported(f"{at}spec.manualSelector", True, ("nil", "false")))


def _job_spec(spec: Raw, at: str, found: Found) -> None:
    is_indexed = spec.get("completionMode") == "Indexed"
    if is_indexed and "completions" not in spec:
        found.append(required(f"{at}completions", "when completion mode is Indexed"))
    if "maxFailedIndexes" in spec and "backoffLimitPerIndex" not in spec:
        found.append(required(f"{at}backoffLimitPerIndex", "when maxFailedIndexes is specified"))
    for field in ("backoffLimitPerIndex", "maxFailedIndexes", "successPolicy"):
        if field in spec and not is_indexed:
            found.append(bad_value(at + field, spec[field], "requires indexed completion mode"))
    _check_indexes(spec, at, found)
    pods.check_template(spec["template"], f"{at}template.", found)
    _check_job_policies(spec, at, found)


def _check_indexes(spec: Raw, at: str, found: Found) -> None:
    """Check that `maxFailedIndexes` and `succeededCount` do not exceed `completions`."""
    completions = spec.get("completions")
    if completions is None:
        return
    if spec.get("maxFailedIndexes", completions) > completions:
        found.append(
            bad_value(f"{at}maxFailedIndexes", spec["maxFailedIndexes"], "must be less than or equal to completions")
        )
    for index, rule in enumerate(spec.get("successPolicy", {}).get("rules") or ()):
        if rule.get("succeededCount", completions) > completions:
            message = f"must be less than or equal to {completions} (the number of specified completions)"
            found.append(bad_value(f"{at}successPolicy.rules[{index}].succeededCount", rule["succeededCount"], message))


def _failure_rule(rule: Raw, at: str, found: Found) -> None:
    if "onExitCodes" not in rule and not rule.get("onPodConditions"):
        found.append(bad_value(at[:-1], rule, "specifying one of OnExitCodes and OnPodConditions is required"))


def _exit_codes(requirement: Raw, at: str, found: Found) -> None:
    if not requirement["values"]:
        found.append(bad_value(f"{at}values", None, "at least one value is required"))


def _success_rule(rule: Raw, at: str, found: Found) -> None:
    if "succeededCount" not in rule and "succeededIndexes" not in rule:
        message = "at least one of succeededCount or succeededIndexes must be specified"
        found.append(required(at[:-1], message))


def _check_job_policies(spec: Raw, at: str, found: Found) -> None:
    """Check a Job's `restartPolicy`, which may not be `Always`, and its `podReplacementPolicy`."""
    if "podFailurePolicy" in spec and spec.get("podReplacementPolicy", "Failed") != "Failed":
        found.append(unsupported(f"{at}podReplacementPolicy", spec["podReplacementPolicy"], ("Failed",)))
    policy = spec["template"]["spec"]["restartPolicy"]
    if policy == "Always":
        found.append(required(f"{at}template.spec.restartPolicy", 'valid values: "OnFailure", "Never"'))
    elif "podFailurePolicy" in spec and policy != "Never":
        message = 'only "Never" is supported when podFailurePolicy is specified'
        found.append(bad_value(f"{at}template.spec.restartPolicy", policy, message))


def _is_zero(amount: int | str) -> bool:
    return amount == 0 or (isinstance(amount, str) and not amount.rstrip("%").strip("0"))


# Budgets and scaling


def _budget(spec: Raw, at: str, found: Found) -> None:
    if "minAvailable" in spec and "maxUnavailable" in spec:
        found.append(bad_value(at[:-1], spec, "minAvailable and maxUnavailable cannot be both set"))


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
    if at.endswith("describedObject."):
        return  # a metric's object may be in the core group, unlike a scale target
    version = target.get("apiVersion", "")
    if "/" not in version and target["kind"] != "ReplicationController":
        found.append(bad_value(f"{at}apiVersion", version, "apiVersion must specify API group"))


def _metric(metric: Raw, at: str, found: Found) -> None:
    field = _METRICS.get(metric["type"])
    if field is None:
        found.append(unsupported(f"{at}type", metric["type"], _METRICS))
    elif field not in metric:
        found.append(required(at + field, "must populate information for the given metric source"))


def _object_metric(source: Raw, at: str, found: Found) -> None:
    if not source["target"].keys() & {"averageValue", "value"}:
        found.append(required(f"{at}target.averageValue", "must set either a target value or averageValue"))


def _metric_source(targets: tuple[str, ...]) -> Check:
    """Return a validator that requires an autoscaler metric's `target` to set exactly one of these fields."""

    def check(source: Raw, at: str, found: Found) -> None:
        if not any(name in source["target"] for name in targets):
            found.append(required(f"{at}target.{targets[0]}", "must set a target"))
        elif all(name in source["target"] for name in targets) and len(targets) > 1:
            found.append(forbidden_value(f"{at}target.{targets[1]}", "may not set two targets"))

    return check


def _metric_target(target: Raw, at: str, found: Found) -> None:
    if target["type"] not in ("Utilization", "Value", "AverageValue"):
        found.append(bad_value(f"{at}type", target["type"], "must be either Utilization, Value, or AverageValue"))
    for field in ("value", "averageValue"):
        if field in target and quantities.value(target[field]) <= 0:
            found.append(bad_value(at + field, target[field], "must be positive"))


CHECKS: Mapping[str, Check] = {
    "autoscaling.v2.CrossVersionObjectReference": _scale_target,
    "autoscaling.v2.HorizontalPodAutoscalerSpec": _autoscaler,
    "autoscaling.v2.ContainerResourceMetricSource": _metric_source(("averageUtilization", "averageValue")),
    "autoscaling.v2.ExternalMetricSource": _metric_source(("averageValue", "value")),
    "autoscaling.v2.MetricSpec": _metric,
    "autoscaling.v2.MetricTarget": _metric_target,
    "autoscaling.v2.ObjectMetricSource": _object_metric,
    "autoscaling.v2.PodsMetricSource": _metric_source(("averageValue",)),
    "autoscaling.v2.ResourceMetricSource": _metric_source(("averageUtilization", "averageValue")),
    "policy.v1.PodDisruptionBudgetSpec": _budget,
    "apps.v1.DaemonSetSpec": _selector_and_template,
    "apps.v1.DeploymentSpec": _deployment,
    "apps.v1.DeploymentStrategy": _deployment_strategy,
    "apps.v1.ReplicaSetSpec": _selector_and_template,
    "apps.v1.RollingUpdateDaemonSet": _rolling_daemon_set,
    "apps.v1.RollingUpdateDeployment": _rolling_deployment,
    "apps.v1.RollingUpdateStatefulSetStrategy": _rolling_stateful_set,
    "apps.v1.StatefulSetSpec": _stateful_set,
    "apps.v1.StatefulSetUpdateStrategy": _stateful_set_strategy,
    "batch.v1.Job": _job,
    "batch.v1.JobSpec": _job_spec,
    "batch.v1.JobTemplateSpec": _job_template,
    "batch.v1.PodFailurePolicyOnExitCodesRequirement": _exit_codes,
    "batch.v1.PodFailurePolicyRule": _failure_rule,
    "batch.v1.SuccessPolicyRule": _success_rule,
    "core.v1.PodTemplate": _pod_template,
    "core.v1.ReplicationControllerSpec": _replication_controller,
}
