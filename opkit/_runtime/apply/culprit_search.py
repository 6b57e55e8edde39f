"""Find with dry runs which stored fields must go for an apply to be valid, as `culprit_rules.py` decides."""

from collections.abc import Awaitable, Callable, Collection
from typing import Any, NamedTuple

from opkit._core.api.body import Raw
from opkit._kubemodel import field_sets
from opkit._kubemodel.field_sets import FieldPath
from opkit._runtime.apply.collisions import Collisions
from opkit._runtime.apply.culprit_rules import MAX_TRIED, Effect, Progress, Step, effect_of, next_step
from opkit._runtime.apply.validation_causes import Causes, is_item, persists, places_of
from opkit.errors import ApiError

DryRun = Callable[[list[Raw]], Awaitable[ApiError | None]]
"""A function that returns the error of a JSON patch of the stored object, or `None` if the server would accept it."""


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
            match next_step(Progress(len(suspects), futile_tries, has_tried_all)):
                case Step.GIVE_UP:
                    return {}
                case Step.TRY_ALL:
                    has_tried_all = True
                    if persists(error, await self._error_without([*removals, *(extra.path for extra in suspects)])):
                        return {}
                case Step.TRY_FIRST:
                    suspect = suspects[0]
                    tried.add(suspect.path)
                    later_error = await self._error_without([*removals, suspect.path])
                    effect = effect_of(error, later_error)
                    if effect is not Effect.REDUCES:
                        futile_tries += 1
                    if effect is not Effect.HARMS:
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
        is_map = not is_item(path) and isinstance(value, dict) and 0 < len(value) <= MAX_TRIED
        parts = {(*path, field_sets.field(key)): inner for key, inner in value.items()} if is_map else {}
        if not parts or await self._error_without([*rest, *parts]) is not None:
            return [path]
        paths = list(parts)
        for part, inner in parts.items():
            paths.remove(part)
            paths += await self._needed(part, inner, rest + paths)
        return [path] if paths == list(parts) else paths
