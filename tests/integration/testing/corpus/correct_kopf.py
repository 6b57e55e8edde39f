"""Return results from kopf handlers, mark resumed objects, and read a ConfigMap at startup."""

import kopf
import kubernetes

THINGS = ("example.com", "v1", "things")


@kopf.on.startup(errors=kopf.ErrorsMode.PERMANENT)
def check_access(**_):
    kubernetes.client.CoreV1Api().list_namespaced_config_map("default")


@kopf.on.create(*THINGS)
def created(**_):
    return "done"


@kopf.on.update(*THINGS)
def updated(**_):
    return "done"


@kopf.on.resume(*THINGS)
def resumed(patch, **_):
    patch.metadata.labels["resumed"] = "true"


@kopf.on.delete(*THINGS)
def deleted(**_):
    pass
