"""
Mirror ConfigMaps into other namespaces.

A ConfigMap with the label `mirror.example.com/enabled=true` is copied into the namespaces that its annotation
`mirror.example.com/namespaces` lists, if they accept copies from its namespace. ConfigMaps have no generation, so every
change triggers a run.
"""

from typing import Any

import opkit
from opkit import Body

ENABLED = "mirror.example.com/enabled"
NAMESPACES = "mirror.example.com/namespaces"
ACCEPT_FROM = "mirror.example.com/accept-from"


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    settings.name = "mirror.example.com"  # never change it after you deploy


@opkit.references("namespaces", of="configmaps")
def wanted_namespaces(original: Body) -> list[str]:
    """Return the namespaces in which a ConfigMap asks for copies. A change of one triggers a run."""
    if original.labels.get(ENABLED) != "true":
        return []
    return sorted(listed_in(original, NAMESPACES) - {original.namespace})


# No label selector: a ConfigMap that loses the label needs another run, which prunes its copies.
@opkit.reconcile("configmaps", owns=["configmaps"], cross_namespace=True)
async def mirror(original: Body, cluster: opkit.Cluster, secondary: opkit.Secondary, event: opkit.Event) -> None:
    # Without the target's consent, anyone who can label a ConfigMap could write into every namespace.
    namespaces = secondary("namespaces")
    targets = [namespace.name for namespace in namespaces if original.namespace in listed_in(namespace, ACCEPT_FROM)]
    if refused := [name for name in wanted_namespaces(original) if name not in targets]:
        message = f"These namespaces must exist, and list {original.namespace} in {ACCEPT_FROM}: {', '.join(refused)}"
        event("NotMirrored", message, type="Warning")
    await cluster.sync([copy_of(original, target) for target in targets])


def listed_in(body: Body, annotation: str) -> set[str]:
    """Return the names in a comma-separated annotation."""
    return {word.strip() for word in body.annotations.get(annotation, "").split(",")} - {""}


def copy_of(original: Body, namespace: str) -> dict[str, Any]:
    """Return a copy of a ConfigMap. It omits the original's labels, or it would be mirrored too."""
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": original.name, "namespace": namespace},
        "data": original.get("data") or {},
        "binaryData": original.get("binaryData") or {},
    }
