"""Run a Deployment for each shop with kopf handlers, and scale it to zero while the shop is suspended.

The bug handles `suspended` only in updates. If the creation and the suspension are both missed, kopf reports one
creation, and the shop runs.
"""

import kopf
import kubernetes.client
from manifests import deployment
from variants import SEEDED

SHOPS = ("example.com", "v1", "shops")


@kopf.on.create(*SHOPS)
@kopf.on.update(*SHOPS)
@kopf.on.resume(*SHOPS)
def deploy(name, namespace, spec, reason, **_):
    suspended = spec.get("suspended", False)
    if SEEDED and reason == "create":
        suspended = False
    child = deployment(name, spec["image"], replicas=0 if suspended else 2)
    kopf.adopt(child)
    apps = kubernetes.client.AppsV1Api()
    try:
        apps.create_namespaced_deployment(namespace, child)
    except kubernetes.client.ApiException as error:
        if error.status != 409:
            raise
        apps.patch_namespaced_deployment(name, namespace, child)
