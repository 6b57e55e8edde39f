"""Build the manifests of a WebApp's children."""

import hashlib
import json
import re
from typing import Any

from opkit import Body, PermanentError

DEFAULT_IMAGE = "nginx:stable"
PORT = 80
CONFIG_MAP_KEY = re.compile(r"(?!\.$|\.\.)[-._a-zA-Z0-9]{1,253}")


def config_map(webapp: Body) -> dict[str, Any]:
    """Return the ConfigMap with the application's environment variables."""
    for key in settings(webapp):
        if not CONFIG_MAP_KEY.fullmatch(key):  # no retry can help, so wait until the spec changes
            raise PermanentError(
                f"{key!r} in spec.settings is not a ConfigMap key; use letters, digits, '-', '_' or '.'"
            )
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": _metadata(webapp),
        "data": settings(webapp),
    }


def deployment(webapp: Body) -> dict[str, Any]:
    """Return the Deployment. A checksum in its template restarts the Pods when the settings change."""
    container = {
        "name": "web",
        "image": webapp.spec.get("image", DEFAULT_IMAGE),
        "ports": [{"containerPort": PORT}],
        "envFrom": [{"configMapRef": {"name": webapp.name}}],
    }
    template = {
        "metadata": {
            "labels": _labels(webapp),
            "annotations": {"example.com/settings": _digest(settings(webapp))},
        },
        "spec": {"containers": [container]},
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": _metadata(webapp),
        "spec": {
            "replicas": replicas(webapp),
            "selector": {"matchLabels": _labels(webapp)},
            "template": template,
        },
    }


def service(webapp: Body) -> dict[str, Any]:
    """Return the Service."""
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": _metadata(webapp),
        "spec": {
            "selector": _labels(webapp),
            "ports": [{"name": "http", "port": PORT, "targetPort": PORT, "protocol": "TCP"}],
        },
    }


def replicas(webapp: Body) -> int:
    wanted: int = webapp.spec.get("replicas", 1)
    return wanted


def settings(webapp: Body) -> dict[str, str]:
    return webapp.spec.get("settings") or {}


def address(webapp: Body) -> str:
    return f"{webapp.name}.{webapp.namespace}.svc"


def _metadata(webapp: Body) -> dict[str, Any]:
    # The namespace defaults to that of the handled object.
    return {"name": webapp.name, "labels": _labels(webapp)}


def _labels(webapp: Body) -> dict[str, str | None]:
    return {"app.kubernetes.io/name": "webapp", "app.kubernetes.io/instance": webapp.name}


def _digest(value: Any) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]
