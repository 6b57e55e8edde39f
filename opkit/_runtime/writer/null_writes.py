"""
Apply or replace an object whose manifest contains `None` (rule 7.24).

Its unset fields are omitted. If the server rejects that, they are sent as nulls, which clear a field that a webhook
objects to. A child that was created with nulls may need them too: in an immutable selector, each is an empty label.
"""

from __future__ import annotations

import collections
import dataclasses
from collections.abc import Awaitable, Callable
from typing import Any

from opkit._client.transport.retries import is_denied_by_admission, is_transient
from opkit._core.api.body import Raw, reference
from opkit._core.api.resource import Resource
from opkit._runtime.writer.field_managers import applied_by
from opkit._runtime.writer.no_op_applies import CachedApply
from opkit._runtime.writer.parse_errors import causes_of, is_parse_error
from opkit._runtime.writer.unset_fields import UnsetFields, keep_emptied_structs
from opkit.errors import ApiError

# Forgetting a child that needs its nulls costs a rejected apply.
_MAX_REMEMBERED = 50_000

Send = Callable[[Raw], Awaitable[Raw]]
"""A function that writes one form of the manifest, and returns the result."""
Read = Callable[[], Awaitable[Raw | None]]
"""A function that returns the stored object, if it exists."""


class NullWrites:
    """Choose the form in which a manifest with `None` is sent."""

    def __init__(self, unset: UnsetFields) -> None:
        self._unset = unset
        self._needs_nulls: collections.OrderedDict[tuple[Resource, str], None] = collections.OrderedDict()
        """The children whose last write succeeded only with nulls."""

    async def apply(
        self, resource: Resource, manifest: Raw, send: Send, read: Read, comparison: CachedApply, is_cached: bool
    ) -> Raw:
        """Apply a manifest with `send`, which skips a body that would not change the cached child."""

        async def owned() -> Raw:
            fields = comparison.applied_fields()
            if fields is None and is_cached:  # as when the watch has yet to show our last write
                fields = applied_by(await read() or {}, comparison.manager)
            return fields or {}

        child = (resource, reference(manifest))
        if child in self._needs_nulls and await self._is_no_op(manifest, comparison):
            return await send(manifest)
        self._needs_nulls.pop(child, None)
        body = await self._unset.omit(resource, manifest, refresh=False)
        if self._unset.is_expired(resource) and not await self._is_no_op(body, comparison):
            body = await self._unset.omit(resource, manifest)
        await keep_emptied_structs(resource, body, manifest, owned)
        return await self._send(resource, body, manifest, send, read)

    async def write(self, resource: Resource, manifest: Raw, send: Send, read: Read) -> Raw:
        """Write a manifest that is never skipped."""
        return await self._send(resource, await self._unset.omit(resource, manifest), manifest, send, read)

    async def _send(self, resource: Resource, body: Raw, manifest: Raw, send: Send, read: Read) -> Raw:
        """Send a body. If the server rejects it, try it with fewer nulls, or with all those of its manifest."""
        try:
            return await send(body)
        except ApiError as error:
            if not _is_about_content(error):
                raise
            rejection = error
        if (reduced := self._unset.omit_rejected(resource, body, rejection)) != body:
            return await send(reduced)
        try:
            if body != manifest and _has_value_at_null(await read(), manifest):
                response = await send(manifest)
                self._remember((resource, reference(manifest)))
                return response
        except ApiError as error:
            if _replaces(error, rejection):
                raise
        raise rejection

    async def _is_no_op(self, body: Raw, comparison: CachedApply) -> bool:
        return await dataclasses.replace(comparison, manifest=body).unchanged_child() is not None

    def _remember(self, child: tuple[Resource, str]) -> None:
        self._needs_nulls[child] = None
        if len(self._needs_nulls) > _MAX_REMEMBERED:
            self._needs_nulls.popitem(last=False)


def _is_about_content(error: ApiError) -> bool:
    """Return whether validation, a webhook or an admission policy has rejected an object that the server parsed."""
    return is_denied_by_admission(error) or (error.status == 422 and not is_parse_error(error))


def _has_value_at_null(stored: Any, wanted: Any) -> bool:
    """Return whether a stored object may have a value where a manifest has a null. Any two list items may match."""
    if isinstance(stored, dict) and isinstance(wanted, dict):
        return any(_has_value_at_null(stored[name], field) for name, field in wanted.items() if name in stored)
    if isinstance(stored, list) and isinstance(wanted, list):
        return any(_has_value_at_null(old, new) for old in stored for new in wanted)
    return wanted is None


def _replaces(error: ApiError, rejection: ApiError) -> bool:
    """Return whether the error of a write with nulls says more than the rejection of the write without them."""
    if error.status == 409:  # only if it is about a colliding field
        return any(str(cause.get("field")) in rejection.message for cause in causes_of(error))
    return is_transient(error)
