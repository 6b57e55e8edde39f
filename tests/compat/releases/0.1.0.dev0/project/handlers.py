"""What each object gets in the cluster."""

from typing import Any

import opkit

from models import ShopOperator, ShopOperatorSpec, ShopOperatorStatus


# Called with the object as it is now: when it is new, when its spec has changed,
# when somebody has changed its Deployment, and after a restart. So it says what
# there should be, and can be called once more than needed at any time.
@opkit.reconcile(ShopOperator, owns=[("apps/v1", "deployments")])
async def reconcile(
    shopoperator: ShopOperator,
    spec: ShopOperatorSpec,
    patch: opkit.Patch,
    cluster: opkit.Cluster,
) -> None:
    deployment = await cluster.apply(deployment_of(shopoperator.name, spec), owner=shopoperator)
    patch.status = ShopOperatorStatus(replicas=deployment.status.get("readyReplicas", 0))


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
