"""
Group the user's handlers by the resource that their decorators name.

Handlers that name a resource the same way, without a version or with the same one, share their watches and caches (one
`ServedResource`).
"""

from __future__ import annotations

from collections.abc import Sequence

from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._runtime.cache.freshness import UNKNOWN
from opkit._runtime.cache.store import Origin
from opkit._runtime.observers.observer import Observer
from opkit._runtime.writer.writer import WatchedResource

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
    """
    Return whether a decorator's resource selector refers to `resource`, with the group, plural and version given.
    """
    return resource_key_of(selector, resource) == resource_key and selector.matches_kind(resource)


class WatchedVersions:
    """Present the caches of several API versions of one kind as one, because an API write must update all of them."""

    def __init__(self, members: Sequence[WatchedResource]) -> None:
        self._members = members

    @property
    def observer(self) -> Observer:
        return self._members[0].observer  # all versions of a kind share one observer

    def bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        return [raw for member in self._members for raw in member.bodies(name, namespace)]

    def partial_bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        return [raw for member in self._members for raw in member.partial_bodies(name, namespace)]

    def begin_write(self, name: str, namespace: str | None) -> None:
        for member in self._members:
            member.begin_write(name, namespace)

    def end_write(
        self, name: str, namespace: str | None, response: Raw | None, *, origin: Origin | None, created: bool
    ) -> None:
        for member in self._members:
            member.end_write(name, namespace, response, origin=origin, created=created)

    def mark_stale(self, name: str | None, namespace: str | None, version: float = UNKNOWN) -> None:
        for member in self._members:
            member.mark_stale(name, namespace, version)

    def track(self, found: Sequence[Raw], since: float) -> None:
        for member in self._members:
            member.track(found, since)
