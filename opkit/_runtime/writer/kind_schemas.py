"""
Compare a write with the schema of its kind: which `None` values are unset fields, and which fields the server drops.

A manifest's `None` values are omitted, unless null is a value there. Where the server publishes no schema,
they are sent until it rejects them. A response alone can't show a dropped field: a built-in kind omits
empty values, and an admission webhook may remove a field on purpose.

The OpenAPI schemas need no RBAC rule. `_kubemodel` is imported lazily, so that it does not delay startup.
"""

import asyncio
import collections
import contextlib
import dataclasses
import functools
import re
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any

import msgspec

from opkit._core.api.body import Raw, without_nulls
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._logging import get_logger
from opkit._runtime.writer.rejections import causes_of
from opkit.errors import ApiError
lazy from opkit._kubemodel import decoding, nulls, types
lazy from opkit._kubemodel.errors import DecodeError
lazy from opkit._kubemodel.structure import SchemaNode

# A dataclass evaluates its annotations, so an alias keeps this import lazy.
type _SchemaNode = SchemaNode

logger = get_logger("opkit.objects")

# Seconds until the schemas are requested again. Those of a new CRD are published with a delay.
_LIFETIME = 300.0
_RETRY_INTERVAL = 30.0

# Seconds for which a handler's patch waits for the schemas.
_TIMEOUT = 5.0

_PARTS = ("spec", "status")
_INDEX = re.compile(r"\[\d+\]")

_encode = msgspec.msgpack.Encoder(enc_hook=str.__str__).encode
_NIL = 0xC0
_EMPTY_MAP = 0x80

_Absent = dict[str, bool]
"""Whether a field has a value that is not empty, by its dotted path without list indices."""


class KindSchemas:
    """Find the fields that the server drops, and keep the schemas of custom kinds for that."""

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
    parts = {part: patch[part] for part in _PARTS if part in patch and patch[part] != body.get(part)}
    return dict(_absent([parts], [body], "")) if parts else {}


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


def _may_have(code: int, value: Any) -> bool:
    """Return whether a value's MessagePack encoding has this byte, which is much faster than searching the value."""
    try:
        return code in _encode(value)
    except TypeError, ValueError, OverflowError:
        return True


may_have_null = functools.partial(_may_have, _NIL)
"""Return `False` if a value certainly contains no `None`."""


def omit_all(value: Raw) -> Raw:
    """Return a part of a manifest in which null is never a value, such as its metadata, without any `None`."""
    if not may_have_null(value):
        return value
    kept: Raw = nulls.omit_by_type(value)
    return kept


async def keep_emptied_structs(
    resource: Resource, body: Raw, manifest: Raw, owned: Callable[[], Awaitable[Raw]]
) -> None:
    """Put those nulls of a manifest back into the body of its apply without which a struct would disappear."""
    builtin = types.kind_type(resource.api_version, resource.kind)
    if builtin is not None and _may_have(_EMPTY_MAP, body) and body != manifest:
        nulls.restore_owned(body, manifest, builtin.name, await owned())


@dataclasses.dataclass(eq=False, slots=True)
class _CustomKind:
    schema: _SchemaNode | None = None
    expires: float | None = None
    rejected: set[str] = dataclasses.field(default_factory=set)
    """The paths at which the server has rejected a null."""
    fetching: asyncio.Lock = dataclasses.field(default_factory=asyncio.Lock)

    def omit(self, manifest: Raw) -> Raw:
        """Return a manifest with only the nulls that may be values."""
        body: Raw = nulls.omit_by_schema(manifest, self.schema, is_free_form=True)
        if self.rejected:
            body = nulls.omit_at(body, self.rejected)
        return body


def _go_type(resource: Resource) -> str | None:
    """Return the name of a built-in kind's Go type, which is empty if it is unknown, or `None` for a custom kind."""
    if (builtin := types.kind_type(resource.api_version, resource.kind)) is not None:
        return builtin.name
    return None if "." in resource.group else ""  # the group of a CRD always has a dot


class UnsetFields:
    """Remove unset fields from manifests, and keep the schemas that tell them from null values."""

    def __init__(self, cluster: ClusterApi) -> None:
        self._cluster = cluster
        self._kinds: dict[Resource, _CustomKind] = {}

    async def omit(self, resource: Resource, manifest: Raw, *, refresh: bool = True) -> Raw:
        """Return a manifest without its unset fields. Without `refresh`, an expired schema will do."""
        go_type = _go_type(resource)
        kept: Raw = nulls.omit_by_type(manifest, go_type or "")
        if go_type is not None or kept == manifest:
            return kept
        kind = self._kinds.setdefault(resource, _CustomKind())
        if refresh or kind.expires is None:
            await self._fetch(resource, kind)
        return kind.omit(manifest)

    def omit_without_request(self, resource: Resource, manifest: Raw) -> Raw | None:
        """Return what `omit` does without `refresh`, or `None` if that may need a request."""
        if (kind := self._kinds.get(resource)) is not None and kind.expires is not None:
            return kind.omit(manifest)
        go_type = _go_type(resource)
        kept: Raw = nulls.omit_by_type(manifest, go_type or "")
        return kept if go_type is not None or kept == manifest else None

    def is_expired(self, resource: Resource) -> bool:
        """Return whether the next write would request the schema of a kind again."""
        kind = self._kinds.get(resource)
        return kind is not None and kind.expires is not None and kind.expires < asyncio.get_running_loop().time()

    def omit_rejected(self, resource: Resource, body: Raw, error: ApiError) -> Raw:
        """Return a body without the nulls that a validation error rejects, and omit them from later manifests too."""
        if (kind := self._kinds.get(resource)) is None:
            return body
        for cause in causes_of(error):
            if re.search(r'must be of type [\w,]+: "null"', str(cause.get("message"))):
                kind.rejected.add(re.sub(r"\[\d+\]", "", f".{cause.get('field')}"))
        kept: Raw = nulls.omit_at(body, kind.rejected)
        return kept

    async def _fetch(self, resource: Resource, kind: _CustomKind) -> None:
        async with kind.fetching:
            if kind.expires is not None and not self.is_expired(resource):
                return
            try:
                schema = await self._cluster.schema(resource)
            except ApiError as error:
                logger.debug("Can't read the OpenAPI schema of %s to find its nullable fields: %s", resource, error)
                schema = None
            if schema is not None:
                kind.schema = SchemaNode(schema, is_root=True)
                kind.rejected.clear()
            kind.expires = asyncio.get_running_loop().time() + (_RETRY_INTERVAL if schema is None else _LIFETIME)
