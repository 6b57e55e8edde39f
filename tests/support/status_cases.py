"""Provide the scenarios for `make_ready` and `make_failed`, which run in the injector and on a real server."""

import dataclasses

LABELS = {"app": "x"}
POD = {"containers": [{"name": "main", "image": "app:1"}]}
INIT = [{"name": "setup", "image": "setup:1"}, {"name": "proxy", "image": "proxy:1", "restartPolicy": "Always"}]
WORKLOAD = {"selector": {"matchLabels": LABELS}, "template": {"metadata": {"labels": LABELS}, "spec": POD}}
JOB = {"template": {"spec": {**POD, "restartPolicy": "Never"}}}
INDEXED = {**JOB, "completionMode": "Indexed", "completions": 5, "parallelism": 2}
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
BALANCER = {"type": "LoadBalancer", "ports": [{"port": 80}]}
NEW_IMAGE = {"spec": {"template": {"spec": {"containers": [{"name": "main", "image": "app:2"}]}}}}
READY, FAILED = "make_ready", "make_failed"


@dataclasses.dataclass
class Case:
    """
    Describe an object, the steps that follow its creation, and some fields of its final status.

    A step is the name of a method, or a merge patch of the spec or the status. A field that must be absent is `None`.
    """

    plural: str
    spec: dict
    steps: list
    expected: dict


def status(*conditions, **fields):
    """Return a step that patches the status. Each condition is a type, a status and a reason."""
    listed = [dict(zip(("type", "status", "reason"), one, strict=True)) for one in conditions]
    return {"status": {**fields, **({"conditions": listed} if listed else {})}}


def scale(replicas):
    return {"spec": {"replicas": replicas}}


def partition(number):
    return {"updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"partition": number}}}


STUCK = status(
    ("Progressing", "False", "ProgressDeadlineExceeded"),
    ("ReplicaFailure", "True", "FailedCreate"),
    replicas=3,
    unavailableReplicas=3,
)
ACTIVE = status(
    startTime="2020-01-01T00:00:00Z", active=2, ready=1, failed=9, uncountedTerminatedPods={"failed": ["a"]}
)
RESUMED = [status(("Suspended", "True", "JobSuspended")), {"spec": {"suspend": False}}]
CRASHING = status(
    ("Ready", "False", "ContainersNotReady"),
    phase="Running",
    containerStatuses=[{"name": "main", "restartCount": 4, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}],
)
THREE = {**WORKLOAD, "replicas": 3}
PER_INDEX = {**INDEXED, "backoffLimitPerIndex": 1}

CASES = {
    **{
        f"{plural}-{name}": Case(plural, THREE, steps, {"readyReplicas": count, "observedGeneration": generation})
        for plural in ("deployments", "statefulsets", "replicasets")
        for name, steps, count, generation in [
            ("new", [READY], 3, 1),
            ("scaled-up", [READY, scale(5), READY], 5, 2),
            ("scaled-down", [READY, scale(1), READY], 1, 2),
            ("scaled-to-zero", [READY, scale(0), READY], None, 2),
            ("updated", [READY, NEW_IMAGE, READY], 3, 2),
        ]
    },
    "deployment-empty": Case("deployments", {**WORKLOAD, "replicas": 0}, [READY], {"replicas": None}),
    "deployment-stuck": Case("deployments", WORKLOAD, [STUCK, READY], {"replicas": 1, "unavailableReplicas": None}),
    "statefulset-new-partition": Case("statefulsets", THREE | partition(2), [READY], {"updatedReplicas": 3}),
    "statefulset-partition": Case(
        "statefulsets", THREE | partition(2), [READY, NEW_IMAGE, READY], {"updatedReplicas": 1, "currentReplicas": 2}
    ),
    "statefulset-large-partition": Case(
        "statefulsets", THREE | partition(9), [READY, NEW_IMAGE, READY], {"updatedReplicas": None, "currentReplicas": 3}
    ),
    "statefulset-partition-removed": Case(
        "statefulsets",
        THREE | partition(2),
        [READY, NEW_IMAGE, READY, {"spec": partition(0)}, READY],
        {"updatedReplicas": 3, "currentReplicas": 3},
    ),
    "statefulset-on-delete": Case(
        "statefulsets",
        {**THREE, "updateStrategy": {"type": "OnDelete"}},
        [READY, NEW_IMAGE, READY],
        {"updatedReplicas": 3},
    ),
    "statefulset-min-ready": Case("statefulsets", {**THREE, "minReadySeconds": 30}, [READY], {"availableReplicas": 3}),
    "daemonset": Case("daemonsets", WORKLOAD, [READY, NEW_IMAGE, READY], {"numberReady": 1}),
    "daemonset-on-three-nodes": Case(
        "daemonsets",
        WORKLOAD,
        [status(desiredNumberScheduled=3, numberUnavailable=2), READY],
        {"numberReady": 3, "numberUnavailable": None},
    ),
    **{
        f"job-{name}-{method}": Case("jobs", spec, [*steps, method], expected)
        for name, spec, steps, complete, failed in [
            ("plain", JOB, [], {"succeeded": 1}, {"failed": 7, "completionTime": None}),
            ("completions", {**JOB, "completions": 4, "parallelism": 2}, [], {"succeeded": 4}, {"succeeded": None}),
            ("work-queue", {**JOB, "parallelism": 3, "backoffLimit": 0}, [], {"succeeded": 3}, {"failed": 1}),
            ("on-failure", {"template": {"spec": {**POD, "restartPolicy": "OnFailure"}}}, [], {}, {"failed": 1}),
            ("unlimited", {**JOB, "backoffLimit": 2**31 - 1}, [], {}, {"failed": 2**31 - 1}),
            ("indexed", INDEXED, [], {"completedIndexes": "0-4"}, {"failedIndexes": None}),
            ("no-index", {**INDEXED, "completions": 0}, [], {"completedIndexes": None}, {}),
            ("per-index", PER_INDEX, [], {"failedIndexes": None}, {"failedIndexes": "0-4", "failed": 10}),
            ("success-policy", {**INDEXED, "successPolicy": {"rules": [{"succeededCount": 1}]}}, [], {}, {}),
            ("active", JOB, [ACTIVE], {"active": None, "startTime": "2020-01-01T00:00:00Z"}, {"failed": 9}),
            ("resumed", {**JOB, "suspend": True}, RESUMED, {}, {}),
        ]
        for method, expected in [(READY, complete), (FAILED, failed)]
    },
    **{
        f"pod-{name}-{phase}": Case("pods", spec, [*steps, *methods], {"phase": phase, "qosClass": "BestEffort"})
        for name, spec, steps in [
            ("plain", POD, []),
            ("init", {**POD, "initContainers": INIT, "restartPolicy": "Never"}, []),
            ("gate", {**POD, "readinessGates": [{"conditionType": "example.com/routed"}]}, []),
            ("crashing", POD, [CRASHING]),
            ("ready", {**POD, "initContainers": INIT}, [READY, {"spec": {"activeDeadlineSeconds": 60}}]),
        ]
        for phase, methods in [("Running", [READY]), ("Failed", [FAILED])]
    },
    "claim": Case("persistentvolumeclaims", CLAIM, [READY], {"phase": "Bound", "capacity": {"storage": "1Gi"}}),
    "service": Case("services", BALANCER, [READY], {}),
    "service-requested-address": Case(
        "services",
        {**BALANCER, "loadBalancerIP": "192.0.2.7"},
        [READY],
        {"loadBalancer": {"ingress": [{"ip": "192.0.2.7", "ipMode": "VIP"}]}},
    ),
    "service-cluster-ip": Case("services", {"ports": [{"port": 80}]}, [READY], {"loadBalancer": {}}),
    "ingress": Case("ingresses", {"defaultBackend": {"service": {"name": "s", "port": {"number": 80}}}}, [READY], {}),
}


def play(op, handle, step):
    """Take one step of a case in an injector."""
    if isinstance(step, str):
        getattr(op, step)(handle)
    elif "status" in step:
        op.modify_status(handle, step)
    else:
        op.modify(handle, step)
