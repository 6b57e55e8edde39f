"""Publish a dashboard as a ConfigMap in the monitoring namespace with pykube, and remove it in a finalizer.

The bug ignores every error of the cleanup, not only "not found", so a failed request leaks the ConfigMap.
"""

import pykube
from manifests import config_map
from variants import SEEDED

import opkit

DASHBOARDS = ("example.com", "v1", "dashboards")


@opkit.reconcile(*DASHBOARDS)
def reconcile(name, namespace, spec, api: pykube.HTTPClient):
    manifest = config_map(f"{namespace}-{name}", title=spec["title"])
    manifest["metadata"]["namespace"] = "monitoring"
    published = pykube.ConfigMap(api, manifest)
    if published.exists():
        published.update()
    else:
        published.create()


@opkit.finalizer(*DASHBOARDS)
def unpublish(name, namespace, api: pykube.HTTPClient):
    absent = pykube.PyKubeError if SEEDED else pykube.ObjectDoesNotExist
    try:
        pykube.ConfigMap.objects(api, namespace="monitoring").get_by_name(f"{namespace}-{name}").delete()
    except absent:
        pass
