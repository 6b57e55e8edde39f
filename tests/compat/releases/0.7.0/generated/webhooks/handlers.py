"""Create and update a Deployment for each ShopOperator."""

from typing import Any

import opkit

from models import ShopOperator, ShopOperatorSpec, ShopOperatorStatus


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    # Marks the children that this operator creates. Don't change it after you
    # have deployed the operator.
    settings.name = "shop-operator.example.com"


# Called with an object's current state when it is created, when its spec or its
# Deployment changes, and after the operator restarts. The handler may be called
# again at any time, so keep it idempotent.
@opkit.reconcile(ShopOperator, owns=["deployments.apps"], health=True)
async def reconcile(
    shopoperator: ShopOperator,
    spec: ShopOperatorSpec,
    patch: opkit.Patch,
    conditions: opkit.Conditions,
    cluster: opkit.Cluster,
) -> None:
    # Applies the listed children, reverts manual edits such as `kubectl scale`,
    # and deletes the children that are no longer listed.
    (deployment,) = await cluster.sync([deployment_of(shopoperator.name, spec)])
    # The fields that you change are written when the handler ends.
    status = patch.edit_status(ShopOperatorStatus)
    status.replicas = deployment.status.get("readyReplicas", 0)
    # With health=True, Helm, Flux and `kubectl wait` rely on this condition.
    # Set it in every run.
    if opkit.is_ready(deployment):
        conditions.set("Ready", True, "RolledOut", "All Pods are ready")
    else:
        conditions.set("Ready", False, "RollingOut", "Waiting for the Pods")


def deployment_of(name: str, spec: ShopOperatorSpec) -> dict[str, Any]:
    labels = {"app": name}
    containers = [{"name": "main", "image": spec.image}]
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "labels": labels},
        "spec": {
            "replicas": spec.replicas,
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {"containers": containers},
            },
        },
    }


@opkit.validate(ShopOperator)
def validate() -> None: ...
