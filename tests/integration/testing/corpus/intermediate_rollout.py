"""Write a proxy's configuration with the `kubernetes` client, and restart the Pods of its Deployment.

The bug restarts them only in the run that changes the ConfigMap, so a kill in between leaves them on the old one.
"""

import hashlib

import kubernetes.client
from manifests import config_map
from variants import SEEDED

import opkit


@opkit.reconcile("example.com", "v1", "proxies")
def reconcile(name, namespace, spec, api: kubernetes.client.ApiClient):
    core, apps = kubernetes.client.CoreV1Api(api), kubernetes.client.AppsV1Api(api)
    wanted = config_map(name, upstream=spec["upstream"])
    try:
        current = core.read_namespaced_config_map(name, namespace)
    except kubernetes.client.ApiException as error:
        if error.status != 404:
            raise
        core.create_namespaced_config_map(namespace, wanted)
    else:
        if current.data != wanted["data"]:
            core.patch_namespaced_config_map(name, namespace, wanted)
        elif SEEDED:
            return
    annotations = {"example.com/checksum": hashlib.sha256(spec["upstream"].encode()).hexdigest()[:8]}
    apps.patch_namespaced_deployment(
        name, namespace, {"spec": {"template": {"metadata": {"annotations": annotations}}}}
    )
