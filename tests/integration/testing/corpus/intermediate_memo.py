"""Move a site's settings from a legacy ConfigMap to a new one.

The bug deletes the legacy one first and keeps its data in `memo`, which survives a failed request but not a kill.
"""

from manifests import config_map
from variants import SEEDED

import opkit


@opkit.reconcile("example.com", "v1", "sites")
async def reconcile(site, name, cluster, memo):
    legacy = await cluster.get("configmaps", f"{name}-legacy", missing_ok=True)
    if legacy is not None:
        memo["settings"] = legacy["data"]
        if SEEDED:
            await cluster.delete("configmaps", legacy.name, missing_ok=True)
    if await cluster.get("configmaps", name, missing_ok=True) is None:
        await cluster.create(config_map(name, **memo.get("settings", {"theme": "default"})), owner=site)
    await cluster.delete("configmaps", f"{name}-legacy", missing_ok=True)
