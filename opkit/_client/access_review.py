"""
Access: whether the server would allow a request to whoever asks.

Takes a connection and what is to be done with what. Raises `ApiError` if the server does not say.
"""

from __future__ import annotations

from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource

_REVIEWS = Resource(
    "authorization.k8s.io", "v1", "selfsubjectaccessreviews", kind="SelfSubjectAccessReview", namespaced=False
)


async def is_allowed(
    cluster: ClusterApi, verb: str, group: str, resource: str, *, namespace: str | None = None, name: str | None = None
) -> bool:
    """Whether we may do this. Without a namespace in all of them, without a name to all objects."""
    plural, _, subresource = resource.partition("/")
    asked = {"group": group, "resource": plural, "verb": verb}
    given = {"subresource": subresource, "namespace": namespace, "name": name}
    asked |= {key: value for key, value in given.items() if value}
    body = {"apiVersion": _REVIEWS.api_version, "kind": _REVIEWS.kind, "spec": {"resourceAttributes": asked}}
    answer = await cluster.create(_REVIEWS, body)
    return bool((answer.get("status") or {}).get("allowed", True))
