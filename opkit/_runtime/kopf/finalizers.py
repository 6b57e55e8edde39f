"""
Keep kopf from removing its finalizer from an object while a cleanup that has moved to opkit depends on it.

kopf removes its finalizer as soon as none of its own handlers needs it, with a JSON patch that tests the resource
version. If that test fails, kopf logs nothing, calls no handler again, and repeats the patch after the object's next
change. So a premature removal is rejected in the same way. An extra kopf handler could not do this: it would make kopf
record objects as handled before their create handlers match.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Protocol

from opkit._core.api.body import Raw
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._core.timing.clock import Clock
from opkit.errors import ApiError

# Seconds between checks while opkit's API discovery is behind kopf's.
_DISCOVERY_POLL = 0.1


class Served(Protocol):
    """Expose the finalizers of one watched API version of a kind."""

    @property
    def resource(self) -> Resource: ...

    @property
    def has_finalizers(self) -> bool: ...

    async def take_over_from_kopf(self, raw: Raw) -> bool: ...


class ServedResources(Protocol):
    """List the resources that opkit watches."""

    @property
    def is_known(self) -> bool: ...

    def __iter__(self) -> Iterator[Served]: ...


class FinalizerGuard:
    """Hand objects over from kopf's finalizer to opkit's."""

    def __init__(self, resources: ServedResources, cluster: ClusterApi, clock: Clock) -> None:
        self._resources = resources
        self._cluster = cluster
        self._clock = clock

    async def check(self, path: str) -> None:
        """Raise `ApiError` if the object at a URL path still needs kopf's finalizer, or can't be read."""
        while not self._resources.is_known:
            await self._clock.sleep(_DISCOVERY_POLL)
        kind, namespace, name = _target(path)
        for served in self._resources:
            if served.resource.kind_key == kind and served.has_finalizers:
                # The cache may be behind kopf's watch.
                raw = await self._cluster.get(served.resource, name, namespace)
                if await served.take_over_from_kopf(raw):
                    raise ApiError("opkit's finalizers have not taken over yet", status=422, reason="Invalid")


def may_remove_finalizer(payload: Any) -> bool:
    """Return whether a request body is a JSON patch that may remove a finalizer."""
    return isinstance(payload, list) and any(
        step["op"] not in ("add", "test") and step["path"].startswith("/metadata/finalizers") for step in payload
    )


def _target(path: str) -> tuple[tuple[str, str], str | None, str]:
    """Return the group and plural, the namespace and the name in an object's URL path."""
    root, *parts = path.strip("/").split("/")
    group, _version, *scope, plural, name = parts if root == "apis" else ["", *parts]
    return (group, plural), scope[1] if scope else None, name
