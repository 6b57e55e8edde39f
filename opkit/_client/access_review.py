"""Check the operator's RBAC permissions with a SelfSubjectAccessReview."""

from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource

_REVIEWS = Resource(
    "authorization.k8s.io", "v1", "selfsubjectaccessreviews", kind="SelfSubjectAccessReview", namespaced=False
)


async def is_allowed(
    cluster: ClusterApi, verb: str, group: str, resource: str, *, namespace: str | None = None, name: str | None = None
) -> bool:
    """
    Return whether RBAC allows a verb on a resource. Raises `ApiError`.

    Without `namespace`, the check covers all namespaces. Without `name`, it covers all objects.
    """
    plural, _, subresource = resource.partition("/")
    attributes = {"group": group, "resource": plural, "verb": verb}
    given = {"subresource": subresource, "namespace": namespace, "name": name}
    attributes |= {key: value for key, value in given.items() if value}
    body = {"apiVersion": _REVIEWS.api_version, "kind": _REVIEWS.kind, "spec": {"resourceAttributes": attributes}}
    review = await cluster.create(_REVIEWS, body)
    return bool((review.get("status") or {}).get("allowed", True))
