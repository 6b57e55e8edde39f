"""Delete a build's Pod when it has succeeded, unless the build says to keep it.

The bug trusts the cached build. If that watch is behind, the Pod's event starts a run that does not see `keepPod`.
"""

from variants import SEEDED

import opkit

BUILDS = ("example.com", "v1", "builds")


@opkit.references("pods", of=BUILDS)
def pod_of(spec):
    return spec["podName"]


@opkit.reconcile(*BUILDS)
async def reconcile(name, spec, cluster, secondary):
    builder = secondary("pods", spec["podName"])
    if builder is None or builder.status.get("phase") != "Succeeded":
        return
    if not SEEDED:
        spec = (await cluster.get("builds", name)).spec
    if not spec.get("keepPod"):
        await cluster.delete("pods", builder.name, uid=builder.uid, missing_ok=True)
