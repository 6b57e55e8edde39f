"""Record that a task has started.

The bug does that only while the task is running, so it never does if it misses that phase.
"""

from manifests import config_map
from variants import SEEDED

import opkit


@opkit.reconcile("example.com", "v1", "tasks")
async def reconcile(name, spec, cluster):
    if spec["phase"] == "Running" if SEEDED else spec["phase"] != "Queued":
        await cluster.apply(config_map(f"{name}-started"))
