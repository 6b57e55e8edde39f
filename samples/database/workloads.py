"""Read the state of Jobs and Pods."""

from kubernetes.client import V1Pod

import opkit


def has_failed(job: opkit.Body) -> bool:
    """Return whether a Job has given up."""
    conditions = job.status.get("conditions", [])
    return any(condition["type"] == "Failed" and condition["status"] == "True" for condition in conditions)


def job_of(pod: V1Pod) -> str | None:
    """Return the name of the Job that created a Pod, if any."""
    return pod.metadata.labels.get("job-name") if pod.metadata and pod.metadata.labels else None


def has_ended(pod: V1Pod) -> bool:
    """Return whether all containers of a Pod have stopped for good."""
    return pod.status is not None and pod.status.phase in ("Succeeded", "Failed")


def problem_of(pod: V1Pod | None) -> str | None:
    """Return why a Pod does not run, such as `ImagePullBackOff`, if its status says so."""
    if pod is None or pod.status is None:
        return None
    for container in pod.status.container_statuses or []:
        if container.state and container.state.waiting:
            return f"Container {container.name} is waiting: {container.state.waiting.reason}"
    for condition in pod.status.conditions or []:
        if condition.type == "PodScheduled" and condition.status == "False":
            return condition.message
    return None
