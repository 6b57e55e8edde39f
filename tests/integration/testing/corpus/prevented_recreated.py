"""Delete a sandbox by name as soon as the ConfigMap with its report exists.

With a watch that is behind, the request could reach a new sandbox of that name. Rules 7.10 and 7.21 prevent that.
"""

import opkit

SANDBOXES = ("example.com", "v1", "sandboxes")


@opkit.references("configmaps", of=SANDBOXES)
def report_of(spec):
    return spec["report"]


@opkit.reconcile(*SANDBOXES)
async def reconcile(name, spec, cluster, secondary):
    if secondary("configmaps", spec["report"]) is not None:
        await cluster.delete("sandboxes", name, missing_ok=True)
