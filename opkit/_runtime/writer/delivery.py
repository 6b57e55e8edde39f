"""
Deliver patches correctly even while a CRD gains or loses its status subresource.

Discovery data can be slightly stale. A status sent to a removed subresource gets a 404, as if the object were deleted.
A status sent to the object after the subresource was added is silently dropped. Right after a CRD change, a server can
do both.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

from opkit._core.api.body import Raw, metadata, reference
from opkit._core.api.patches import is_safe_to_resend, would_change
from opkit._core.api.protocol import PatchType, optional_request
from opkit._core.api.resource import Resource
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit.errors import Conflict, Forbidden, NotFound

# Delays in seconds between attempts when neither the object nor its subresource accepts a status. A busy kube-apiserver
# 1.20 needs up to half a second to apply a CRD change.
_PAUSES = (0.1, 0.2, 0.4, 0.8)


class Send(Protocol):
    """Send one patch request to an object that is already chosen."""

    def __call__(
        self, patch: Raw | Sequence[Raw], *, type: PatchType = ..., subresource: str | None = ...
    ) -> Awaitable[Raw]: ...


class Delivery:
    """Send patches to one object or to its status subresource, whichever applies."""

    def __init__(
        self, writer: Writer, resource: Resource, send: Send, get: Callable[[], Awaitable[Raw]] | None = None
    ) -> None:
        self._writer = writer
        self._resource = resource
        self._send = send
        self._get = get

    async def patch_status(self, patch: Raw | Sequence[Raw], type: PatchType = "merge") -> Raw:
        if "status" not in self._resource.subresources:
            return await self.patch_object(patch, type)
        for pause in _PAUSES:
            try:
                return await self._send(patch, type=type, subresource="status")
            except ObjectGone:
                raise
            except NotFound:
                # A 404 can mean a deleted object or a removed subresource. Patching the object distinguishes them.
                response = await self._patch_after_404(patch, type)
                if _ignored_status_patch(response, patch) is None:
                    return response
            await asyncio.sleep(pause)
        # Don't raise the 404, which callers would take for a deleted object.
        raise Conflict(f"the status of {reference(response)} can't be written while its CRD is changing")

    async def _patch_after_404(self, patch: Raw | Sequence[Raw], type: PatchType) -> Raw:
        with optional_request():
            try:
                return await self._send(patch, type=type)
            except Forbidden:
                # A role may allow writes only to the status. The read raises `NotFound` for a deleted object.
                if self._get is not None:
                    with contextlib.suppress(Forbidden):
                        await self._get()
                raise

    async def patch_object(self, patch: Raw | Sequence[Raw], type: PatchType = "merge") -> Raw:
        """Send a patch to the object itself, and its status to a subresource that was just added."""
        response = await self._send(patch, type=type)
        # Groups without a dot are built in, and don't change at run time.
        if "." not in self._resource.group:
            return response
        for pause in _PAUSES:
            if (status := _ignored_status_patch(response, patch)) is None:
                return response
            if (written := await self._try_subresource(status, type)) is not None:
                return written
            lost = (self._resource.shape, *_unwritten_status_fields(response, status))
            if lost in self._writer.pruned_status_fields:
                return response
            await asyncio.sleep(pause)
            response = await self._send(status, type=type)
        if _ignored_status_patch(response, patch) is not None:
            # There is no subresource, so the schema lacks these fields. Don't wait for them again.
            self._writer.pruned_status_fields.add(lost)
        return response

    async def _try_subresource(self, status: Raw | Sequence[Raw], type: PatchType) -> Raw | None:
        """Patch the status subresource, or return `None` if there is none."""
        is_discovered = bool(self._resource.verbs)  # a user can construct a `Resource` too
        is_unlisted = is_discovered and "status" not in self._resource.subresources
        try:
            with optional_request(is_unlisted):
                return await self._send(status, type=type, subresource="status")
        except NotFound:
            return None
        except Forbidden:
            # Roles omit a subresource that the CRD lacks, and the server checks them first.
            if is_unlisted:
                return None
            raise


def _unwritten_status_fields(response: Raw, patch: Raw | Sequence[Raw]) -> list[str]:
    """Return the status fields that a patch sets but the response does not reflect."""
    if not isinstance(patch, dict):
        return sorted(str(operation.get("path")) for operation in patch)
    status = patch["status"] if isinstance(patch["status"], dict) else {}
    return sorted(key for key, value in status.items() if would_change(response, {"status": {key: value}}))


def _ignored_status_patch(response: Raw, patch: Raw | Sequence[Raw]) -> Raw | Sequence[Raw] | None:
    """Return the part of a patch to resend if the server accepted it but left the status unchanged."""
    if not isinstance(patch, dict):
        return patch if is_safe_to_resend(response, patch) else None
    if "status" not in patch:
        return None
    status = {"status": patch["status"]}
    if not would_change(response, status):
        return None
    version = metadata(patch).get("resourceVersion")
    if (
        patch == {"metadata": {"resourceVersion": version}, **status}
        and metadata(response).get("resourceVersion") != version
    ):
        return None  # it was written, then changed by defaulting or pruning
    # Keep the version precondition, which is still valid because nothing has changed.
    return {"metadata": {"resourceVersion": version}, **status} if version else status
