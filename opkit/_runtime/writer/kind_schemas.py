"""
Find the fields of a write that an object lacks because its kind's schema does (rule 7.40).

The object alone can't tell: a built-in kind omits empty values, and an admission webhook may remove a field on purpose.
`_kubemodel` is imported lazily, so that it does not delay startup.
"""

import asyncio
import collections
import contextlib
import re
from collections.abc import Iterator, Sequence
from typing import Any

from opkit._core.api.body import Raw, without_nulls
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._logging import get_logger
from opkit.errors import ApiError
lazy from opkit._kubemodel import decoding, types
lazy from opkit._kubemodel.errors import DecodeError
lazy from opkit._kubemodel.structure import SchemaNode

logger = get_logger("opkit.objects")

# Seconds until the schemas are requested again. Those of a new CRD are published with a delay.
_LIFETIME = 300.0
_RETRY_INTERVAL = 30.0

# Seconds for which a handler's patch waits for the schemas.
_TIMEOUT = 5.0

_PARTS = ("spec", "status")
_INDEX = re.compile(r"\[\d+\]")

_Absent = dict[str, bool]
"""Whether a field has a value that is not empty, by its dotted path without list indices."""


class KindSchemas:
    """Keep the published schemas of custom kinds, which need no RBAC rule."""

    def __init__(self, cluster: ClusterApi) -> None:
        self._cluster = cluster
        self._schemas: dict[Resource, tuple[float, list[Raw]]] = {}
        """The time of expiry, and the schema of each version of a kind. There are none if one can't be read."""
        self._fetching: dict[Resource, asyncio.Lock] = collections.defaultdict(asyncio.Lock)

    async def may_drop(self, resource: Resource, patch: Raw, current: Raw) -> bool:
        """Return whether the server may drop a field of a merge patch for the object `current`."""
        absent = _absent_fields(patch, current)
        return bool(absent and await self._unknown(resource, patch, absent))

    async def dropped(self, resource: Resource, patch: Raw, response: Raw) -> list[str]:
        """Return the fields that the server has dropped from the spec and the status of a merge patch."""
        if not (absent := _absent_fields(patch, response)):
            return []
        was_cached = resource in self._schemas
        found = await self._unknown(resource, patch, absent)
        if was_cached and not found:  # the CRD may have lost a field since
            self._schemas.pop(resource, None)
            found = await self._unknown(resource, patch, absent)
        return [path for path in found if path.rpartition(".")[0] not in found]

    async def _unknown(self, resource: Resource, patch: Raw, absent: _Absent) -> set[str]:
        """Return those of the absent fields that the schema lacks, or is not known to have."""
        filled = {path for path, is_filled in absent.items() if is_filled}
        unknown: list[str] = []
        if (builtin := types.kind_type(resource.api_version, resource.kind)) is not None:
            with contextlib.suppress(DecodeError):  # the server rejects such a patch
                decoding.decode(builtin.name, patch, unknown)
            return filled & _without_indices(unknown)  # a newer server may know a field, and omit its empty value
        if not (schemas := await self._of(resource)):
            return set(absent)
        if not all(map(_is_structural, schemas)):
            return filled
        for schema in schemas:
            SchemaNode(schema, is_root=True).complete(patch, unknown)
        return absent.keys() & _without_indices(unknown)

    async def _of(self, resource: Resource) -> list[Raw]:
        async with self._fetching[resource]:
            now = asyncio.get_running_loop().time()
            if resource not in self._schemas or self._schemas[resource][0] < now:
                schemas = await self._fetch(resource)
                self._schemas[resource] = (now + (_LIFETIME if schemas else _RETRY_INTERVAL), schemas)
            return self._schemas[resource][1]

    async def _fetch(self, resource: Resource) -> list[Raw]:
        """Return the schemas of all served versions, because the storage version prunes fields too."""
        try:
            async with asyncio.timeout(_TIMEOUT):
                versions = {one for one in await self._cluster.scan(resource.group) if one.plural == resource.plural}
                schemas = [await self._cluster.schema(version) for version in versions | {resource}]
        except (ApiError, TimeoutError) as error:
            logger.debug("Can't read the OpenAPI schemas of %s to find dropped fields: %r", resource, error)
            return []
        return [] if None in schemas else [schema for schema in schemas if schema is not None]


def _is_structural(schema: Raw) -> bool:
    """Return whether a schema is a CRD's. That of any other API refers to the types of its spec and status."""
    parts = [schema.get("properties", {}).get(part, {}) for part in _PARTS]
    return not any("$ref" in one for part in parts for one in (part, *part.get("allOf", ())))


def _without_indices(paths: list[str]) -> set[str]:
    return {_INDEX.sub("", path) for path in paths}


def _absent_fields(patch: Raw, body: Raw) -> _Absent:
    """Return the fields that a merge patch sets in the spec and the status, and that a body lacks."""
    return dict(_absent([{part: patch[part] for part in _PARTS if part in patch}], [body], ""))


def _absent(sent: Sequence[Any], stored: Sequence[Any], prefix: str) -> Iterator[tuple[str, bool]]:
    """Compare the values at one path. All items of a list count together, because admission may move them."""
    if sent == stored:
        return
    stored_fields = _fields(stored)
    for key, values in _fields(sent).items():
        if key not in stored_fields and not all(map(_only_removes, values)):
            yield f"{prefix}{key}", any(map(without_nulls, values))
        yield from _absent(values, stored_fields.get(key, ()), f"{prefix}{key}.")


def _fields(values: Sequence[Any]) -> dict[str, list[Any]]:
    """Return the values by key of the maps among some values, and in their lists."""
    fields = collections.defaultdict(list)
    for value in values:
        if isinstance(value, dict):
            for key, inner in value.items():
                fields[str(key)].append(inner)
        elif isinstance(value, list):
            for key, inners in _fields(value).items():
                fields[key] += inners
    return fields


def _only_removes(value: Any) -> bool:
    return all(map(_only_removes, value.values())) if isinstance(value, dict) and value else value is None
