"""Let a handler write objects of a kind right after its CRD, which the API server serves only a moment later."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource
from opkit.errors import ApiError

# Seconds between attempts. Each is a little longer than the limit on repeated discovery of a group.
_PAUSES = (0.3, 0.6, 1.1, 2.1, 4.1, 5.1)


class Definitions:
    """Collect the kinds that CRD manifests define."""

    def __init__(self) -> None:
        self._kinds: dict[tuple[str, str], Resource] = {}

    def add(self, manifest: Raw) -> None:
        """Record the kind that a manifest defines, if it is a CRD. The API server reports a malformed one."""
        if (
            manifest.get("kind") != "CustomResourceDefinition"
            or manifest.get("apiVersion") != "apiextensions.k8s.io/v1"
        ):
            return
        with contextlib.suppress(AttributeError, KeyError, TypeError):
            spec, names = manifest["spec"], manifest["spec"]["names"]
            for version in (one["name"] for one in spec["versions"] if one["served"]):
                resource = Resource(
                    spec["group"],
                    version,
                    names["plural"],
                    kind=names["kind"],
                    singular=names.get("singular") or names["kind"].lower(),
                    shortcuts=frozenset(names.get("shortNames") or ()),
                    namespaced=spec["scope"] == "Namespaced",
                )
                self._kinds[resource.api_version, resource.kind] = resource

    def of(self, manifest: Raw) -> Resource | None:
        """Return the resource of a manifest, if one of the CRDs defines it."""
        return self._kinds.get(_type_of(manifest)) if self._kinds else None


def _type_of(manifest: Raw) -> tuple[str, str]:
    return manifest.get("apiVersion", ""), manifest.get("kind", "")


async def once_served(resolve: Callable[[], Awaitable[Resource]]) -> Resource:
    """Resolve the kind of a new CRD, and wait for a while until it is served."""
    for pause in _PAUSES:
        try:
            return await resolve()
        except ApiError as error:
            if error.status not in (400, 404):
                raise
        await asyncio.sleep(pause)
    return await resolve()
