"""
Omit the fields that a manifest sets to `None`, unless null is a value there (rule 7.24).

For a custom kind, that takes its OpenAPI schema, which needs no RBAC rule. Where the server publishes none, the nulls
are sent until it rejects them. `_kubemodel` is imported lazily, so that it does not delay startup.
"""

import asyncio
import dataclasses
import re
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from opkit._core.api.body import Raw
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._logging import get_logger
from opkit._runtime.writer.parse_errors import causes_of
from opkit.errors import ApiError
lazy from opkit._kubemodel import nulls, types
lazy from opkit._kubemodel.structure import SchemaNode

# A dataclass evaluates its annotations, so an alias keeps this import lazy.
type _SchemaNode = SchemaNode

logger = get_logger("opkit.objects")

# Seconds until a write requests a schema again. That of a new CRD is published with a delay.
_SCHEMA_LIFETIME = 300.0
_RETRY_INTERVAL = 30.0

_encode = msgspec.msgpack.Encoder(enc_hook=str.__str__).encode
_NIL = 0xC0
_EMPTY_MAP = 0x80


def may_have_null(value: Any) -> bool:
    """Return `False` if a value certainly contains no `None`."""
    return _may_have(_NIL, value)


def _may_have(code: int, value: Any) -> bool:
    """Return whether a value's MessagePack encoding has this byte, which is much faster than searching the value."""
    try:
        return code in _encode(value)
    except TypeError, ValueError, OverflowError:
        return True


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
    """Hold what is known about the nulls of a kind without a Go type."""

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
            kind.expires = asyncio.get_running_loop().time() + (_RETRY_INTERVAL if schema is None else _SCHEMA_LIFETIME)
