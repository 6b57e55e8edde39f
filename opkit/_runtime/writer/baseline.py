"""
Decide whether a handler's patch would undo a change that its run did not see (rule 7.34).

A merge patch replaces a list as a whole, and a model brings fields that the handler has not edited. Both are right only
while those fields are as the run knew them.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Sequence
from typing import Any

from opkit._core.api.body import Raw, metadata, without_nulls
from opkit._core.api.patch_fields import Path, dotted, fields_of, value_at, without
from opkit._core.api.patches import same
from opkit._core.api.watch import MetadataBody
from opkit._crd.objects import as_json
from opkit._runtime.writer.own_writes import OwnWrite, as_known
from opkit._runtime.writer.writer import newest_of
from opkit.errors import Conflict

# Labels and annotations hold only strings, and the cache omits `managedFields`.
_NEVER_COMPARED = (("metadata", "labels"), ("metadata", "annotations"), ("metadata", "managedFields"))


class StalePatch(Conflict):
    """Report that another client has changed what a handler's patch was based on."""

    paths: Collection[Path] = ()
    """The changed fields. There are none if the resource version in the patch is outdated."""

    @classmethod
    def of_fields(cls, paths: Collection[Path]) -> StalePatch:
        error = cls(f"another client has changed {', '.join(map(dotted, paths))} since this run read the object")
        error.paths = paths
        return error

    @classmethod
    def of_version(cls) -> StalePatch:
        return cls("the object has been modified since the resource version in the patch")


@dataclasses.dataclass(eq=False, slots=True)
class Baseline:
    """Hold what one handler call knew of its object, and how far the delivery of its patch has come."""

    received: Raw
    own_writes: Sequence[OwnWrite] = ()
    unedited: Callable[[], Collection[Path]] = tuple
    """A function that returns the fields that are in the patch only as a model's defaults or unedited values."""
    live: Raw | None = None
    """The stored object, if `received` has the resource version of a later state."""
    version: str | None = None
    """The resource version that the patch requires. It advances with each part that is stored."""
    is_partial: bool = False
    """Whether some of the patch was not stored."""
    conflict: StalePatch | None = None
    """The conflict that requires another call of the handler."""

    def prepare(self, patch: Raw) -> Raw:
        """Return a handler's patch as JSON, and move its resource version to `version`."""
        parts: Raw = as_json(patch, nulls=True)
        if isinstance(parts.get("metadata"), dict) and (version := parts["metadata"].pop("resourceVersion", None)):
            self.version = self.version or version
        # Merely reading `patch.status` leaves an empty map. None removes the field, and is sent.
        return {key: value for key, value in parts.items() if value != {}}

    def known(self) -> Raw:
        """Return the object as the run knows it."""
        return as_known(self.received, self.own_writes)

    def newest(self) -> Raw:
        """Return the last state of the object that the run has received or produced."""
        newest = self.live or self.received
        for _, response in self.own_writes:
            if response.get("apiVersion") == newest.get("apiVersion"):
                newest = newest_of(newest, response)
        return newest

    def note_stored(self, patch: Any, response: Raw) -> None:
        """Record a stored part of the patch, so that it does not count as another client's change."""
        self.own_writes = [*self.own_writes, (patch, response)]
        if self.version is not None:
            self.version = metadata(response).get("resourceVersion")

    def needs_check(self, patch: Raw) -> bool:
        """Return whether `check` can fail for a patch."""
        if any(_may_replace_list(path, value) for path, value in fields_of(patch)):
            return True
        return any(path[0] in patch for path in self.unedited())

    def check(self, patch: Raw, current: Raw) -> None:
        """Raise `StalePatch` if a patch would undo another client's change in the object `current`."""
        if self.version is not None or (current is self.received and not self.own_writes):
            return
        if isinstance(self.received, MetadataBody):  # the rest of the patch was not based on this body
            patch = {key: value for key, value in patch.items() if key == "metadata"}
        if changed := changed_fields(patch, self.known(), current):
            unedited = self.unedited()
            if stale := [path for path in changed if path in unedited or replaces_list(path, patch, current)]:
                raise StalePatch.of_fields(stale)


def changed_fields(patch: Raw, known: Raw, current: Raw) -> list[Path]:
    """Return the fields of a patch whose current value is neither the one that the run knew, nor the patch's."""
    return [
        path
        for path, value in fields_of(patch)
        if not any(_are_equal(value_at(current, path), expected) for expected in (value_at(known, path), value))
    ]


def replaces_list(path: Path, patch: Raw, current: Raw) -> bool:
    """Return whether a field of a patch sets a list, or removes one from the object `current`."""
    value = value_at(patch, path)
    return _may_replace_list(path, value) and (value is not None or _has_list(value_at(current, path)))


def without_stale(patch: Raw, paths: Collection[Path]) -> Raw:
    """Return a patch without its stale fields. Outside the status, one such field takes all the others with it."""
    if any(path[0] != "status" for path in paths):
        patch = {key: value for key, value in patch.items() if key == "status"}
    return without(patch, paths)


def _may_replace_list(path: Path, value: Any) -> bool:
    return (value is None or isinstance(value, list)) and path[:2] not in _NEVER_COMPARED


def _has_list(value: Any) -> bool:
    return any(map(_has_list, value.values())) if isinstance(value, dict) else isinstance(value, list)


def _are_equal(first: Any, second: Any) -> bool:
    """Compare two values, given that the API server may omit nulls and an empty list."""
    if same(first, second) or (first in (None, []) and second in (None, [])):
        return True
    return same(without_nulls(first), without_nulls(second))
