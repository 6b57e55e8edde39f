"""Keep a Deployment for each object."""

from typing import Any

import opkit

RESOURCE = ("example.com", "v1", "shops")


# Called with the object's current state: when it is created, when its spec or its
# Deployment changes, and after a restart. It may run at any time, so keep it
# idempotent.
@opkit.reconcile(*RESOURCE, owns=[("apps/v1", "deployments")])
async def reconcile(
    shop: opkit.Body,
    patch: opkit.Patch,
    cluster: opkit.Cluster,
) -> None:
    desired = deployment_of(shop)
    # `force` takes back fields that someone else has changed, as `kubectl scale` does.
    deployment = await cluster.apply(desired, owner=shop, force=True)
    patch.status["replicas"] = deployment.status.get("readyReplicas", 0)


def deployment_of(shop: opkit.Body) -> dict[str, Any]:
    labels = {"app": shop.name}
    containers = [{"name": "main", "image": shop.spec["image"]}]
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": shop.name, "labels": labels},
        "spec": {
            "replicas": shop.spec["replicas"],
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {"containers": containers},
            },
        },
    }
