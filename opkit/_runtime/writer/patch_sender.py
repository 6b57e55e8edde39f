"""
Store as much of a handler's patch as is valid and undoes no other client's change (rules 7.2, 7.3, 7.34 and 7.35).

Everything but the status goes first, as a whole or not at all. The status follows without any stale or rejected field.
Once something is left out, so is whatever would announce success.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import logging
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Any

from opkit._core.api import health
from opkit._core.api.body import Raw, metadata, reference, without_nulls
from opkit._core.api.conditions import stored
from opkit._core.api.patch_fields import Path, fields_of, patch_of, without
from opkit._core.api.protocol import PatchType, is_optional_request
from opkit._core.api.resource import Resource
from opkit._kubemodel.field_sets import path_of
from opkit._runtime.cache.progress import version_number
from opkit._runtime.cache.store import WrittenBy
from opkit._runtime.writer.baseline import Baseline, StalePatch, without_stale
from opkit._runtime.writer.delivery import Delivery
from opkit._runtime.writer.field_managers import managers_of
from opkit._runtime.writer.partial_status import conditions_without_success, without_success
from opkit._runtime.writer.rejected_status import is_about_values, store_valid_fields
from opkit._runtime.writer.writer import Writer, newest_of, version_of
from opkit.errors import ApiError, Conflict

logger = logging.getLogger("opkit.objects")

UNSENDABLE = (TypeError, ValueError, RecursionError)
"""The errors caused by a user's patch that is not JSON or has the wrong structure."""

# Attempts to patch conditions when other clients write concurrently. Each uses a fresh body.
_TRIES = 4

ConditionsEdit = Callable[[list[Raw]], list[Raw]]
"""A function from an object's stored conditions to the wanted ones. It is called again after a conflict."""


class PatchSender:
    """Send one patch to the object that a handler was called for, and never to a recreated one."""

    def __init__(
        self,
        writer: Writer,
        resource: Resource,
        baseline: Baseline,
        *,
        written_by: WrittenBy | None,
        manager: str | None = None,
        on_error: Callable[[ApiError], None] = lambda error: None,
        defers_conditions: bool = False,
        observed_generation: int | None = None,
    ) -> None:
        """
        Create the sender. `on_error` gets the error of each part that `send` fails to deliver.

        With `defers_conditions`, the conditions of a failed status are left to the caller, which adds the error.
        `observed_generation` is stored only together with all of the conditions, which it describes.
        """
        self._writer = writer
        self._resource = resource
        self._baseline = baseline
        self._manager = manager
        self._on_error = on_error
        self._defers_conditions = defers_conditions
        self._observed_generation = observed_generation
        self._failure: Exception | None = None
        meta = metadata(baseline.received)
        self._patch = functools.partial(
            writer.patch, resource, meta["name"], meta.get("namespace"), written_by=written_by, manager=manager
        )

    async def send(
        self, patch: Raw, conditions: ConditionsEdit | None = None, *, reads_live: bool = False
    ) -> list[str]:
        """
        Send a merge patch: the status to the status subresource if there is one, and the rest to the object.

        Changed `conditions` go with the status, which is then always a separate request. With `reads_live`, they are
        read from the server instead of the cache. The first error is raised after all that can be stored is.
        Return the fields that the server dropped because the schema lacks them.
        """
        rest = self._baseline.prepare(patch)
        status: Raw = {}
        if "status" in rest and (conditions is not None or "status" in self._resource.subresources):
            status = {"status": rest.pop("status")}
        lost: list[str] = []
        for part, edit in ((rest, None), (status, conditions)):
            try:
                lost += await self._send_unless_stale(part, edit, reads_live)
            except TypeError as error:  # a value is not JSON
                self._note_failure(error)
                await self._attempt(self._send_valid_parts(part, edit, None))
            except ApiError as error:
                self._note_failure(error)
                if is_about_values(error):
                    await self._attempt(self._send_valid_parts(part, edit, error))
        if self._failure is not None:
            raise self._failure
        return lost

    def _note_failure(self, error: Exception) -> None:
        self._failure = self._failure or error
        self._baseline.is_partial = True
        if isinstance(error, StalePatch):
            self._baseline.conflict = error
            self._writer.require_read(self._resource, self._baseline.received)
        if isinstance(error, ApiError):
            self._on_error(error)

    async def _attempt(self, request: Awaitable[object]) -> None:
        try:
            await request
        except ApiError as error:
            self._note_failure(error)

    async def _send_valid_parts(self, patch: Raw, conditions: ConditionsEdit | None, error: ApiError | None) -> None:
        """Send what the server accepts of a rejected patch with a status, and of the conditions that went with it."""
        if "status" not in patch:
            return
        # Without a subresource, a handler can rely on the status being stored only if the rest is valid.
        await self._send_unless_stale({key: value for key, value in patch.items() if key != "status"})
        status = without_success({"status": patch["status"]}, self._baseline.known())
        if status != patch or conditions is not None:
            error = None  # it may be about something that is left out now
        await self._attempt(store_valid_fields(status, self._newest(), error, self._send_unless_stale))
        if conditions is not None and not self._defers_conditions:
            await self._send_unless_stale({}, conditions)

    async def _send_unless_stale(
        self, patch: Raw, conditions: ConditionsEdit | None = None, reads_live: bool = False
    ) -> list[str]:
        """Send a patch without the fields that turn out to be stale, and return the fields that the server dropped."""
        baseline = self._baseline
        for attempt in itertools.count(1):
            if baseline.is_partial:
                patch = without_success(patch, baseline.known())
            try:
                if conditions is not None:
                    return await self._send_with_conditions(patch, conditions, reads_live)
                return await self._send_fields(patch) if patch else []
            except StalePatch as error:
                if not error.paths:
                    raise
                unedited = baseline.unedited()
                lists = [path for path in error.paths if path not in unedited]
                replacements = self._replacements(patch, lists) if attempt <= _TRIES else {}
                patch = patch_of(dict(fields_of(without(patch, error.paths))) | replacements)
                if lists := [path for path in lists if path not in replacements]:
                    patch = without_stale(patch, lists)
                    self._note_failure(await self._conflict(lists))
                    conditions = None if self._defers_conditions else conditions
        raise AssertionError("unreachable: the loop over the stale fields is endless")

    def _replacements(self, patch: Raw, lists: Collection[Path]) -> dict[Path, Any]:
        """Return what to store for those stale lists of a patch whose conflict has repeated too often."""
        baseline = self._baseline
        current = baseline.checked
        assert current is not None
        replacements = {}
        for path, value in fields_of(patch):
            if path in lists and (items := baseline.replacement(path, value, current)) is not None:
                replacements[path] = items
        if replacements:
            baseline.live = newest_of(baseline.newest(), current)  # the cache may be older
        return replacements

    async def _conflict(self, lists: Collection[Path]) -> StalePatch:
        """Return the error for stale lists. If it is not the first, it names the other writers and the remedy."""
        conflicts = self._baseline.conflicts
        if conflicts is None or not any(map(conflicts.is_repeated, lists)):
            return StalePatch.of_fields(lists)
        managers: set[str] = set()
        token = is_optional_request.set(True)
        try:
            with contextlib.suppress(ApiError):  # the cache omits `managedFields`
                live = await self._writer.get_live(self._resource, self._baseline.received)
                managers = {name for path in lists for name in managers_of(live, path_of(*path))}
        finally:
            is_optional_request.reset(token)
        error = StalePatch.of_repeated(lists, managers - {self._manager})
        error.retry_after = conflicts.pause
        return error

    async def _send_fields(self, patch: Raw) -> list[str]:
        delivery = Delivery(self._writer, self._resource, self._request)
        send = delivery.patch_status if patch.keys() == {"status"} else delivery.patch_object
        return _missing(await send(patch), patch)

    async def _request(
        self, patch: Raw | Sequence[Raw], *, type: PatchType = "merge", subresource: str | None = None
    ) -> Raw:
        """Send one request, with the handler's resource version or else a check for stale fields."""
        assert isinstance(patch, dict)
        baseline = self._baseline
        send = functools.partial(self._patch, type=type, subresource=subresource, target=baseline.newest())
        if baseline.reads:  # the patch may change nothing in an older cached body
            send = functools.partial(send, seen=version_number(baseline.reads[-1]) or 0)
        if baseline.version is None:
            # A request to a subresource has a resource version anyway.
            is_checked = subresource is not None or baseline.needs_check(patch)
            response = await send(patch, check=functools.partial(baseline.check, patch) if is_checked else None)
        elif baseline.conflict is not None:
            raise baseline.conflict
        else:
            try:
                response = await send(_with_version(patch, baseline.version))
            except Conflict as error:
                raise StalePatch.of_version() from error
        baseline.note_stored(patch, response)
        return response

    async def _send_with_conditions(self, patch: Raw, conditions: ConditionsEdit, reads_live: bool) -> list[str]:
        """
        Send a status with conditions, and return the fields that the server dropped.

        A merge patch replaces the whole list, including other controllers' conditions. The patch is therefore built
        from the newest list, and is conditional on its resource version.
        """
        baseline = self._baseline
        known = self._newest()
        if reads_live or baseline.version not in (None, version_of(known)):
            known = await self._writer.get_or_list(self._resource, known)
        for tries_left in reversed(range(_TRIES)):
            changes = self._condition_changes(conditions, known)
            if not changes:
                return await self._send_fields(patch) if patch else []
            whole = {"status": {**(patch.get("status") or {}), **changes}}
            if baseline.version is not None:
                return await self._send_fields(whole)  # this conflicts unless `known` has that version
            baseline.check(patch, known)
            try:
                # The version identifies the object, and a conflict must not resend the same list.
                delivery = Delivery(self._writer, self._resource, self._patch)
                return _missing(await delivery.patch_status(_with_version(whole, version_of(known))), whole)
            except ApiError as error:
                if error.status != 409 or not tries_left:
                    raise
                known = await self._writer.read_after_rejection(error, self._resource, known)
        raise AssertionError("unreachable: the last attempt to patch the conditions returns or raises")

    def _condition_changes(self, conditions: ConditionsEdit, known: Raw) -> Raw:
        """Return the conditions and the observed generation as status fields, without those that an object has."""
        before = stored(known)
        if before is None:
            logger.warning(
                "The conditions of %s are not a valid list of conditions, and will be replaced.", reference(known)
            )
        wanted = conditions(before or [])
        allowed = conditions_without_success(before or [], wanted) if self._baseline.is_partial else wanted
        changes: Raw = {} if allowed == before else {"conditions": allowed}
        if self._observed_generation not in (None, health.observed_generation(known)) and allowed == wanted:
            changes[health.OBSERVED_GENERATION] = self._observed_generation
        return changes

    def _newest(self) -> Raw:
        own = self._baseline.newest()
        return newest_of(self._writer.newest(self._resource, own), own)


def _with_version(patch: Raw, version: str | None) -> Raw:
    return {**patch, "metadata": {**metadata(patch), "resourceVersion": version}}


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
