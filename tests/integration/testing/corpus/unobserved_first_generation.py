"""Give a shop a Secret and a ConfigMap.

The bug creates the Secret only for the first generation, which an operator that is down can miss.
"""

from manifests import config_map, secret
from variants import SEEDED

import opkit


@opkit.reconcile("example.com", "v1", "shops")
async def reconcile(name, meta, spec, cluster, patch):
    if meta["generation"] == 1 or not SEEDED:
        await cluster.apply(secret(name))
    await cluster.apply(config_map(name, color=spec["color"]))
    patch.status["host"] = spec["color"]
