"""Mirror an immutable ConfigMap for as long as it exists.

The bug never updates the copy, because the source can't change. It keeps the old data if it misses both the
deletion and the recreation of the source.
"""

from manifests import config_map
from variants import SEEDED

import opkit

MIRRORS = ("example.com", "v1", "mirrors")


@opkit.references("configmaps", of=MIRRORS)
def source_of(spec):
    return spec["source"]


@opkit.reconcile(*MIRRORS, owns=["configmaps"])
async def reconcile(name, spec, cluster, secondary):
    source = secondary("configmaps", spec["source"])
    if source is None:
        await cluster.sync([])
        return
    copy = config_map(name, **source["data"])
    await cluster.sync([opkit.create_only(copy) if SEEDED else copy])
