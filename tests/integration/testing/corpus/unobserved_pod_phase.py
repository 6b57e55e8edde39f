"""Run a task in a Pod, and report its progress.

The bug completes only a task that it has seen running, so the task stays pending if both of the Pod's changes are
missed.
"""

from manifests import pod
from variants import SEEDED

import opkit


@opkit.reconcile("example.com", "v1", "tasks", owns=["pods"])
async def reconcile(name, spec, status, cluster, patch):
    (runner,) = await cluster.sync([opkit.create_only(pod(name, spec["image"]))])
    phase = runner.status.get("phase", "Pending")
    if phase == "Succeeded":
        if SEEDED and status.get("phase") != "Running":
            return
        patch.status["phase"] = "Complete"
    else:
        patch.status["phase"] = phase
