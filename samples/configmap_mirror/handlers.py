"""
Mirror ConfigMaps into other namespaces.

A ConfigMap with the label `mirror.example.com/enabled=true` is copied into the namespaces that its annotation
`mirror.example.com/namespaces` lists. ConfigMaps have no generation, so every change triggers a run.
"""

import logging
from collections.abc import Collection
from typing import Any

import opkit
from opkit import Body, Cluster

opkit.use_defaults("0.4")

CONFIGMAPS = "configmaps"
ENABLED = "mirror.example.com/enabled"
NAMESPACES = "mirror.example.com/namespaces"
SOURCE = "mirror.example.com/source-uid"
SOURCE_NAMESPACE = "mirror.example.com/source-namespace"

REQUEUE_DELAY = 60


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    # Also call the finalizer for a ConfigMap that loses the label, even if that happened while the operator was down.
    settings.finalizers.on_leave = opkit.OnLeave.FINALIZE


# Owner references cannot cross namespaces, so a label leads from a changed or deleted copy to its original.
@opkit.secondary(CONFIGMAPS, of=CONFIGMAPS)
def original_of(name: str, labels: dict[str, str]) -> tuple[str, str] | None:
    return (labels[SOURCE_NAMESPACE], name) if SOURCE_NAMESPACE in labels else None


# For `opkit generate`: reconciling a resource grants only read and patch permissions.
@opkit.rbac("configmaps", verbs=["create", "delete"])
@opkit.reconcile(CONFIGMAPS, label_selector={ENABLED: "true"})
async def mirror(
    body: Body,
    name: str,
    uid: str,
    cluster: Cluster,
    event: opkit.Event,
    logger: logging.LoggerAdapter[logging.Logger],
) -> opkit.Result:
    wanted = wanted_namespaces(body)
    await remove_copies(cluster, uid, keep=wanted)
    missing: set[str] = set()
    for target in sorted(wanted):
        try:
            existing = await find(cluster, name, target)
            if existing is not None and existing.labels.get(SOURCE) != uid:
                event("NotMirrored", f"A different ConfigMap {name} already exists in {target}.", type="Warning")
                continue
            await cluster.apply(copy_of(body, target), force=True)  # `force` reverts manual edits
        except opkit.NotFound:
            missing.add(target)
    if missing:
        logger.warning("Waiting for the namespaces %s.", ", ".join(sorted(missing)))
        return opkit.success(requeue_after=REQUEUE_DELAY)
    return opkit.success()


# Owner references cannot cross namespaces, so a finalizer has to delete the copies.
@opkit.finalizer(CONFIGMAPS, name="mirror.example.com/copies")
async def remove_all_copies(uid: str, cluster: Cluster) -> None:
    await remove_copies(cluster, uid, keep=set())


@opkit.delete(CONFIGMAPS)
async def stop_mirroring(reason: opkit.DeleteReason, logger: logging.LoggerAdapter[logging.Logger]) -> None:
    # This is also called when the label is removed. It is skipped if the operator is down, so it does no cleanup.
    logger.info("Stopped mirroring (%s).", reason)


def wanted_namespaces(body: Body) -> set[str]:
    """Return the namespaces in the annotation, except the original's."""
    words = body.annotations.get(NAMESPACES, "").split(",")
    return {word.strip() for word in words} - {"", body.namespace or ""}


def copy_of(body: Body, namespace: str) -> dict[str, Any]:
    """Return a copy of the ConfigMap. It omits the original's labels, or it would be mirrored too."""
    labels = {SOURCE: body.uid, SOURCE_NAMESPACE: body.namespace}
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": body.name, "namespace": namespace, "labels": labels},
        "data": body.get("data") or {},
        "binaryData": body.get("binaryData") or {},
    }


async def find(cluster: Cluster, name: str, namespace: str) -> Body | None:
    """Return the ConfigMap, or `None` if it does not exist."""
    try:
        return await cluster.get(CONFIGMAPS, name, namespace)
    except opkit.NotFound:
        return None


async def remove_copies(cluster: Cluster, uid: str, keep: Collection[str]) -> None:
    """Delete an original's copies, except in the namespaces to keep."""
    for copy in await cluster.list(CONFIGMAPS, label_selector=f"{SOURCE}={uid}", all_namespaces=True):
        if copy.namespace not in keep:
            try:
                await cluster.delete(CONFIGMAPS, copy.name, copy.namespace, uid=copy.uid)
            except opkit.NotFound:
                pass  # already deleted
