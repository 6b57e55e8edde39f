"""
Keep a handler's patch until the API server has stored or finally rejected it (rule 7.28).

The patch may hold the only record of something that the handler has done, such as the ID of an external resource.
"""

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

import msgspec

from opkit._client.transport.retries import is_transient
from opkit._core.api.body import Raw, identity
from opkit._core.api.conditions import Conditions, applied, stored
from opkit._core.api.patches import Path, dotted, fields_of, merged, patch_of, same, without, would_change
from opkit._core.api.resource import Resource
from opkit._core.reconcile.report import Subject
from opkit._logging import get_logger
from opkit._runtime.cache.store import WrittenBy
from opkit._runtime.patching.decisions import Progress, plan
from opkit._runtime.patching.executor import PatchExecutor
from opkit._runtime.patching.facts import UNSENDABLE, Facts, StalePatch, replaces_list, without_stale
from opkit._runtime.writer.writer import Writer, version_of
from opkit.errors import ApiError, NotFound

logger = get_logger("opkit.objects")

# Retries of a delivery after another client has written between the read and the request.
_RETRIES = 3

_VERSION = ("metadata", "resourceVersion")
_INDEPENDENT = (("metadata", "labels"), ("metadata", "annotations"))


class UnsentPatch(msgspec.Struct, eq=False):
    """Hold what one handler call wants to store in its object."""

    subject: Subject
    progress: Progress
    patch: dict[str, Any]
    conditions: Conditions | None
    written_by: WrittenBy
    manager: str

    def remainder(self, current: Raw) -> tuple[Raw, list[Path]]:
        """Return the part of the patch that is missing and overwrites nothing newer, and the paths that would."""
        facts, patch = self.progress.facts.prepare(self.patch)
        if facts.version not in (None, version_of(current)):
            return {}, [_VERSION]
        known = facts.known() if facts.version is None else current
        missing, newer = _split(patch, known, current)
        if facts.version is None:
            missing, newer = self._with_lists_compared(patch, missing, newer, current)
        unedited = facts.unedited() if newer else ()
        newer = [path for path in newer if path not in unedited]
        # A label or an annotation stands alone, but the fields of a spec belong together.
        missing = without_stale(missing, [path for path in newer if path[:2] not in _INDEPENDENT])
        conditions = self._conditions(stored(known) or [], stored(current) or [])
        if conditions is not None and isinstance(status := missing.setdefault("status", {}), dict):
            status.setdefault("conditions", conditions)
        return missing, newer

    def _with_lists_compared(self, patch: Raw, missing: Raw, newer: list[Path], current: Raw) -> tuple[Raw, list[Path]]:
        """Correct the result of `_split` for lists, which are outdated only if they would undo a change."""
        fields = dict(fields_of(missing))
        for path, value in fields_of(patch):
            if (path in fields or path in newer) and replaces_list(path, patch, current):
                newer = [other for other in newer if other != path]
                fields[path] = value
                if self.progress.facts.undoes_change(path, value, current):
                    newer.append(path)
                    del fields[path]
        return patch_of(fields), newer

    def is_conflict(self, newer: list[Path], current: Raw) -> bool:
        """Return whether the fields that `remainder` has left out require another call of the handler."""
        _, patch = self.progress.facts.prepare(self.patch)
        return any(path == _VERSION or replaces_list(path, patch, current) for path in newer)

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


def _split(patch: Raw, known: Raw, current: Raw, prefix: Path = ()) -> tuple[Raw, list[Path]]:
    """Return the fields of a merge patch that are still as `known` has them, and the paths of those that are not."""
    missing: Raw = {}
    newer: list[Path] = []
    for key, value in patch.items():
        before, now = known.get(key), current.get(key)
        if not would_change(current, {key: value}) or not would_change(known, {key: value}):
            continue
        if same(before, now):
            missing[key] = value
        elif isinstance(value, dict) and isinstance(now, dict):
            inner, paths = _split(value, before if isinstance(before, dict) else {}, now, (*prefix, key))
            missing |= {key: inner} if inner else {}
            newer += paths
        else:
            newer.append((*prefix, key))
    return missing, newer


class UnsentPatches:
    """Store the patches that the handlers of one kind have produced, from a handler's end until their delivery."""

    def __init__(self, writer: Writer, on_conflict: Callable[[str], None] = lambda uid: None) -> None:
        """Create the store. `on_conflict` gets the UID of an object whose handlers must run again."""
        self._writer = writer
        self._on_conflict = on_conflict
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

    def follows_another(self, patch: UnsentPatch) -> bool:
        """Return whether a finalizer made a patch from a body with an earlier unsent patch, so that it looks stale."""
        return self._patches.get(identity(patch.subject.body), [patch])[0] is not patch

    def release(self, subject: Subject | None) -> None:
        """Forget the patch of a handler call after its run has sent it, unless that failed for a transient reason."""
        if subject is None or not self._patches or (patch := self.of(subject)) is None:
            return
        transient = _transient(patch.progress) if patch.progress.errors else []
        if not transient or (all(isinstance(e, StalePatch) for e in transient) and not self.follows_another(patch)):
            self._remove(patch)

    def forget(self, uid: str) -> None:
        self._patches.pop(uid, None)

    def of(self, subject: Subject) -> UnsentPatch | None:
        for patch in self._patches.get(identity(subject.body), ()):
            if patch.subject is subject:
                return patch
        return None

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
                current = await self._deliver_with_retries(patch, resource, current)
            except UNSENDABLE as error:
                _warn(patch, "is dropped, because it can't be sent: %s", error)
            self._remove(patch)
        return current

    async def _deliver_with_retries(self, patch: UnsentPatch, resource: Resource, current: Raw) -> Raw:
        for _ in range(_RETRIES):
            try:
                return await self._deliver(patch, resource, current)
            except StalePatch:
                found = await self._writer.refresh(resource, current)
                if version_of(found) == version_of(current):
                    raise
                current = found
        return await self._deliver(patch, resource, current)

    async def _deliver(self, patch: UnsentPatch, resource: Resource, current: Raw) -> Raw:
        missing, newer = patch.remainder(current)
        if patch.is_conflict(newer, current):
            self._on_conflict(identity(current))
        is_incomplete = bool(patch.progress.facts.is_incomplete or newer or patch.progress.conflict)
        # The resource version covers a change between the read and the requests.
        progress = Progress(Facts(current, version=version_of(current), is_incomplete=is_incomplete), (resource,))
        executor = PatchExecutor(
            self._writer, plan(progress, missing), written_by=patch.written_by, manager=patch.manager
        )
        try:
            await executor.run()
        finally:
            progress, (facts, _) = executor.progress, patch.progress.facts.prepare(patch.patch)
            for part, response in progress.facts.own_writes:
                facts = facts.after_write(without(part, [("status", "conditions")]), response)
            patch.progress = msgspec.structs.replace(patch.progress, facts=facts)
        if transient := _transient(progress):
            raise transient[0]
        for error in progress.errors[:1]:
            result = "is stored only in part" if progress.facts.own_writes else "is dropped"
            cause = "the API server rejects it" if isinstance(error, ApiError) else "it can't be sent"
            _warn(patch, f"{result}, because {cause}: %s", error)
        if progress.drop is not None:
            _warn(patch, "is stored only in part, because %s.", progress.drop)
        if _VERSION in newer:
            _warn(patch, "is dropped, because %s.", StalePatch.of_version().message)
        elif newer:
            _warn(patch, "is not sent for %s, which changed in the meantime.", ", ".join(map(dotted, newer)))
        return progress.facts.newest()

    def applied_to(self, current: Raw) -> Raw:
        """Return an object as it will be once its patches are delivered."""
        for patch in self._patches.get(identity(current), ()):
            with contextlib.suppress(*UNSENDABLE):
                current = merged(current, patch.remainder(current)[0])
        return current


def _transient(progress: Progress) -> list[ApiError]:
    errors = (error for error in progress.errors if isinstance(error, ApiError))
    return [error for error in errors if is_transient(error) or _is_unserved(error)]


def _is_unserved(error: ApiError) -> bool:
    """Return whether the object's version is not served. The object still exists, and the version may return."""
    return isinstance(error, NotFound) and not error.is_about_an_object


def _warn(patch: UnsentPatch, message: str, detail: object) -> None:
    logger.warning(f"The patch of an earlier run {message}", detail, extra=patch.subject.log_fields())
