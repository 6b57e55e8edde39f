"""Start one Job with a generated name for each backup.

The bug takes a failed creation as proof that there is no Job, so a lost response starts a second one.
"""

from manifests import job
from variants import SEEDED

import opkit


@opkit.reconcile("example.com", "v1", "backups")
async def reconcile(backup, name, namespace, uid, status, cluster, patch):
    if "job" in status:
        return
    started = [] if SEEDED else await cluster.list("jobs", namespace, label_selector=f"backup={uid}")
    if not started:
        manifest = job(name, "backup:1")
        manifest["metadata"]["labels"] = {"backup": uid}
        started = [await cluster.create(manifest, owner=backup)]
    patch.status["job"] = started[0].name
