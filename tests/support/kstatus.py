"""Judge a custom resource's health as kstatus and `kubectl wait` do, independently of opkit's code."""

import opkit


def condition(body, type_):
    return next((found for found in body.get("status", {}).get("conditions", ()) if found["type"] == type_), {})


def kstatus(body):
    generation = body["metadata"]["generation"]
    status = body.get("status", {})
    if body["metadata"].get("deletionTimestamp"):
        return "Terminating"
    if status.get("observedGeneration", generation) != generation:
        return "InProgress"
    for found in status.get("conditions", ()):
        if found["status"] == "True" and found["type"] in ("Reconciling", "Stalled"):
            return "Failed" if found["type"] == "Stalled" else "InProgress"
    return "Current" if condition(body, "Ready").get("status", "True") == "True" else "InProgress"


def health(body):
    """Return the result of kstatus, and check that `kubectl wait` and `opkit.is_ready` agree with it."""
    ready = condition(body, "Ready")
    ends_wait = ready.get("status") == "True" and ready["observedGeneration"] >= body["metadata"]["generation"]
    result = kstatus(body)
    assert ends_wait == opkit.is_ready(body) == (result == "Current"), body
    return result
