"""
Compute the statuses that Kubernetes gives built-in objects once they are ready or have failed.

Each function takes an object and the current time, and returns a merge patch for its status, in which `None` removes
a stale field. Times that still apply are kept, so that a second call changes nothing.
"""

import ipaddress
import json
import zlib
from collections.abc import Callable, Mapping

from opkit._core.api.body import Raw
from opkit.testing._cluster.state import UID

StatusPatch = Callable[[Raw, str], Raw]

_POD_NETWORK = ipaddress.ip_network("10.244.0.0/16")
_LOAD_BALANCER_NETWORK = ipaddress.ip_network("198.18.0.0/15")  # reserved for tests


class Unreachable(Exception):
    """Report that Kubernetes would never give an object the requested status. The message has the cause and the fix."""


def _deployment(body: Raw, now: str) -> Raw:
    available = _condition("Available", True, "MinimumReplicasAvailable", "Deployment has minimum availability.")
    progressing = _condition("Progressing", True, "NewReplicaSetAvailable", "ReplicaSet has successfully progressed.")
    return {
        **_replicas(body),
        "updatedReplicas": body["spec"]["replicas"],
        "unavailableReplicas": None,
        "conditions": _conditions(body, now, [available, progressing], "lastUpdateTime", drop="ReplicaFailure"),
    }


def _replica_set(body: Raw, now: str) -> Raw:
    return {
        **_replicas(body),
        "fullyLabeledReplicas": body["spec"]["replicas"],
        "conditions": _conditions(body, now, [], drop="ReplicaFailure"),
    }


def _stateful_set(body: Raw, now: str) -> Raw:
    spec = body["spec"]
    # A template may contain its owner's UID, which differs in the replays of `check_converges`.
    template = UID.sub("", json.dumps(spec["template"], sort_keys=True))
    revision = f"{body['metadata']['name']}-{zlib.crc32(template.encode()):08x}"
    current = body["status"].get("currentRevision", revision)
    partition = spec["updateStrategy"].get("rollingUpdate", {}).get("partition", 0)
    outdated = min(partition, spec["replicas"]) if current != revision else 0
    return {
        **_replicas(body),
        "updateRevision": revision,
        "updatedReplicas": spec["replicas"] - outdated,
        "currentRevision": current if outdated else revision,
        "currentReplicas": outdated or spec["replicas"],
    }


def _replicas(body: Raw) -> Raw:
    counts = dict.fromkeys(("replicas", "readyReplicas", "availableReplicas"), body["spec"]["replicas"])
    return {**_observed(body), **counts, "terminatingReplicas": None}


def _daemon_set(body: Raw, now: str) -> Raw:
    nodes = body["status"].get("desiredNumberScheduled") or 1
    scheduled = ("desiredNumberScheduled", "currentNumberScheduled", "updatedNumberScheduled")
    counts = dict.fromkeys((*scheduled, "numberReady", "numberAvailable"), nodes)
    return {**_observed(body), **counts, "numberMisscheduled": 0, "numberUnavailable": None}


def _complete_job(body: Raw, now: str) -> Raw:
    if _is_true(body, "Complete"):
        return {}
    if _is_true(body, "Failed") or _is_true(body, "FailureTarget"):
        raise Unreachable("it has failed, which is final; delete it and create it again")
    spec = body["spec"]
    count = spec.get("completions", max(1, spec["parallelism"]))
    reason, message = "CompletionsReached", "Reached expected number of succeeded pods"
    return {
        **_finished_job(body, now, ("SuccessCriteriaMet", "Complete"), reason, message),
        "completionTime": now,
        "succeeded": max(count, body["status"].get("succeeded", 0)),
        "completedIndexes": _indexes(count) if spec["completionMode"] == "Indexed" else None,
        "failedIndexes": None,
    }


def _failed_job(body: Raw, now: str) -> Raw:
    if _is_true(body, "Failed"):
        return {}
    if _is_true(body, "Complete") or _is_true(body, "SuccessCriteriaMet"):
        raise Unreachable("it has succeeded, which is final; delete it and create it again")
    spec, indexes = body["spec"], {}
    if "backoffLimitPerIndex" in spec:
        reason, message = "FailedIndexes", "Job has failed indexes"
        count = (spec["backoffLimitPerIndex"] + 1) * spec["completions"]
        indexes = {"failedIndexes": _indexes(spec["completions"]), "completedIndexes": None}
    else:
        reason, message = "BackoffLimitExceeded", "Job has reached the specified backoff limit"
        # With `OnFailure`, the retries are container restarts in one Pod.
        count = spec["backoffLimit"] + 1 if spec["template"]["spec"]["restartPolicy"] == "Never" else 1
    return {
        **_finished_job(body, now, ("FailureTarget", "Failed"), reason, message),
        **indexes,
        "failed": max(min(count, 2**31 - 1), body["status"].get("failed", 0)),
    }


def _finished_job(body: Raw, now: str, types: tuple[str, str], reason: str, message: str) -> Raw:
    """Return the fields that all finished Jobs have. kube-apiserver requires both of the condition `types`."""
    if body["spec"]["suspend"]:
        raise Unreachable("it is suspended, so it runs no Pods; set spec.suspend to false first")
    conditions = [_condition(type_, True, reason, message) for type_ in types]
    if _is_true(body, "Suspended"):
        conditions.append(_condition("Suspended", False, "JobResumed", "Job resumed"))
    return {
        "startTime": body["status"].get("startTime") or now,
        "active": None,
        "ready": 0,
        "terminating": 0,
        "uncountedTerminatedPods": {"succeeded": None, "failed": None},
        "conditions": _conditions(body, now, conditions, "lastProbeTime"),
    }


def _indexes(count: int) -> str | None:
    """Return the first `count` indexes of a Job, in the notation of its status."""
    return {0: None, 1: "0", 2: "0,1"}.get(count, f"0-{count - 1}")


def _running_pod(body: Raw, now: str) -> Raw:
    if body["status"].get("phase") == "Succeeded":
        return {}
    if body["status"].get("phase") == "Failed":
        raise Unreachable("it has failed, which is final; delete it and create it again")
    gates = [gate["conditionType"] for gate in body["spec"].get("readinessGates", ())]
    types = ("PodReadyToStartContainers", "Ready", "ContainersReady", *gates)
    return {
        **_started_pod(body, now, [_condition(type_, True) for type_ in types], is_running=True),
        "phase": "Running",
    }


def _failed_pod(body: Raw, now: str) -> Raw:
    if body["status"].get("phase") == "Failed":
        return {}
    if body["status"].get("phase") == "Succeeded":
        raise Unreachable("it has succeeded, which is final; delete it and create it again")
    conditions = [_condition("PodReadyToStartContainers", False)]
    conditions += [_condition(type_, False, "PodFailed") for type_ in ("Ready", "ContainersReady")]
    return {**_started_pod(body, now, conditions, is_running=False), "phase": "Failed"}


def _started_pod(body: Raw, now: str, conditions: list[Raw], *, is_running: bool) -> Raw:
    """Return the status of a Pod whose init containers have succeeded, and whose containers run or have failed."""
    spec, status = body["spec"], body["status"]
    known = {one["name"]: one for one in status.get("initContainerStatuses", []) + status.get("containerStatuses", [])}

    def container_status(container: Raw, is_init: bool = False) -> Raw:
        old = known.get(container["name"], {})
        before = old.get("state", {})
        state = {"running": {"startedAt": before.get("running", {}).get("startedAt") or now}}
        is_one_off = is_init and container.get("restartPolicy") != "Always"
        if is_one_off or not is_running:
            code, reason = (0, "Completed") if is_init else (1, "Error")
            ended = {**state["running"], "finishedAt": now, "exitCode": code, "reason": reason}
            state = before if before.get("terminated", {}).get("exitCode") == code else {"terminated": ended}
        return {
            "restartCount": 0,
            **old,
            "name": container["name"],
            "image": container["image"],
            "state": state,
            "ready": is_running or is_one_off,
            "started": "running" in state,
        }

    address = status.get("podIP") or _address(body, _POD_NETWORK)
    conditions = [_condition("PodScheduled", True), _condition("Initialized", True), *conditions]
    return {
        **_observed(body),
        "reason": None,
        "message": None,
        "startTime": status.get("startTime") or now,
        "podIP": address,
        "podIPs": status.get("podIPs") or [{"ip": address}],
        "conditions": _conditions(body, now, conditions),
        "initContainerStatuses": [container_status(one, is_init=True) for one in spec.get("initContainers", ())],
        "containerStatuses": [container_status(one) for one in spec["containers"]],
    }


def _claim(body: Raw, now: str) -> Raw:
    return {
        "phase": "Bound",
        "accessModes": body["spec"]["accessModes"],
        "capacity": {"storage": body["spec"]["resources"]["requests"]["storage"]},
        # These describe a resize in progress.
        "conditions": None,
        "allocatedResourceStatuses": None,
    }


def _service(body: Raw, now: str) -> Raw:
    return _load_balancer(body, now) if body["spec"]["type"] == "LoadBalancer" else {}


def _load_balancer(body: Raw, now: str) -> Raw:
    requested = body["spec"].get("loadBalancerIP")
    if not requested and body["status"].get("loadBalancer", {}).get("ingress"):
        return {}
    return {"loadBalancer": {"ingress": [{"ip": requested or _address(body, _LOAD_BALANCER_NETWORK)}]}}


def _address(body: Raw, network: ipaddress.IPv4Network | ipaddress.IPv6Network) -> str:
    """Return an address in a network that depends only on an object's kind, namespace and name."""
    key = f"{body['kind']} {body['metadata']['namespace']}/{body['metadata']['name']}"
    return str(network[1 + zlib.crc32(key.encode()) % (network.num_addresses - 2)])


def _observed(body: Raw) -> Raw:
    return {"observedGeneration": body["metadata"].get("generation")}


def _condition(type_: str, status: bool, reason: str = "", message: str = "") -> Raw:
    fields = {"type": type_, "status": str(status), "reason": reason, "message": message}
    return {name: value for name, value in fields.items() if value}


def _conditions(body: Raw, now: str, wanted: list[Raw], update_time: str = "", drop: str = "") -> list[Raw]:
    """
    Return an object's conditions with those in `wanted` set, and without the type `drop`.

    `update_time` names the field, if the kind has one, for the time of a condition's last change.
    """
    conditions = {one["type"]: one for one in body["status"].get("conditions", ()) if one["type"] != drop}
    for new in wanted:
        old = conditions.get(new["type"], {})
        is_same_status = old.get("status") == new["status"]
        times = {"lastTransitionTime": (is_same_status and old.get("lastTransitionTime")) or now}
        if update_time:
            times[update_time] = (new.items() <= old.items() and old.get(update_time)) or now
        conditions[new["type"]] = {**new, **times}
    return list(conditions.values())


def _is_true(body: Raw, type_: str) -> bool:
    return any((one["type"], one["status"]) == (type_, "True") for one in body["status"].get("conditions", ()))


READY: Mapping[tuple[str, str], StatusPatch] = {
    ("apps", "Deployment"): _deployment,
    ("apps", "StatefulSet"): _stateful_set,
    ("apps", "DaemonSet"): _daemon_set,
    ("apps", "ReplicaSet"): _replica_set,
    ("batch", "Job"): _complete_job,
    ("", "Pod"): _running_pod,
    ("", "PersistentVolumeClaim"): _claim,
    ("", "Service"): _service,
    ("networking.k8s.io", "Ingress"): _load_balancer,
}
"""The status patches of `make_ready`, by API group and kind."""

FAILED: Mapping[tuple[str, str], StatusPatch] = {("batch", "Job"): _failed_job, ("", "Pod"): _failed_pod}
"""The status patches of `make_failed`, by API group and kind."""
