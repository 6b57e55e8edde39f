"""
Mirror ConfigMaps into other namespaces.

A ConfigMap with the label `mirror.example.com/enabled=true` is copied into the namespaces that its annotation
`mirror.example.com/namespaces` lists, if they accept copies from its namespace. ConfigMaps have no generation, so every
change triggers a run.
"""

import logging
from typing import Any

import opkit
from opkit import Body, Cluster

opkit.use_defaults("0.4")

CONFIGMAPS = "configmaps"
ENABLED = "mirror.example.com/enabled"
NAMESPACES = "mirror.example.com/namespaces"
ACCEPT_FROM = "mirror.example.com/accept-from"
OWNER = "opkit/owner"
ORIGIN = "opkit/origin"
LEGACY_SOURCE = "mirror.example.com/source-namespace"

REQUEUE_DELAY = 60


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    # Also call the finalizer for a ConfigMap that loses the label, even if that happened while the operator was down.
    settings.finalizers.on_leave = opkit.OnLeave.FINALIZE


@opkit.references("namespaces", of=CONFIGMAPS)
def wanted_namespaces(body: Body) -> list[str]:
    """Return the namespaces in the annotation, except the original's. A change of one triggers a run."""
    return sorted(listed_in(body, NAMESPACES) - {body.namespace or ""})


@opkit.reconcile(CONFIGMAPS, label_selector={ENABLED: "true"}, owns=[CONFIGMAPS], cross_namespace=True)
async def mirror(body: Body, cluster: Cluster, secondary: opkit.Secondary, event: opkit.Event) -> opkit.Result:
    # Without the target's consent, anyone who can label a ConfigMap could write into every namespace.
    targets = {target.name for target in secondary("namespaces") if body.namespace in listed_in(target, ACCEPT_FROM)}
    if refused := [name for name in wanted_namespaces(body) if name not in targets]:
        message = f"These namespaces must exist, and list {body.namespace} in {ACCEPT_FROM}: {', '.join(refused)}"
        event("NotMirrored", message, type="Warning")
    kept = []
    for copy in await find_copies(cluster, body):
        if copy.namespace in refused:  # Pods may depend on it, so it stays as it is
            if OWNER in copy.labels:
                kept.append(opkit.create_only(copy_of(copy, copy.namespace)))
        # `sync` rejects a legacy copy, and after a restore it takes back only the copies that are listed.
        elif OWNER not in copy.labels or (copy.labels[OWNER] != body.uid and copy.namespace not in targets):
            await delete_copy(cluster, copy)
    try:
        await cluster.sync([*kept, *(copy_of(body, target) for target in sorted(targets))])
    except (opkit.AlreadyOwned, opkit.NotFound) as error:
        # The other namespaces are done. A freed name triggers no run.
        event("NotMirrored", error.message, type="Warning")
        return opkit.success(requeue_after=REQUEUE_DELAY)
    return opkit.success()


# opkit deletes the copies with their original, but not when the original only loses the label.
@opkit.finalizer(CONFIGMAPS, name="mirror.example.com/copies")
async def remove_all_copies(body: Body, cluster: Cluster) -> None:
    for copy in await find_copies(cluster, body):
        await delete_copy(cluster, copy)


@opkit.delete(CONFIGMAPS)
async def stop_mirroring(reason: opkit.DeleteReason, logger: logging.LoggerAdapter[logging.Logger]) -> None:
    # This is also called when the label is removed. It is skipped if the operator is down, so it does no cleanup.
    logger.info("Stopped mirroring (%s).", reason)


def listed_in(body: Body, annotation: str) -> set[str]:
    """Return the names in a comma-separated annotation."""
    return {word.strip() for word in body.annotations.get(annotation, "").split(",")} - {""}


def copy_of(body: Body, namespace: str) -> dict[str, Any]:
    """Return a copy of the ConfigMap. It omits the original's labels, or it would be mirrored too."""
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": body.name, "namespace": namespace},
        "data": body.get("data") or {},
        "binaryData": body.get("binaryData") or {},
    }


async def find_copies(cluster: Cluster, original: Body) -> list[Body]:
    """Return an original's copies, except those that a user keeps."""
    candidates = await cluster.list(CONFIGMAPS, field_selector=f"metadata.name={original.name}", all_namespaces=True)
    return [candidate for candidate in candidates if is_copy(candidate, original)]


def is_copy(candidate: Body, original: Body) -> bool:
    """Return whether a ConfigMap was copied from an original. It compares names, because a restore changes UIDs."""
    if candidate.namespace == original.namespace or "opkit/keep" in candidate.annotations:
        return False
    if OWNER not in candidate.labels:
        return candidate.labels.get(LEGACY_SOURCE) == original.namespace
    names = f":{candidate.namespace}/{candidate.name}:ConfigMap/{original.namespace}/{original.name}:"
    return names in candidate.annotations.get(ORIGIN, "")


async def delete_copy(cluster: Cluster, copy: Body) -> None:
    """Delete a copy, but never another ConfigMap that has replaced it."""
    await cluster.delete(CONFIGMAPS, copy.name, copy.namespace, uid=copy.uid, missing_ok=True)
