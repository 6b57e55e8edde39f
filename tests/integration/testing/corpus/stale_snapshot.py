"""Freeze a copy of a ConfigMap for each release.

The bug copies from the cache, so a release that follows an edit keeps the old data for good if that watch is behind.
"""

from manifests import config_map
from variants import SEEDED

import opkit

RELEASES = ("example.com", "v1", "releases")


@opkit.references("configmaps", of=RELEASES)
def source_of(spec):
    return spec["source"]


@opkit.reconcile(*RELEASES, owns=["configmaps"])
async def reconcile(name, spec, cluster, secondary):
    if SEEDED:
        source = secondary("configmaps", spec["source"])
    else:
        source = await cluster.get("configmaps", spec["source"], missing_ok=True)
    if source is not None:
        await cluster.sync([opkit.create_only({**config_map(name, **source["data"]), "immutable": True})])
