"""Mute a gateway's alerts while its Deployment is updated.

The bug unmutes them only in a `finally` block. A kill after the write skips that, and the next run has nothing to do.
"""

from manifests import deployment
from variants import SEEDED

import opkit

alerts = None  # the monitoring system's client, which the test replaces


@opkit.reconcile("example.com", "v1", "gateways")
async def reconcile(gateway, name, spec, cluster):
    current = await cluster.get("deployments", name, missing_ok=True)
    if current and current.spec["template"]["spec"]["containers"][0]["image"] == spec["image"]:
        if not SEEDED:
            alerts.unmute(name)
        return
    alerts.mute(name)
    try:
        await cluster.apply(deployment(name, spec["image"]), owner=gateway, force=True)
    finally:
        alerts.unmute(name)
