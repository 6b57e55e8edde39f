"""
Group declarations by how they name a resource.

Declarations that name a resource the same way, without a version or with the same one, share one `ServedResource`.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence

from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._runtime.cache.store import Origin
from opkit._runtime.observers.observer import Observer
from opkit._runtime.writer.writer import WatchedResource

Naming = tuple[str, str, str | None]
"""Group, plural, and the version if it was named."""


def naming_of(selector: ResourceSelector, resource: Resource) -> Naming:
    """
    Return the key that groups declarations of one resource: group, plural, and the version if it was named.

    The core group has only one version, so its version is ignored.
    """
    return (*resource.kind_key, selector.version if resource.group else None)


def means(selector: ResourceSelector, naming: Naming, resource: Resource) -> bool:
    """Return whether a selector matches `resource`, and has the group, plural and declared version in `naming`."""
    return naming_of(selector, resource) == naming and dataclasses.replace(selector, version=resource.version).matches(
        resource
    )


class WatchedVersions:
    """Combine the caches of several API versions of one kind for the writer, because a write affects all versions."""

    def __init__(self, members: Sequence[WatchedResource]) -> None:
        self._members = members

    @property
    def observer(self) -> Observer:
        return self._members[0].observer  # all versions of a kind share one observer

    def bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        return [raw for member in self._members for raw in member.bodies(name, namespace)]

    def begin_write(self, name: str, namespace: str | None) -> None:
        for member in self._members:
            member.begin_write(name, namespace)

    def end_write(
        self, name: str, namespace: str | None, response: Raw | None, *, origin: Origin | None, created: bool
    ) -> None:
        for member in self._members:
            member.end_write(name, namespace, response, origin=origin, created=created)

    def track(self, found: Sequence[Raw], since: float) -> None:
        for member in self._members:
            member.track(found, since)
