"""Create a cache's ConfigMap and Deployment in a kopf handler.

The bug takes the first "already exists" as proof that all children do, so a kill between them loses the Deployment.
"""

import kopf
import kubernetes.client
from manifests import config_map, deployment
from variants import SEEDED


@kopf.on.create("example.com", "v1", "caches")
def create(name, namespace, spec, **_):
    children = [
        (kubernetes.client.CoreV1Api().create_namespaced_config_map, config_map(name, memory=spec["memory"])),
        (kubernetes.client.AppsV1Api().create_namespaced_deployment, deployment(name, "cache:1")),
    ]
    for create_child, child in children:
        kopf.adopt(child)
        try:
            create_child(namespace, child)
        except kubernetes.client.ApiException as error:
            if error.status != 409:
                raise
            if SEEDED:
                break
