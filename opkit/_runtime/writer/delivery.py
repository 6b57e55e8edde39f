"""
Deliver patches correctly even while a CRD gains or loses its status subresource.

Discovery data can be slightly stale. A status sent to a removed subresource gets a 404, as if the object were deleted.
A status sent to the object after the subresource was added is silently dropped. Right after a CRD change, a server can
do both.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from opkit._core.api.body import Raw, metadata, reference, without_nulls
from opkit._core.api.conditions import stored
from opkit._core.api.patches import is_safe_to_resend, would_change
from opkit._core.api.protocol import PatchType
from opkit._core.api.resource import Resource
from opkit._crd.objects import as_json
from opkit._runtime.cache.store import WrittenBy
from opkit._runtime.writer.rejected_status import is_about_values, store_valid_fields
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit.errors import ApiError, Conflict, NotFound

logger = logging.getLogger("opkit.objects")

UNSENDABLE = (TypeError, ValueError, RecursionError)
"""The errors caused by a user's patch that is not JSON or has the wrong structure."""

# Attempts to patch conditions when other clients write concurrently. Each uses a fresh body.
_TRIES = 4

# Delays in seconds between attempts when neither the object nor its subresource accepts a status. A busy kube-apiserver
# 1.20 needs up to half a second to apply a CRD change.
_PAUSES = (0.1, 0.2, 0.4, 0.8)

ConditionsEdit = Callable[[list[Raw]], list[Raw]]
"""A function from an object's stored conditions to the wanted ones. It is called again after a conflict."""


class Delivery:
    """
    Send patches to one object or to its status subresource, whichever applies.

    If `target` is given, the patches apply only to the object with that body's UID, never to a recreated one.
    """

    def __init__(
        self,
        writer: Writer,
        resource: Resource,
        name: str,
        namespace: str | None,
        *,
        written_by: WrittenBy | None,
        manager: str | None = None,
        target: Raw | None = None,
        seen: float = 0,
        on_error: Callable[[ApiError], None] = lambda error: None,
        defers_conditions: bool = False,
    ) -> None:
        """
        Create the sender. `on_error` gets the error of each part that `send` fails to deliver.

        With `defers_conditions`, the conditions of a rejected status are left to the caller, which adds the error.
        """
        self._defers_conditions = defers_conditions
        self._on_error = on_error
        self._writer = writer
        self._resource = resource
        self._target = target
        self._written_by, self._manager = written_by, manager
        self._send = functools.partial(
            writer.patch, resource, name, namespace, written_by=written_by, manager=manager, target=target, seen=seen
        )

    async def send(
        self, patch: dict[str, Any], conditions: ConditionsEdit | None = None, *, reads_live: bool = False
    ) -> list[str]:
        """
        Send a merge patch: the status to the status subresource if there is one, and the rest to the object.

        Each part is a separate request, and is sent even if the other fails. Changed `conditions` go with the status,
        which is then always a separate request. With `reads_live`, they are read from the server instead of the cache.
        If the server rejects a status field, the others are stored before the error is raised.
        Return the fields that the server dropped because the schema lacks them.
        """
        # Merely reading `patch.status` leaves an empty map. None removes the field, and is sent.
        rest = {key: value for key, value in as_json(patch, nulls=True).items() if value != {}}
        status: Raw = {}
        if "status" in rest and (conditions is not None or "status" in self._resource.subresources):
            status = {"status": rest.pop("status")}
        failed: Exception | None = None
        lost: list[str] = []
        for part, edit in ((rest, None), (status, conditions)):
            try:
                if edit is not None:
                    lost += await self._patch_conditions(part.get("status") or {}, edit, reads_live)
                elif part:
                    lost += _missing(await (self.patch_status if part is status else self._patch_object)(part), part)
            except TypeError as error:  # a value is not JSON
                failed = failed or error
                await self._send_valid_parts(part, edit, None)
            except ApiError as error:
                self._on_error(error)
                failed = failed or error
                if is_about_values(error):
                    await self._send_valid_parts(part, edit, error)
        if failed is not None:
            raise failed
        return lost

    async def _send_valid_parts(self, patch: Raw, conditions: ConditionsEdit | None, error: ApiError | None) -> None:
        """Send what the server accepts of a rejected patch with a status, and of the conditions that went with it."""
        if "status" not in patch or self._target is None:
            return
        rest = {key: value for key, value in patch.items() if key != "status"}
        if rest and not await self._attempt(self.patch(rest)):
            return  # without a subresource, a handler can rely on the status being stored only with the rest
        if rest or conditions is not None:
            error = None  # it may be about those alone
        known = self._writer.newest(self._resource, self._target)
        await self._attempt(store_valid_fields(patch["status"], known, error, self.patch_status))
        if conditions is not None and not self._defers_conditions:
            await self._attempt(self._patch_conditions({}, conditions, reads_live=False))

    async def _attempt(self, request: Awaitable[object]) -> bool:
        """Await a request, and return whether it succeeded."""
        try:
            await request
        except ApiError as error:
            self._on_error(error)
            return False
        return True

    async def _patch_conditions(self, status: Raw, conditions: ConditionsEdit, reads_live: bool) -> list[str]:
        """
        Send a status with conditions, and return the fields that the server dropped.

        A merge patch replaces the whole list, including other controllers' conditions. The patch is therefore built
        from the newest list, and is conditional on its resource version.
        """
        assert self._target is not None
        known = self._writer.newest(self._resource, self._target)
        if reads_live:
            known = await self._writer.get_live(self._resource, known)
        for tries_left in reversed(range(_TRIES)):
            before = stored(known)
            if before is None:
                logger.warning(
                    "The conditions of %s are not a valid list of conditions, and will be replaced.", reference(known)
                )
            wanted = conditions(before or [])
            if wanted == before:
                return _missing(await self.patch_status({"status": status}), {"status": status}) if status else []
            meta = metadata(known)
            # Omit `target`, which would resend the same patch after a conflict. The version already identifies the
            # object.
            unpinned = Delivery(
                self._writer,
                self._resource,
                meta["name"],
                meta.get("namespace"),
                written_by=self._written_by,
                manager=self._manager,
            )
            precondition = {"resourceVersion": meta.get("resourceVersion")}
            try:
                patch = {"status": {**status, "conditions": wanted}}
                return _missing(await unpinned.patch_status({"metadata": precondition, **patch}), patch)
            except ApiError as error:
                if error.status != 409 or not tries_left:
                    raise
                known = await self._writer.read_after_rejection(error, self._resource, known)
        raise AssertionError("unreachable: the last attempt to patch the conditions returns or raises")

    async def patch(self, patch: Raw | Sequence[Raw], type: PatchType = "merge") -> Raw:
        """Send a patch to the object itself, unmodified."""
        return await self._send(patch, type=type)

    async def patch_status(self, patch: Raw | Sequence[Raw], type: PatchType = "merge") -> Raw:
        """Send a patch that changes only the status."""
        if "status" not in self._resource.subresources:
            return await self._patch_object(patch, type)
        for pause in _PAUSES:
            try:
                return await self._send(patch, type=type, subresource="status")
            except ObjectGone:
                raise
            except NotFound:
                # A 404 can mean a deleted object or a removed subresource. Patching the object distinguishes them.
                response = await self._send(patch, type=type)
                if _ignored_status_patch(response, patch) is None:
                    return response
            await asyncio.sleep(pause)
        # Don't raise the 404, which callers would take for a deleted object.
        raise Conflict(f"the status of {reference(response)} can't be written while its CRD is changing")

    async def _patch_object(self, patch: Raw | Sequence[Raw], type: PatchType = "merge") -> Raw:
        response = await self._send(patch, type=type)
        # Groups without a dot are built in, and don't change at run time.
        if "." not in self._resource.group:
            return response
        for pause in _PAUSES:
            if (status := _ignored_status_patch(response, patch)) is None:
                return response
            with contextlib.suppress(NotFound):
                return await self._send(status, type=type, subresource="status")
            lost = (self._resource.shape, *_unwritten_status_fields(response, status))
            if lost in self._writer.pruned_status_fields:
                return response
            await asyncio.sleep(pause)
            response = await self._send(status, type=type)
        if _ignored_status_patch(response, patch) is not None:
            # There is no subresource, so the schema lacks these fields. Don't wait for them again.
            self._writer.pruned_status_fields.add(lost)
        return response


def _missing(response: Raw, patch: Any, path: str = "") -> list[str]:
    """
    Return the field paths that a merge patch sets but the server's response lacks, which means that the server dropped
    them.

    Empty and zero values are ignored, because many kinds omit them.
    """
    if not isinstance(patch, dict):
        return []
    if not isinstance(response, dict):
        return [path]
    found: list[str] = []
    for key, value in patch.items():
        where = f"{path}.{key}" if path else key
        if key in response:
            found += _missing(response[key], value, where) if value else []
        elif without_nulls(value):  # the server omits a map whose last key was removed
            found.append(where)
    return found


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
