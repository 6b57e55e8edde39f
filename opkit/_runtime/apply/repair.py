"""Find the stored fields that collide with a manifest, and take them over for the next apply to remove (rule 7.33)."""

import logging
from collections.abc import Awaitable, Callable, Collection
from typing import Any, NamedTuple

from opkit._client.transport.retries import is_transient
from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._kubemodel import field_sets
from opkit._kubemodel.field_sets import FieldPath
from opkit._logging import get_logger
from opkit._runtime.apply.collisions import Causes, Collisions, has_fewer_causes, is_item, is_step_back, persists
from opkit._runtime.apply.request import ApplyRequest, patch_if_unchanged, read_stored, write_managed_fields
from opkit._runtime.writer.field_managers import with_sole_owner
from opkit._runtime.writer.rejections import is_validation_error, places_of
from opkit.errors import ApiError

logger = get_logger("opkit.objects")

# Attempts to write `managedFields` while a child's status keeps changing.
_TRIES = 5

# Admission puts the default class in place of an applied null. The applier then owns a value that it can never remove.
_STORAGE_CLASS = field_sets.path_of("spec", "storageClassName")

# The most fields to try without eliminating a cause of the error.
_MAX_TRIED = 30

# After this many futile tries, one dry run without all suspects checks whether any removal can help.
_TRIES_BEFORE_CHECK = 2

DryRun = Callable[[list[Raw]], Awaitable[ApiError | None]]
"""A function that returns the error of a JSON patch of the stored object, or `None` if the server would accept it."""


async def repair_collisions(request: ApplyRequest, live: Raw, error: ApiError, *, may_remove: bool) -> None:
    """Deal with the stored fields that make an apply invalid, or raise its error with their names."""
    meta = metadata(live)
    collisions = Collisions(live, request.body, request.manager)

    async def dry_run(patch: list[Raw]) -> ApiError | None:
        options: Raw = {"type": "json", "manager": request.manager, "dry_run": True}
        request.writer.check_leading()
        try:
            await request.writer.server.patch(request.resource, meta["name"], meta.get("namespace"), patch, **options)
        except ApiError as failure:
            if is_transient(failure) and not is_validation_error(failure):
                raise
            return failure
        return None

    unset = collisions.unset_in(request.with_nulls) if request.with_nulls is not None else []
    is_claim = request.resource.kind_key == ("", "persistentvolumeclaims")
    if is_claim and _STORAGE_CLASS in unset and collisions.is_only_ours(_STORAGE_CLASS):
        if await write_managed_fields(request, live, collisions.released(_STORAGE_CLASS)):
            logger.info("PersistentVolumeClaim %s keeps its storageClassName, which is immutable.", reference(live))
        return
    if (removals := collisions.emptying_patch(error)) and await dry_run(collisions.preview().patch) is None:
        pin = {"op": "replace", "path": "/metadata/resourceVersion", "value": meta.get("resourceVersion")}
        await patch_if_unchanged(request, live, [pin, *removals], "json")
        return
    paths, are_removable = await CulpritSearch(collisions, dry_run).find(error)
    # `None` asks for the removal, so a default needs no force.
    are_unset = set(paths).issubset(unset)
    may_remove = may_remove or (are_unset and not any(map(collisions.is_theirs, paths)))
    if not (may_remove and are_removable):
        raise collisions.explained(error, paths) from None
    # The search takes a while. Its result still holds if only the status has changed since.
    content = collisions.preview().patch
    for _ in range(_TRIES):
        if await write_managed_fields(request, live, with_sole_owner(live, paths, request.manager)):
            what = (live.get("kind"), reference(live), collisions.describe(paths))
            level = logging.INFO if are_unset else logging.WARNING
            logger.log(level, "%s %s: removing %s, which can't be combined with the handler's fields.", *what)
            return
        newer = await read_stored(request.writer, request.resource, request.body)
        if newer is None or identity(newer) != identity(live):
            return
        live = newer
        collisions = Collisions(newer, request.body, request.manager)
        if collisions.preview().patch != content:
            return


class Culprits(NamedTuple):
    """List the fields without which an apply is valid."""

    paths: list[FieldPath]
    are_removable: bool = False
    """Whether they all conflict with the manifest's fields, rather than refer to them or exceed a size limit."""


class _Removal(NamedTuple):
    value: Any
    is_allowed: bool


class CulpritSearch:
    """Send the dry runs for one rejected manifest."""

    def __init__(self, collisions: Collisions, dry_run: DryRun) -> None:
        self._collisions = collisions
        self._dry_run = dry_run

    async def find(self, rejection: ApiError) -> Culprits:
        """Return fields whose removal makes the apply valid, of which none is needless. Raises `ApiError`."""
        if "field is immutable" in rejection.message:  # no removal helps, but another manager may have set `immutable`
            return Culprits(self._collisions.immutability_by_others())
        error = await self._error_without(())
        if error is not None and not places_of(error):  # a webhook with side effects forbids dry runs
            return Culprits(self._collisions.likely_culprits())
        paths, are_allowed = await self._minimize(await self._remove_until_valid(error))
        # If the stored object is rejected by itself, as by a new policy, the fields don't collide with the manifest.
        return Culprits(paths, are_allowed and bool(paths) and await self._dry_run([]) is None)

    async def _error_without(self, paths: Collection[FieldPath]) -> ApiError | None:
        return await self._dry_run(self._collisions.preview(paths).patch)

    async def _remove_until_valid(self, error: ApiError | None) -> dict[FieldPath, _Removal]:
        """Return removals that together end an error, or none if the search gives up."""
        removals: dict[FieldPath, _Removal] = {}
        tried: set[FieldPath] = set()
        futile_tries = 0
        has_tried_all = False
        while error is not None:
            causes = Causes(error)
            suspects = [extra for extra in self._collisions.suspects(causes, removals) if extra.path not in tried]
            if futile_tries > _MAX_TRIED or not suspects:
                return {}
            if futile_tries == _TRIES_BEFORE_CHECK and not has_tried_all and len(suspects) > 1:
                has_tried_all = True
                if persists(error, await self._error_without([*removals, *(extra.path for extra in suspects)])):
                    return {}
            suspect = suspects[0]
            tried.add(suspect.path)
            later_error = await self._error_without([*removals, suspect.path])
            if later_error is not None and not has_fewer_causes(error, later_error):
                futile_tries += 1
                if is_step_back(error, later_error):
                    continue
            removals[suspect.path] = _Removal(suspect.value, causes.allow_removal(suspect))
            error = later_error
        return removals

    async def _minimize(self, removals: dict[FieldPath, _Removal]) -> Culprits:
        """Drop the needless removals, and the needless parts of the others."""
        paths = list(removals)
        are_allowed = True
        for path, removal in reversed(removals.items()):
            rest = [other for other in paths if other != path]
            needed = await self._needed(path, removal.value, rest)
            paths = rest + needed
            if needed and not removal.is_allowed:
                are_allowed = False
        return Culprits(paths, are_allowed)

    async def _needed(self, path: FieldPath, value: Any, rest: list[FieldPath]) -> list[FieldPath]:
        """Return what must be removed of a field, besides `rest`: nothing, some keys as among limits, or all of it."""
        if await self._error_without(rest) is None:
            return []
        is_map = not is_item(path) and isinstance(value, dict) and 0 < len(value) <= _MAX_TRIED
        parts = {(*path, field_sets.field(key)): inner for key, inner in value.items()} if is_map else {}
        if not parts or await self._error_without([*rest, *parts]) is not None:
            return [path]
        paths = list(parts)
        for part, inner in parts.items():
            paths.remove(part)
            paths += await self._needed(part, inner, rest + paths)
        return [path] if paths == list(parts) else paths
