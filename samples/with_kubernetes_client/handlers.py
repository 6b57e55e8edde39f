"""
Create a PersistentVolumeClaim for each Disk, with the `kubernetes` client.

A parameter annotated with `kubernetes.client.ApiClient` receives a client with the operator's credentials. The client
blocks, so the handler is a plain `def`, which runs in a thread.
"""

import logging
from typing import Any

import kubernetes.client
from kubernetes.utils import parse_quantity

import opkit
from opkit import Body


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    settings.name = "disk.example.com"  # never change it after you deploy


# With `owns`, a claim that changes or is deleted triggers its Disk, and `opkit generate` grants access to claims.
@opkit.reconcile("disks.v1.example.com", owns=["persistentvolumeclaims"])
def claim(
    disk: Body,
    spec: dict[str, Any],
    name: str,
    namespace: str,
    patch: opkit.Patch,
    logger: logging.LoggerAdapter[logging.Logger],
    api: kubernetes.client.ApiClient,
) -> None:
    core: Any = kubernetes.client.CoreV1Api(api)
    try:
        existing = core.read_namespaced_persistent_volume_claim(name, namespace)
    except kubernetes.client.ApiException as error:
        if error.status != 404:
            raise
        existing = core.create_namespaced_persistent_volume_claim(namespace, claim_for(disk))
        logger.info("Claimed %s.", spec["size"])

    # This compares names, because a restore changes the Disk's UID.
    owners = [(owner.api_version, owner.kind, owner.name) for owner in existing.metadata.owner_references or ()]
    if (disk["apiVersion"], disk["kind"], name) not in owners:
        raise opkit.TemporaryError(f"the claim {name} is not this Disk's; use another name, or add an owner reference")

    claimed = existing.spec.resources.requests["storage"]
    if parse_quantity(spec["size"]) < parse_quantity(claimed):
        # Retrying can't help until the spec changes.
        raise opkit.PermanentError(f"a disk can't shrink from {claimed} to {spec['size']}")
    if parse_quantity(spec["size"]) > parse_quantity(claimed):
        # The patch fails if the claim has been changed or replaced since it was read.
        precondition = {"resourceVersion": existing.metadata.resource_version}
        larger = {"metadata": precondition, "spec": {"resources": {"requests": {"storage": spec["size"]}}}}
        core.patch_namespaced_persistent_volume_claim(name, namespace, larger)
        logger.info("Requested %s instead of %s.", spec["size"], claimed)

    patch.status["size"] = spec["size"]
    patch.status["phase"] = existing.status.phase if existing.status else None


def claim_for(disk: Body) -> dict[str, Any]:
    """Return the Disk's claim, with an owner reference so that it is deleted with the Disk."""
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": disk.name, "ownerReferences": [owner_reference(disk)]},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": disk.spec["size"]}},
        },
    }


def owner_reference(owner: Body) -> dict[str, Any]:
    return {
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": owner.name,
        "uid": owner.uid,
        "controller": True,
        "blockOwnerDeletion": True,
    }
