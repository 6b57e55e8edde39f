"""
Delivery: patches that arrive, whatever happens to the definition of their resource in between.

What is known of a definition can be a moment old. A status that is sent to a subresource which is not there any more is
refused as if the object was gone; one that is sent to the object where the subresource is new is dropped in silence.
For a moment after a change, a server can do both. Takes a patch; gives the server's answer, or raises `ApiError`. Never
decides what to write.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
from collections.abc import Sequence
from typing import Any

from opkit._core.api.body import Raw, metadata, reference, without_nulls
from opkit._core.api.conditions import Conditions, applied, stored
from opkit._core.api.patches import sets_in_vain, would_change
from opkit._core.api.protocol import PatchType
from opkit._core.api.resource import Resource
from opkit._core.crd.objects import as_json
from opkit._runtime.cache.store import Origin
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit.errors import ApiError, Conflict, NotFound

logger = logging.getLogger("opkit.objects")

# Tries of a patch with conditions against writers in between, each on a fresh body.
_TRIES = 4

# Seconds after each try of a status that neither the object nor its subresource takes. A busy kube-apiserver 1.20 needs
# up to half a second for a changed definition.
_PAUSES = (0.1, 0.2, 0.4, 0.8)


class Delivery:
    """The patches for one object, in the name of a controller; with `only`, for that very object."""

    def __init__(
        self,
        writer: Writer,
        resource: Resource,
        name: str,
        namespace: str | None,
        *,
        origin: Origin | None,
        manager: str | None = None,
        only: Raw | None = None,
        seen: int = 0,
    ) -> None:
        self._writer = writer
        self._resource = resource
        self._only = only
        self._origin, self._manager = origin, manager
        self._send = functools.partial(
            writer.patch, resource, name, namespace, origin=origin, manager=manager, only=only, seen=seen
        )

    async def send(self, patch: dict[str, Any], conditions: Conditions | None = None) -> list[str]:
        """
        Send a merge patch: the status to its subresource where there is one, the rest to the object.

        Each part is a request of its own, and the refusal of one does not hold up the other. Changed `conditions` go
        with the status, which is a part of its own then in any case. Gives the fields that the server has taken and not
        kept: the definition of the kind lacks them.
        """
        # An empty map is what a mere look at `patch.status` leaves; None, which removes it, is sent like any value.
        rest = {key: value for key, value in as_json(patch, nulls=True).items() if value != {}}
        status: Raw = {}
        if "status" in rest and (conditions is not None or "status" in self._resource.subresources):
            status = {"status": rest.pop("status")}
        failed: ApiError | None = None
        lost: list[str] = []
        if rest:
            try:
                lost += _missing(await self._patch_object(rest), rest)
            except ApiError as error:
                failed = error
        if status or conditions is not None:
            try:
                if conditions is None:
                    lost += _missing(await self.patch_status(status), status)
                else:
                    lost += await self._patch_conditions(status.get("status") or {}, conditions)
            except ApiError as error:
                failed = failed or error
        if failed is not None:
            raise failed
        return lost

    async def _patch_conditions(self, status: Raw, conditions: Conditions) -> list[str]:
        """
        Send a status with conditions in it. A merge patch replaces the whole list, in which others have theirs: so it
        is made of the newest one, and holds for that version of the object alone. Gives the fields that are not kept.
        """
        assert self._only is not None
        known = self._writer.newest(self._resource, self._only)
        for tries_left in reversed(range(_TRIES)):
            before = stored(known)
            if before is None:
                logger.warning("The conditions of %s are no list of conditions, and are replaced.", reference(known))
            wanted = applied(conditions, before or [])
            if wanted == before:
                return _missing(await self.patch_status({"status": status}), {"status": status}) if status else []
            meta = metadata(known)
            # Not with `only`: after a conflict the same patch would be sent again. No other object has this version.
            fenced = Delivery(
                self._writer,
                self._resource,
                meta["name"],
                meta.get("namespace"),
                origin=self._origin,
                manager=self._manager,
            )
            fence = {"resourceVersion": meta.get("resourceVersion")}
            try:
                patch = {"status": {**status, "conditions": wanted}}
                return _missing(await fenced.patch_status({"metadata": fence, **patch}), patch)
            except ApiError as error:
                if error.status != 409 or not tries_left:
                    raise
                known = await self._writer.after_refusal(error, self._resource, known)
        raise AssertionError("the last try returns or raises")

    async def patch(self, patch: Raw | Sequence[Raw], type: PatchType = "merge") -> Raw:
        """Send a patch to the object itself, as it is."""
        return await self._send(patch, type=type)

    async def patch_status(self, patch: Raw | Sequence[Raw], type: PatchType = "merge") -> Raw:
        """Send what concerns nothing but the status."""
        if "status" not in self._resource.subresources:
            return await self._patch_object(patch, type)
        for pause in _PAUSES:
            try:
                return await self._send(patch, type=type, subresource="status")
            except ObjectGone:
                raise
            except NotFound:
                # Servers say the same of an object that is gone and of a subresource that is: the object tells.
                answer = await self._send(patch, type=type)
                if _dropped(answer, patch) is None:
                    return answer
            await asyncio.sleep(pause)
        # Not the refusal of the subresource: it would be taken for the end of the object.
        raise Conflict(f"nothing takes the status of {reference(answer)}: the definition of its kind is changing")

    async def _patch_object(self, patch: Raw | Sequence[Raw], type: PatchType = "merge") -> Raw:
        answer = await self._send(patch, type=type)
        # Kinds without a dot in their group are the server's own: they don't change while it runs.
        if "." not in self._resource.group:
            return answer
        for pause in _PAUSES:
            if (status := _dropped(answer, patch)) is None:
                return answer
            with contextlib.suppress(NotFound):
                return await self._send(status, type=type, subresource="status")
            lost = (self._resource.shape, *_parts(answer, status))
            if lost in self._writer.not_kept:
                return answer
            await asyncio.sleep(pause)
            answer = await self._send(status, type=type)
        if _dropped(answer, patch) is not None:
            # There is no subresource: the definition itself lacks these fields. That need not be waited for again.
            self._writer.not_kept.add(lost)
        return answer


def _missing(answer: Raw, patch: Any, path: str = "") -> list[str]:
    """The paths of what a merge patch sets and the answer lacks. Many kinds leave out empty values, and zeros."""
    if not isinstance(patch, dict):
        return []
    if not isinstance(answer, dict):
        return [path]
    found: list[str] = []
    for key, value in patch.items():
        where = f"{path}.{key}" if path else key
        if key in answer:
            found += _missing(answer[key], value, where) if value else []
        elif without_nulls(value):  # the server omits a map whose last key was removed
            found.append(where)
    return found


def _parts(answer: Raw, patch: Raw | Sequence[Raw]) -> list[str]:
    """The parts of the status that a patch sets and the answer does not show."""
    if not isinstance(patch, dict):
        return sorted(str(operation.get("path")) for operation in patch)
    status = patch["status"] if isinstance(patch["status"], dict) else {}
    return sorted(key for key, value in status.items() if would_change(answer, {"status": {key: value}}))


def _dropped(answer: Raw, patch: Raw | Sequence[Raw]) -> Raw | Sequence[Raw] | None:
    """What is to be sent again of a patch that the server took, leaving the status as it was."""
    if not isinstance(patch, dict):
        return patch if sets_in_vain(answer, patch) else None
    if "status" not in patch:
        return None
    status = {"status": patch["status"]}
    if not would_change(answer, status):
        return None
    version = metadata(patch).get("resourceVersion")
    if (
        patch == {"metadata": {"resourceVersion": version}, **status}
        and metadata(answer).get("resourceVersion") != version
    ):
        return None  # it was written, and the server has changed it by defaults or pruning
    # What holds for one version only goes on doing so: nothing has changed yet.
    return {"metadata": {"resourceVersion": version}, **status} if version else status
