"""Give a tenant a ConfigMap and a ResourceQuota.

The bug only logs a failed write of the quota, so the run succeeds and nothing retries it.
"""

from manifests import config_map
from variants import SEEDED

import opkit


@opkit.reconcile("example.com", "v1", "tenants", owns=["configmaps", "resourcequotas"], resync=None)
async def reconcile(tenant, name, spec, cluster, conditions, event, logger):
    await cluster.apply(config_map(name, pods=str(spec["pods"])), owner=tenant, force=True)
    quota = {
        "apiVersion": "v1",
        "kind": "ResourceQuota",
        "metadata": {"name": name},
        "spec": {"hard": {"pods": str(spec["pods"])}},
    }
    try:
        await cluster.apply(quota, owner=tenant, force=True)
    except opkit.ApiError as error:
        logger.warning("Can't set the quota: %s", error)
        if not SEEDED:
            raise
    conditions.set("Ready", True, "Provisioned")
    event("Provisioned", f"the tenant may run {spec['pods']} Pods")
