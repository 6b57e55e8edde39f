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

_Patch = Raw | Sequence[Raw]
_Get = Callable[[], Awaitable[Raw]]


class Send(Protocol):
    """Send one patch request to an object that is already chosen."""

    def __call__(self, patch: _Patch, *, type: PatchType = ..., subresource: str | None = ...) -> Awaitable[Raw]: ...


async def patch_status(
    writer: Writer, resource: Resource, send: Send, patch: _Patch, type: PatchType = "merge", get: _Get | None = None
) -> Raw:
    if "status" not in resource.subresources:
        return await patch_object(writer, resource, send, patch, type)
    for pause in _PAUSES:
        try:
            return await send(patch, type=type, subresource="status")
        except ObjectGone:
            raise
        except NotFound:
            # A 404 can mean a deleted object or a removed subresource. Patching the object distinguishes them.
            response = await _patch_after_404(send, patch, type, get)
            if _ignored_status_patch(response, patch) is None:
                return response
        await asyncio.sleep(pause)
    # Don't raise the 404, which callers would take for a deleted object.
    raise Conflict(f"the status of {reference(response)} can't be written while its CRD is changing")


async def _patch_after_404(send: Send, patch: _Patch, type: PatchType, get: _Get | None) -> Raw:
    with optional_request():
        try:
            return await send(patch, type=type)
        except Forbidden:
            # A role may allow writes only to the status. The read raises `NotFound` for a deleted object.
            if get is not None:
                with contextlib.suppress(Forbidden):
                    await get()
            raise


async def patch_object(writer: Writer, resource: Resource, send: Send, patch: _Patch, type: PatchType = "merge") -> Raw:
    """Send a patch to the object itself, and its status to a subresource that was just added."""
    response = await send(patch, type=type)
    # Groups without a dot are built in, and don't change at run time.
    if "." not in resource.group:
        return response
    for pause in _PAUSES:
        if (status := _ignored_status_patch(response, patch)) is None:
            return response
        if (written := await _try_subresource(resource, send, status, type)) is not None:
            return written
        lost = (resource.shape, *_unwritten_status_fields(response, status))
        if lost in writer.pruned_status_fields:
            return response
        await asyncio.sleep(pause)
        response = await send(status, type=type)
    if _ignored_status_patch(response, patch) is not None:
        # There is no subresource, so the schema lacks these fields. Don't wait for them again.
        writer.pruned_status_fields.add(lost)
    return response


async def _try_subresource(resource: Resource, send: Send, status: _Patch, type: PatchType) -> Raw | None:
    """Patch the status subresource, or return `None` if there is none."""
    is_discovered = bool(resource.verbs)  # a user can construct a `Resource` too
    is_unlisted = is_discovered and "status" not in resource.subresources
    try:
        with optional_request(is_unlisted):
            return await send(status, type=type, subresource="status")
    except NotFound:
        return None
    except Forbidden:
        # Roles omit a subresource that the CRD lacks, and the server checks them first.
        if is_unlisted:
            return None
        raise


def _unwritten_status_fields(response: Raw, patch: _Patch) -> list[str]:
    """Return the status fields that a patch sets but the response does not reflect."""
    if not isinstance(patch, dict):
        return sorted(str(operation.get("path")) for operation in patch)
    status = patch["status"] if isinstance(patch["status"], dict) else {}
    return sorted(key for key, value in status.items() if would_change(response, {"status": {key: value}}))


def _ignored_status_patch(response: Raw, patch: _Patch) -> _Patch | None:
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
