"""Resolve a URL path to a resource."""

import dataclasses

from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.store import ClusterStore
from opkit.errors import ApiError


class NoSuchPath(Exception):
    """Report an unknown path, for which kube-apiserver returns plain text instead of a Status."""


@dataclasses.dataclass(frozen=True, slots=True)
class Route:
    """Identify a collection (without `name`), an object or a subresource."""

    endpoint: Endpoint
    namespace: str | None = None
    name: str | None = None
    subresource: str = ""


def resolve(store: ClusterStore, parts: list[str]) -> Route:
    """
    Resolve the segments of a URL path below /api or /apis to a resource, namespace, name and subresource.

    Raises `NoSuchPath` for an unknown path, or a 404 `ApiError` for an unknown resource in the core group.
    """
    if parts[0] == "api" and len(parts) > 2:
        return _resolve(store, "", parts[1], parts[2:])
    if parts[0] == "apis" and len(parts) > 3:
        return _resolve(store, parts[1], parts[2], parts[3:])
    raise NoSuchPath


def _resolve(store: ClusterStore, group: str, version: str, rest: list[str]) -> Route:
    namespace = None
    # /namespaces/NAME/status is a subresource, whereas /namespaces/NAME/pods is a collection.
    if rest[0] == "namespaces" and len(rest) > 2 and rest[2] not in ("status", "finalize"):
        namespace, rest = rest[1], rest[2:]
    try:
        endpoint = store.endpoint(group, version, rest[0])
    except ApiError:
        # Under /apis, an unknown resource gets a plain-text 404 instead of a Status.
        if group:
            raise NoSuchPath from None
        raise
    if len(rest) > 3:
        raise NoSuchPath
    name, subresource = [*rest[1:], "", ""][:2]
    is_namespaced = endpoint.kind.namespaced
    if (namespace is not None and not is_namespaced) or (namespace is None and is_namespaced and name):
        raise NoSuchPath
    if subresource:
        endpoint.require_subresource(subresource, name)
    return Route(endpoint, namespace, name or None, subresource)
