"""Run a preview while its branch is open, or for as long as the preview is pinned.

With a watch that is behind, closing the branch could prune a preview that was just pinned. Rule 13.15 prevents that.
"""

from manifests import deployment

import opkit

PREVIEWS = ("example.com", "v1", "previews")


@opkit.references("configmaps", of=PREVIEWS)
def branch_of(spec):
    return spec["branch"]


@opkit.reconcile(*PREVIEWS, owns=["deployments.apps"])
async def reconcile(name, spec, cluster, secondary):
    branch = secondary("configmaps", spec["branch"])
    wanted = spec.get("pinned") or (branch is not None and branch["data"]["state"] == "open")
    await cluster.sync([deployment(name, "preview:1") if wanted else None])
