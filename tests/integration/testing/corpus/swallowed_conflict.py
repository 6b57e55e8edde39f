"""Add each peer to a ConfigMap that all peers share.

The bug takes a conflict as a sign that the entry is already there, although any other write causes one too.
"""

from variants import SEEDED

import opkit


@opkit.reconcile("example.com", "v1", "peers", resync=None)
async def reconcile(name, spec, cluster, patch):
    directory = await cluster.get("configmaps", "peers")
    entries = directory.setdefault("data", {})
    if entries.get(name) != spec["address"]:
        entries[name] = spec["address"]
        try:
            await cluster.replace(directory)
        except opkit.Conflict:
            if not SEEDED:
                raise
    patch.status["registered"] = True
