"""Pause a Deployment while its image and its ConfigMap are upgraded.

The bug resumes it only in a `finally` block. A kill after the last step skips that, and the next run has nothing to do.
"""

from manifests import config_map
from variants import SEEDED

import opkit


@opkit.reconcile("example.com", "v1", "upgrades")
def reconcile(name, namespace, spec, cluster):
    def update(**fields):
        cluster.patch("deployments", name, namespace, {"spec": fields}, type="strategic")

    current = cluster.get("deployments", name).spec
    if current["template"]["spec"]["containers"][0]["image"] == spec["image"]:
        if not SEEDED and current.get("paused"):
            update(paused=False)
        return
    update(paused=True)
    try:
        cluster.apply(config_map(name, image=spec["image"]), force=True)
        update(template={"spec": {"containers": [{"name": "main", "image": spec["image"]}]}})
    finally:
        update(paused=False)
