"""
Group the user's handlers by the resource that their decorators name.

Handlers that name a resource the same way, without a version or with the same one, share their watches and caches (one
`ServedResource`).
"""

from opkit._core.api.resource import Resource, ResourceSelector

ResourceKey = tuple[str, str, str | None]
"""The key of a watched resource: its API group, its plural, and the version that the decorator named, if any."""


def resource_key_of(selector: ResourceSelector, resource: Resource) -> ResourceKey:
    """
    Return the key that groups the handlers of one resource: API group, plural, and the version that the decorator
    named.

    The core group has only one version, so its version is ignored.
    """
    return (*resource.kind_key, selector.version if resource.group else None)


def refers_to(selector: ResourceSelector, resource_key: ResourceKey, resource: Resource) -> bool:
    """Return whether a decorator's selector names a resource, by its group, plural and version."""
    is_same = resource_key_of(selector, resource) == resource_key and selector.matches_kind(resource)
    return is_same and not selector.is_wildcard


def dynamic_key_of(selector: ResourceSelector, resource: Resource) -> ResourceKey:
    """Return the key of a dynamic kind, which differs from that of any named resource."""
    group, plural, version = resource_key_of(selector, resource)
    return group, plural, f"*{version or ''}"


def wildcard_key_of(selector: ResourceSelector, resource: Resource) -> ResourceKey:
    """Return the key of a kind in a wildcard, which differs from that of any secondary resource."""
    return *resource.kind_key, str(selector)
