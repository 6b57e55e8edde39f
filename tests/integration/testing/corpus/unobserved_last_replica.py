"""Keep a ConfigMap for each member of a ring.

The bug adds only the last member when the ring grows, so it leaves a gap if it misses a size.
"""

from manifests import config_map
from variants import SEEDED

import opkit


@opkit.reconcile("example.com", "v1", "rings")
async def reconcile(name, spec, status, cluster, patch):
    size = spec["members"]
    for number in [size - 1] if SEEDED and status else range(size):
        await cluster.apply(config_map(f"{name}-{number}"))
    patch.status["members"] = size
