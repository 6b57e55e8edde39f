"""
Keep a handler's patch until the API server has stored or finally rejected it (rule 7.28).

The patch may hold the only record of something that the handler has done, such as the ID of an external resource.
"""

from __future__ import annotations

import contextlib
import dataclasses
import logging
from collections.abc import Iterator, Sequence
from typing import Any

from opkit._client.transport.retries import is_transient
from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.conditions import Conditions, applied, stored
from opkit._core.api.patches import merged, same, would_change
from opkit._core.api.resource import Resource
from opkit._core.reconcile.report import Subject
from opkit._crd.objects import as_json
from opkit._runtime.cache.store import WrittenBy
from opkit._runtime.writer.delivery import UNSENDABLE, Delivery
from opkit._runtime.writer.own_writes import OwnWrite, as_known
from opkit._runtime.writer.rejected_status import is_about_values, store_valid_fields
from opkit._runtime.writer.writer import Writer
from opkit.errors import ApiError

logger = logging.getLogger("opkit.objects")


@dataclasses.dataclass(eq=False, slots=True)
class UnsentPatch:
    """Hold what one handler call wants to store in its object."""

    subject: Subject
    own_writes: Sequence[OwnWrite]
    patch: dict[str, Any]
    conditions: Conditions | None
    written_by: WrittenBy
    manager: str
    has_failed: bool = False
    """Whether sending it has failed for a transient reason."""

    def remainder(self, current: Raw) -> tuple[Raw, list[str]]:
        """Return the part of the patch that is missing and overwrites nothing newer, and the paths that would."""
        known = as_known(self.subject.body, self.own_writes)
        patch = {key: value for key, value in as_json(self.patch, nulls=True).items() if value != {}}
        if metadata(patch).pop("resourceVersion", None) not in (None, metadata(current).get("resourceVersion")):
            patch = {key: patch[key] for key in patch.keys() & {"status"}}  # the handler's own precondition failed
        missing, newer = _split(patch, known, current, "")
        conditions = self._conditions(stored(known) or [], stored(current) or [])
        if conditions is not None and isinstance(status := missing.setdefault("status", {}), dict):
            status.setdefault("conditions", conditions)
        return missing, newer

    def _conditions(self, known: list[Raw], current: list[Raw]) -> list[Raw] | None:
        """Return the current conditions with the handler's changes to the types that are as it saw them, if any."""
        if self.conditions is None:
            return None
        before, now, wanted = (
            {one["type"]: one for one in conditions}
            for conditions in (known, current, applied(self.conditions, current))
        )
        chosen = ((wanted if before.get(type_) == now.get(type_) else now).get(type_) for type_ in now | wanted)
        result = [one for one in chosen if one is not None]
        return result if result != list(now.values()) else None


def _split(patch: Raw, known: Raw, current: Raw, prefix: str) -> tuple[Raw, list[str]]:
    """Return the fields of a merge patch that are still as `known` has them, and the paths of those that are not."""
    missing: Raw = {}
    newer: list[str] = []
    for key, value in patch.items():
        before, now = known.get(key), current.get(key)
        if not would_change(current, {key: value}) or not would_change(known, {key: value}):
            continue
        if same(before, now):
            missing[key] = value
        elif isinstance(value, dict) and isinstance(now, dict):
            inner, paths = _split(value, before if isinstance(before, dict) else {}, now, f"{prefix}{key}.")
            missing |= {key: inner} if inner else {}
            newer += paths
        else:
            newer.append(f"{prefix}{key}")
    return missing, newer


class UnsentPatches:
    """Store the patches that the handlers of one kind have produced, from a handler's end until their delivery."""

    def __init__(self, writer: Writer) -> None:
        self._writer = writer
        self._patches: dict[str, list[UnsentPatch]] = {}

    def __contains__(self, uid: object) -> bool:
        return uid in self._patches

    def __iter__(self) -> Iterator[str]:
        return iter(list(self._patches))

    def body_of(self, uid: str) -> Raw | None:
        """Return the body that an object's first unsent patch was made for, or `None` if it has none."""
        return self._patches[uid][0].subject.body if uid in self._patches else None

    def add(self, patch: UnsentPatch) -> None:
        """Keep a patch. Unless `release` is called for it, as in a cancelled run, it is delivered later."""
        self._patches.setdefault(identity(patch.subject.body), []).append(patch)

    def note_failure(self, subject: Subject, error: ApiError) -> None:
        """Record that a request with the patch of a handler call has failed."""
        if is_transient(error) and (patch := self._of(subject)) is not None:
            patch.has_failed = True

    def release(self, subject: Subject | None) -> None:
        """Forget the patch of a handler call after its run has sent it, unless that failed for a transient reason."""
        if subject is not None and (patch := self._of(subject)) is not None and not patch.has_failed:
            self._remove(patch)

    def forget(self, uid: str) -> None:
        """Forget the patches of a deleted object."""
        self._patches.pop(uid, None)

    def _of(self, subject: Subject) -> UnsentPatch | None:
        return next((one for one in self._patches.get(identity(subject.body), ()) if one.subject is subject), None)

    def _remove(self, patch: UnsentPatch) -> None:
        uid = identity(patch.subject.body)
        if rest := [one for one in self._patches.pop(uid, ()) if one is not patch]:
            self._patches[uid] = rest

    async def deliver(self, resource: Resource, current: Raw) -> Raw:
        """
        Send the patches of an object that was just read, and return its new state.

        Raises `ApiError` after a transient failure, and then keeps the patches.
        """
        for patch in list(self._patches.get(identity(current), ())):
            try:
                current = await self._deliver(patch, resource, current)
            except UNSENDABLE as error:
                _warn(patch, "is dropped, because it can't be sent: %s", error)
            self._remove(patch)
        return current

    async def _deliver(self, patch: UnsentPatch, resource: Resource, current: Raw) -> Raw:
        meta, (missing, newer) = metadata(current), patch.remainder(current)
        delivery = Delivery(
            self._writer,
            resource,
            meta["name"],
            meta.get("namespace"),
            written_by=patch.written_by,
            manager=patch.manager,
        )
        status = {"status": missing.pop("status")} if "status" in missing else {}

        async def send(part: Raw) -> None:
            nonlocal current
            # The precondition covers a change between the read and this request.
            fence = {**metadata(part), "resourceVersion": metadata(current).get("resourceVersion")}
            current = await (delivery.patch_status if "status" in part else delivery.patch)({**part, "metadata": fence})

        for part in filter(None, (status, missing)):
            try:
                await send(part)
            except TypeError as error:  # a value is not JSON
                if part is not status:
                    raise
                await store_valid_fields(status["status"], current, None, send)
                _warn(patch, "is stored only in part, because it can't be sent: %s", error)
            except ApiError as error:
                if is_transient(error):
                    raise
                if part is status and is_about_values(error):
                    await store_valid_fields(status["status"], current, error, send)
                    _warn(patch, "is stored only in part, because the API server rejects it: %s", error)
                else:
                    _warn(patch, "is dropped, because the API server rejects it: %s", error)
        if newer:
            _warn(patch, "is not sent for %s, which changed in the meantime.", ", ".join(newer))
        return current

    def applied_to(self, current: Raw) -> Raw:
        """Return an object as it will be once its patches are delivered."""
        for patch in self._patches.get(identity(current), ()):
            with contextlib.suppress(*UNSENDABLE):
                current = merged(current, patch.remainder(current)[0])
        return current


def _warn(patch: UnsentPatch, message: str, detail: object) -> None:
    logger.warning(f"The patch of an earlier run {message}", detail, extra=patch.subject.log_fields())
