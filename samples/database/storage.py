"""Grow the data volume. A StatefulSet's `volumeClaimTemplates` are immutable, so this patches the claim."""

from kubernetes.client import V1PersistentVolumeClaim
from models import Database

import opkit
from opkit.schema import Quantity

RETRY = 300  # nothing triggers a run when a StorageClass starts to allow expansion


async def grow(db: Database, claim: opkit.Body, cluster: opkit.Cluster, conditions: opkit.Conditions) -> int | None:
    """Request the size in the spec, and set the condition `StorageReady`. Return the seconds until a retry, if any."""
    wanted = db.spec.storage
    requested = Quantity(claim.spec["resources"]["requests"]["storage"])
    capacity = Quantity(claim.status.get("capacity", {}).get("storage", 0))
    if wanted < requested:
        message = f"A volume can't shrink; set spec.storage to {requested} or more"
        conditions.set("StorageReady", False, "ShrinkRefused", message)
        return None
    if wanted <= capacity:
        conditions.set("StorageReady", True, "Provisioned", f"The volume has {capacity}")
        return None
    if wanted > requested:
        change = {"metadata": {"uid": claim.uid}, "spec": {"resources": {"requests": {"storage": wanted}}}}
        try:
            await cluster.patch(V1PersistentVolumeClaim, claim.name, None, change)
        except (opkit.Forbidden, opkit.Invalid) as error:
            message = f"Allow the expansion, or set spec.storage back to {requested}: {error.message}"
            conditions.set("StorageReady", False, "ExpansionRefused", message)
            return RETRY
    conditions.set("StorageReady", False, "Provisioning", f"Waiting for the claim {claim.name} to have {wanted}")
    return None
