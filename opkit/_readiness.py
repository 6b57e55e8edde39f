"""Decide from an object's status whether it is ready, following `kubectl rollout status` and kstatus."""

from collections.abc import Callable, Mapping
from typing import Any

from opkit._core.api.health import ABNORMAL_IF_TRUE
from opkit._crd.library_objects import LibraryObject
from opkit._crd.objects import Object, body_of
from opkit._kubemodel.builtin_resources import BUILTIN_RESOURCES

_Map = Mapping[str, Any]


class _Malformed(Exception):
    """Report a field of the wrong type."""


def is_ready(body: Mapping[str, Any] | Object | LibraryObject | None) -> bool:
    """
    Return whether an object is ready, according to its status.

    - A Deployment, StatefulSet or DaemonSet is ready when its rollout is complete. Pods that a partition or the
      `OnDelete` strategy holds back must be ready, but need not be updated.
    - A Job is ready when it is complete, and a Pod when it is ready or has succeeded.
    - A PersistentVolumeClaim is ready when it is bound.
    - A Service is ready at once, except that a load balancer needs an address.
    - A CRD is ready when it is established, unless its names are rejected. An APIService is ready when it is
      available, and a Namespace when it is active.
    - An object of a built-in kind that has no status, such as a ConfigMap or a Role, is ready at once.
    - Any other object is ready when its `Ready` condition is true, neither `Reconciling` nor `Stalled` is, and any
      `status.observedGeneration` equals its generation.

    The result is `False` for `None`, a terminating object, a malformed status, and a status or condition whose
    `observedGeneration` is behind `metadata.generation`. The status of a Deployment, StatefulSet or DaemonSet must have
    that field, also in a test. Raises `TypeError` for anything but one object or `None`.

    ```python
    @opkit.reconcile("webapps.v1.example.com", owns=["deployments.apps"])
    def reconcile(secondary, conditions):
        deployments = secondary("deployments")
        ready = bool(deployments) and all(map(opkit.is_ready, deployments))
        conditions.set("Ready", ready, "RolledOut" if ready else "RollingOut")
    ```
    """
    if body is None:
        return False
    found = None if isinstance(body, list | tuple) else body_of(body)
    if not isinstance(found, Mapping):
        raise TypeError(
            f"is_ready() takes one object or None, not {type(body).__name__}; "
            "for several objects, use all(map(opkit.is_ready, objects))"
        )
    try:
        if _map(found, "metadata").get("deletionTimestamp") or _is_behind(_map(found, "status"), found):
            return False
        group, slash, _ = str(found.get("apiVersion")).partition("/")
        check = _CHECKS.get((group if slash or group != "v1" else "", str(found.get("kind"))), _has_ready_condition)
        return check(found)
    except _Malformed:
        return False


def _deployment(body: _Map) -> bool:
    status, wanted = _map(body, "status"), _number(_map(body, "spec"), "replicas", 1)
    return (
        _is_observed(body, wanted)
        and _condition(body, "Progressing").get("reason") != "ProgressDeadlineExceeded"
        and _number(status, "updatedReplicas") == wanted
        and _number(status, "replicas") <= wanted
        and _number(status, "availableReplicas") >= wanted
        and _number(status, "readyReplicas", wanted) >= wanted
        and not _number(status, "unavailableReplicas")
    )


def _stateful_set(body: _Map) -> bool:
    spec, status = _map(body, "spec"), _map(body, "status")
    wanted, strategy = _number(spec, "replicas", 1), _map(spec, "updateStrategy")
    if not _is_observed(body, wanted) or _number(status, "replicas") > wanted:
        return False
    if _number(status, "readyReplicas") < wanted:
        return False
    # The server adds `availableReplicas: 0` to a status that omits it, so trust it only where it matters.
    if _number(spec, "minReadySeconds") and _number(status, "availableReplicas", wanted) < wanted:
        return False
    if strategy.get("type") == "OnDelete":
        return True
    rolling = _map(strategy, "rollingUpdate")
    if partition := _number(rolling, "partition"):
        return _number(status, "updatedReplicas") >= wanted - partition
    if wanted and status.get("currentRevision") != status.get("updateRevision"):
        return False
    # The controller omits a count of 0, and a new set has equal revisions even if its adopted Pods are outdated.
    is_count_optional = not status.get("updateRevision") and rolling.get("partition") is None
    return _number(status, "updatedReplicas", wanted if is_count_optional else 0) >= wanted


def _daemon_set(body: _Map) -> bool:
    status = _map(body, "status")
    wanted = _number(status, "desiredNumberScheduled")
    is_manual = _map(_map(body, "spec"), "updateStrategy").get("type") == "OnDelete"
    return (
        _is_observed(body, wanted)
        and (is_manual or _number(status, "updatedNumberScheduled") >= wanted)
        and _number(status, "numberAvailable") >= wanted
        and not _number(status, "numberUnavailable")
    )


def _job(body: _Map) -> bool:
    return _is_true(body, "Complete")


def _pod(body: _Map) -> bool:
    phase = _map(body, "status").get("phase")
    return phase == "Succeeded" or (phase != "Failed" and _is_true(body, "Ready"))


def _claim(body: _Map) -> bool:
    return _map(body, "status").get("phase") == "Bound"


def _service(body: _Map) -> bool:
    if _map(body, "spec").get("type") != "LoadBalancer":
        return True
    return bool(_maps(_map(_map(body, "status"), "loadBalancer"), "ingress"))


def _definition(body: _Map) -> bool:
    return _is_true(body, "Established") and _condition(body, "NamesAccepted").get("status") != "False"


def _api_service(body: _Map) -> bool:
    return _is_true(body, "Available")


def _namespace(body: _Map) -> bool:
    return _map(body, "status").get("phase") == "Active"


def _without_status(body: _Map) -> bool:
    # A review, such as a TokenReview, has a status although it has no such subresource.
    return not body.get("status")


def _has_ready_condition(body: _Map) -> bool:
    generation = _number(_map(body, "metadata"), "generation")
    # A restored status can be ahead, because the generation starts again at 1.
    if generation and _number(_map(body, "status"), "observedGeneration", generation) != generation:
        return False
    return _is_true(body, "Ready") and all(
        _condition(body, type_).get("status") != "True" for type_ in ABNORMAL_IF_TRUE
    )


_CHECKS: dict[tuple[str, str], Callable[[_Map], bool]] = {
    **{(one.group, one.kind): _without_status for one in BUILTIN_RESOURCES if one.kind and not one.has_status},
    ("apps", "Deployment"): _deployment,
    ("apps", "StatefulSet"): _stateful_set,
    ("apps", "DaemonSet"): _daemon_set,
    ("batch", "Job"): _job,
    ("", "Pod"): _pod,
    ("", "PersistentVolumeClaim"): _claim,
    ("", "Service"): _service,
    ("", "Namespace"): _namespace,
    ("apiextensions.k8s.io", "CustomResourceDefinition"): _definition,
    ("apiregistration.k8s.io", "APIService"): _api_service,
}


def _is_observed(body: _Map, wanted: int) -> bool:
    """Return whether a workload's controller has written its status. Until then, all counts are zero."""
    if _number(_map(body, "status"), "observedGeneration"):
        return True
    return wanted > 0 and not _number(_map(body, "metadata"), "generation")


def _is_behind(part: _Map, body: _Map) -> bool:
    """Return whether a status or a condition describes an earlier generation of the object."""
    generation = _number(_map(body, "metadata"), "generation")
    return _number(part, "observedGeneration", generation) < generation


def _is_true(body: _Map, type_: str) -> bool:
    condition = _condition(body, type_)
    return condition.get("status") == "True" and not _is_behind(condition, body)


def _condition(body: _Map, type_: str) -> _Map:
    return next((one for one in _maps(_map(body, "status"), "conditions") if one.get("type") == type_), {})


def _map(parent: _Map, key: str) -> _Map:
    value = parent.get(key)
    if value is not None and not isinstance(value, Mapping):
        raise _Malformed
    return value or {}


def _maps(parent: _Map, key: str) -> list[_Map]:
    value = parent.get(key)
    if value is not None and not (isinstance(value, list) and all(isinstance(one, Mapping) for one in value)):
        raise _Malformed
    return value or []


def _number(parent: _Map, key: str, default: int = 0) -> int:
    value = parent.get(key)
    if value is None:
        return default
    if isinstance(value, bool) or not isinstance(value, int):
        raise _Malformed
    return value
