"""Build the manifests of a Memcached's children."""

from typing import Any

from models import Memcached

Manifest = dict[str, Any]

PORT = 11211


def service(cache: Memcached) -> Manifest:
    """Return the headless Service, from which clients learn the addresses of all servers."""
    spec = {
        "clusterIP": "None",
        "selector": _labels(cache),
        "ports": [{"name": "memcached", "port": PORT, "protocol": "TCP"}],
    }
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": cache.name}, "spec": spec}


def deployment(cache: Memcached) -> Manifest:
    """Return the Deployment of the servers."""
    memory = cache.spec.memory
    container = {
        "name": "memcached",
        "image": "memcached:1.6",
        "args": [f"--memory-limit={memory.megabytes}", *(["-M"] if memory.whenFull == "Reject" else [])],
        "ports": [{"name": "memcached", "containerPort": PORT, "protocol": "TCP"}],
    }
    spec = {
        "replicas": cache.spec.replicas,
        "selector": {"matchLabels": _labels(cache)},
        "template": {"metadata": {"labels": _labels(cache)}, "spec": {"containers": [container]}},
    }
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": cache.name}, "spec": spec}


def _labels(cache: Memcached) -> dict[str, str]:
    return {"example.com/memcached": cache.name}
