"""
Choose the form in which a manifest with `None` is applied or replaced.

Its unset fields are omitted. If the server rejects that, they are sent as nulls, which clear a field that a webhook
objects to. A child that was created with nulls may need them too: in an immutable selector, each is an empty label.
"""

import dataclasses
import functools
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

from opkit._client.transport.retries import is_denied_by_admission, is_transient
from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource
from opkit._runtime.apply.no_op_applies import CachedApply
from opkit._runtime.apply.request import read_stored
from opkit._runtime.apply.state import ApplyState, name_key
from opkit._runtime.writer.field_managers import applied_by
from opkit._runtime.writer.kind_schemas import keep_emptied_structs
from opkit._runtime.writer.rejections import causes_of, is_parse_error
from opkit._runtime.writer.writer import Writer
from opkit.errors import ApiError


@dataclasses.dataclass(eq=False, slots=True)
class NullForms:
    """Send the first body for one manifest, and at most one other after a rejection."""

    writer: Writer
    state: ApplyState
    resource: Resource
    manifest: Raw
    _is_final: bool = False
    _rejection: ApiError | None = None
    """The error because of which all nulls are sent."""

    async def send(self, write: Callable[[Raw], Awaitable[Raw]], comparison: CachedApply | None = None) -> Raw:
        """Call `write` with each body until the server accepts one, and return the response."""
        body = await self._first(comparison)
        while True:
            try:
                response = await write(body)
            except ApiError as error:
                body = await self._after(error, body)
                continue
            if self._rejection is not None:
                self.state.needs_nulls[name_key(self.resource, self.manifest["metadata"])] = None
            return response

    async def _first(self, comparison: CachedApply | None) -> Raw:
        """Return the body to send first. With a comparison, prefer one that would not change the cached child."""
        if comparison is None:
            return await self.writer.unset.omit(self.resource, self.manifest)
        meta = self.manifest["metadata"]
        is_cached = bool(self.writer.cached(self.resource, meta["name"], meta.get("namespace")))

        async def owned() -> Raw:
            entries = comparison.entries()
            must_read = entries is None and is_cached  # as when the watch has yet to show our last write
            stored = await self._read() if must_read else {"metadata": {"managedFields": entries}}
            return applied_by(stored or {}, comparison.request.manager) or {}

        child = name_key(self.resource, meta)
        if child in self.state.needs_nulls and await comparison.find_no_op(self.manifest):
            self._is_final = True
            return self.manifest
        self.state.needs_nulls.pop(child, None)
        body = await self.writer.unset.omit(self.resource, self.manifest, refresh=False)
        if self.writer.unset.is_expired(self.resource) and not await comparison.find_no_op(body):
            body = await self.writer.unset.omit(self.resource, self.manifest)
        await keep_emptied_structs(self.resource, body, self.manifest, owned)
        return body

    async def _after(self, error: ApiError, body: Raw) -> Raw:
        """Return a rejected body with fewer nulls, or with all. If neither can help, raise the more useful error."""
        if self._rejection is not None and not _replaces(error, self._rejection):
            raise self._rejection from None
        if self._is_final or not _is_about_content(error):
            raise error
        self._is_final = True
        if (reduced := self.writer.unset.omit_rejected(self.resource, body, error)) != body:
            return reduced
        try:
            if body != self.manifest and _has_value_at_null(await self._read(), self.manifest):
                self._rejection = error
                return self.manifest
        except ApiError as failure:
            if _replaces(failure, error):
                raise
        raise error

    def _read(self) -> Awaitable[Raw | None]:
        return self.writer.cancellable(functools.partial(read_stored, self.writer, self.resource, self.manifest))


def _is_about_content(error: ApiError) -> bool:
    """Return whether validation, a webhook or an admission policy has rejected an object that the server parsed."""
    return is_denied_by_admission(error) or (error.status == 422 and not is_parse_error(error))


def _has_value_at_null(stored: Any, wanted: Any) -> bool:
    """Return whether a stored object may have a value where a manifest has a null. Any two list items may match."""
    nulls = {path for path, value in _walk(wanted) if value is None}
    return any(path in nulls for path, _ in _walk(stored))


def _walk(value: Any, path: tuple[str | None, ...] = ()) -> Iterator[tuple[tuple[str | None, ...], Any]]:
    """Yield each nested value with its path, in which `None` stands for any list index."""
    yield path, value
    if isinstance(value, dict):
        for name, field in value.items():
            yield from _walk(field, (*path, name))
    elif isinstance(value, list):
        for item in value:
            yield from _walk(item, (*path, None))


def _replaces(error: ApiError, rejection: ApiError) -> bool:
    """Return whether the error of a write with nulls says more than the rejection of the write without them."""
    if error.status == 409:  # only if it is about a colliding field
        return any(str(cause.get("field")) in rejection.message for cause in causes_of(error))
    return is_transient(error)
