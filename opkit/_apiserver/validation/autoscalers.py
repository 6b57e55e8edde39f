"""Validate HorizontalPodAutoscalers."""

from collections.abc import Mapping

from opkit._apiserver.errors import bad_value, forbidden_value, required
from opkit._apiserver.validation.field_errors import (
    Check,
    Found,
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
}
