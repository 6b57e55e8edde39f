"""Define the children of the `steady` benchmark. opkit applies them, and every peer's are checked against them."""

from collections.abc import Mapping
from typing import Any

RESOURCES = ("configmaps", "services", "deployments")


def children_of(name: str, spec: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return a widget's children, in the order of `RESOURCES`. Only the ConfigMap depends on `spec.n`."""
    labels = {"app.kubernetes.io/name": "widget", "app.kubernetes.io/instance": name}
    metadata = {"name": name, "labels": labels}
    container = {
        "name": "web",
        "image": spec["image"],
        "ports": [{"name": "http", "protocol": "TCP", "containerPort": 8080}],
        "env": spec["env"],
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
        "readinessProbe": {"httpGet": {"path": "/healthz", "port": "http"}, "periodSeconds": 5},
    }
    return [
        {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": metadata,
            "data": {"n": str(spec["n"]), "image": spec["image"]},
        },
        {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": metadata,
            "spec": {
                "clusterIP": "None",  # the test server has only 254 addresses
                "selector": labels,
                "ports": [{"name": "http", "protocol": "TCP", "port": 80, "targetPort": "http"}],
            },
        },
        {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": metadata,
            "spec": {
                "replicas": spec["replicas"],
                "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
            },
        },
    ]
