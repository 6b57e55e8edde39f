"""Create and update a Deployment for each Shop."""

from typing import Any

import opkit

RESOURCE = "shops.v1.example.com"


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    # Marks the children that this operator creates. Don't change it after you
    # have deployed the operator.
    settings.name = "<operator name>"


# Called with an object's current state when it is created, when its spec or its
# Deployment changes, and after the operator restarts. The handler may be called
# again at any time, so keep it idempotent.
@opkit.reconcile(RESOURCE, owns=["deployments.apps"], health=True)
async def reconcile(
    shop: opkit.Body,
    patch: opkit.Patch,
    conditions: opkit.Conditions,
    cluster: opkit.Cluster,
) -> None:
    # Applies the listed children, reverts manual edits such as `kubectl scale`,
    # and deletes the children that are no longer listed.
    (deployment,) = await cluster.sync([deployment_of(shop)])
    patch.status["replicas"] = deployment.status.get("readyReplicas", 0)
    # With health=True, Helm, Flux and `kubectl wait` rely on this condition.
    # Set it in every run.
    if opkit.is_ready(deployment):
        conditions.set("Ready", True, "RolledOut", "All Pods are ready")
    else:
        conditions.set("Ready", False, "RollingOut", "Waiting for the Pods")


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
