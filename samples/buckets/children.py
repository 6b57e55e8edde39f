"""Build the manifests of a Bucket's children."""

from typing import Any

from models import Bucket


def connection_secret(bucket: Bucket, namespace: str, connection: dict[str, str]) -> dict[str, Any]:
    """Return the Secret with a bucket's ID, URL and access key, for one namespace."""
    metadata = {"name": f"{bucket.name}-bucket", "namespace": namespace}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": connection}
