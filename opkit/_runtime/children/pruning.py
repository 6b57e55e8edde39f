"""
Delete the children that `cluster.sync` no longer lists (rules 13.14, 13.15 and 13.21).

The cache only proposes children. A deletion can't be undone, so the child and then its owner are read from the API
server first, and the request names the child's resource version.
"""

from __future__ import annotations

import dataclasses
import logging
from collections.abc import Callable, Collection, Sequence
from typing import NamedTuple, TypeVar

from opkit._core.api.body import Raw, finalizers, identity, is_deleting, metadata, reference
from opkit._core.api.children import GROUP_LABEL, group_of, installation_of, obsolete_label_value, remote_owner_of
from opkit._core.api.patches import same
from opkit._core.api.resource import Resource
from opkit._core.api.watch import cached_metadata
from opkit._registry.plan.parts import Watched
from opkit._runtime.cache.freshness import UNKNOWN
from opkit._runtime.cache.store import Origin
from opkit._runtime.children.cross_namespace import FindChildren, RemoteChildren
from opkit._runtime.children.failures import Failures
from opkit._runtime.writer.adoption import DATA_KINDS, controlling_uid
from opkit._runtime.writer.field_managers import managers_of_label, managers_of_owner
from opkit._runtime.writer.own_writes import OwnWrite, as_known
from opkit._runtime.writer.writer import ObjectGone, Writer, version_of
from opkit.errors import ApiError, Conflict, NotFound

logger = logging.getLogger("opkit.objects")

K = TypeVar("K")
V = TypeVar("V")

# Attempts to delete a child that keeps changing.
_TRIES = 4

# Seconds for another operator with the same name to claim a child that was marked as obsolete.
_CLAIM_PERIOD = 5.0

# Seconds until the next run if the owner has changed. The delay doubles for as long as that repeats.
_FIRST_DELAY, _LONGEST_DELAY = 1.0, 300.0

# The consecutive postponements after which a changing status is ignored, because it may never stand still.
_RESTLESS = 5

# Forgetting an entry only delays a deletion.
_MAX_REMEMBERED = 100_000


class _Mark(NamedTuple):
    """Describe a child that is marked as obsolete."""

    resource: Resource
    child: Raw
    """Its metadata, because the mark may take it out of a watch's selector."""
    due: float
    owner_generation: int | None


@dataclasses.dataclass(eq=False, slots=True)
class PruningState:
    """Store what a process must remember between runs in order to prune."""

    now: Callable[[], float]
    has_shared_name: bool
    """Whether another operator may have the same field managers, because `settings.name` has its default value."""
    has_name_conflict: bool = False
    """Whether such an operator has claimed a child."""
    synced: dict[int, None] = dataclasses.field(default_factory=dict)
    """The hashed UIDs of the children that this process has listed, if the name is shared."""
    marked: dict[str, dict[str, _Mark]] = dataclasses.field(default_factory=dict)
    """By the UIDs of owner and child: the children that are deleted unless another operator claims them."""
    spared: dict[str, None] = dataclasses.field(default_factory=dict)
    """The UIDs of the children of unknown origin that are kept for their data, and have been logged."""
    postponed: dict[tuple[str, str], int] = dataclasses.field(default_factory=dict)
    """By owner UID and group: the number of consecutive runs during which the owner has changed."""

    def note_synced(self, owner: Raw, child: Raw) -> None:
        """Record that a handler in this process has listed a child."""
        if self.has_shared_name:
            _remember(self.synced, hash(identity(child)), None)
            if self.marked:
                self.unmark(owner, child)

    def unmark(self, owner: Raw, child: Raw) -> _Mark | None:
        """Forget and return the record that a child is marked as obsolete."""
        if (marks := self.marked.get(identity(owner))) is None:
            return None
        mark = marks.pop(identity(child), None)
        if not marks:
            del self.marked[identity(owner)]
        return mark

    def was_synced(self, child: Raw) -> bool:
        """Return whether a handler in this process has listed a child."""
        return hash(identity(child)) in self.synced

    def has_unknown_origin(self, child: Raw) -> bool:
        """Return whether another operator with the same name may have written a child."""
        return self.has_shared_name and not self.was_synced(child) and installation_of(child) is None


def _remember(entries: dict[K, V], key: K, value: V) -> None:
    if len(entries) >= _MAX_REMEMBERED and key not in entries:
        for oldest in list(entries)[: _MAX_REMEMBERED // 10]:
            del entries[oldest]
    entries[key] = value


@dataclasses.dataclass(eq=False, slots=True)
class Parent:
    """Describe the handled object and its controller, as far as `cluster.sync` needs them."""

    resource: Resource
    raw: Raw
    own_writes: Sequence[OwnWrite]
    controller: str
    manager: str
    origin: Origin
    is_reconciling: bool
    """Whether the reconcile handler is running, as opposed to a finalizer, a delete handler or `on_invalid`."""
    owned: Sequence[Watched]
    other_managers: Callable[[], Collection[str]]
    """A function that returns the field managers of this operator's other controllers that reconcile the object."""
    find: FindChildren
    requeue: Callable[[float], object]
    pruning: PruningState
    crosses_namespaces: bool = False
    remote: RemoteChildren | None = None
    """Set if the object is namespaced, and may have children outside its namespace."""

    def other_labelers(self, live: Raw) -> set[str]:
        """Return the field managers of the object's other controllers that have set a child's group label."""
        if not self.is_reconciling:
            return set()  # any of the controllers may call a finalizer
        labelers = managers_of_label(live, GROUP_LABEL)
        if self.manager in (referrers := managers_of_owner(live, identity(self.raw))):
            labelers &= referrers  # any other one has only called a finalizer of an earlier owner
        return labelers.intersection(self.other_managers()) - {self.manager}


class Pruner:
    """Prune one group of an object's children."""

    def __init__(self, parent: Parent, writer: Writer, label: str, is_listed: Callable[[Resource, Raw], bool]) -> None:
        self._parent = parent
        self._state = parent.pruning
        self._writer = writer
        self._label = label
        self._is_listed = is_listed

    async def candidates(self) -> list[tuple[Resource, Raw]]:
        """Return the known children of the group that the run has not listed."""
        found = await self._parent.find(f"{GROUP_LABEL} in ({self._label},{obsolete_label_value(self._label)})")
        if marks := self._state.marked.get(identity(self._parent.raw)):
            found = [*(mark[:2] for mark in marks.values()), *found]
        obsolete = {identity(raw): (kind, raw) for kind, raw in found if self._is_obsolete(kind, raw)}
        return sorted(obsolete.values(), key=lambda one: (one[0].kind_name, reference(one[1])))

    def _is_obsolete(self, resource: Resource, raw: Raw) -> bool:
        return (
            not self._is_listed(resource, raw)
            and group_of(raw) in (self._label, obsolete_label_value(self._label))
            and installation_of(raw) in (None, self._writer.adoption.installation)
            and controlling_uid(raw) == identity(self._parent.raw)
            and not is_deleting(raw)
        )

    async def prune(self, failures: Failures) -> None:
        """Delete the group's unlisted children, as far as that is certainly safe. Raises `ApiError`."""
        state, is_complete = self._state, not failures.errors
        for resource, raw in await self.candidates():
            if state.has_unknown_origin(raw) and (state.has_name_conflict or identity(raw) in state.spared):
                continue
            # The child that was not written may be meant to replace this one.
            if failures.blocks(raw) or (
                not is_complete and (resource.kind_key in DATA_KINDS or not resource.namespaced)
            ):
                continue
            try:
                if not await self._prune_changing(resource, raw):
                    return
            except ApiError as error:
                failures.add(raw, error)
        state.postponed.pop((identity(self._parent.raw), self._label), None)

    async def _prune_changing(self, resource: Resource, cached: Raw) -> bool:
        """Call `_prune`, and again for as long as the child changes between the read and the deletion."""
        for tries_left in reversed(range(_TRIES)):
            try:
                return await self._prune(resource, cached)
            except ObjectGone:
                self._state.unmark(self._parent.raw, cached)
                break
            except (NotFound, Conflict):
                if not tries_left:
                    raise
        return True

    async def _prune(self, resource: Resource, cached: Raw) -> bool:
        """Delete a child if it is obsolete and this operator's. Return `False` if the owner has changed."""
        writer, parent = self._writer, self._parent
        live = await writer.fresh(resource, cached)
        if not self._is_obsolete(resource, live) or not writer.adoption.has_synced(live) or parent.other_labelers(live):
            self._state.unmark(parent.raw, live)
            return True
        if not await self._is_parent_unchanged():
            return False
        if await self._is_unclaimed(resource, live):
            await self._remove(resource, live)
            self._state.unmark(parent.raw, live)
            self._state.synced.pop(hash(identity(live)), None)
        return True

    async def _remove(self, resource: Resource, live: Raw) -> None:
        """Delete a child. If another client has given it a second owner, leave it to that one."""
        meta, parent = metadata(live), self._parent
        if parent.remote is not None and remote_owner_of(live) is not None:
            await parent.remote.remove(resource, live)
            return
        if self._writer.adoption.has_foreign_owner(live, parent.raw, parent.manager):
            others = [one for one in meta.get("ownerReferences") or () if one["uid"] != identity(parent.raw)]
            await self._patch(resource, live, {"ownerReferences": others, "labels": {GROUP_LABEL: None}})
            logger.info("Left %s %s, which is no longer listed, to its other owner.", resource.kind, reference(live))
            return
        options: Raw = {"uid": identity(live), "version": version_of(live), "origin": parent.origin}
        await self._writer.delete(resource, meta["name"], meta.get("namespace"), **options)
        logger.info("Pruned %s %s, which cluster.sync() no longer lists.", resource.kind, reference(live))

    async def _patch(self, resource: Resource, live: Raw, change: Raw) -> None:
        """Change a child's metadata, unless the child has changed since it was read."""
        meta, patch = metadata(live), {"metadata": {"resourceVersion": version_of(live), **change}}
        options: Raw = {"origin": self._parent.origin, "manager": self._parent.manager, "seen": UNKNOWN}
        await self._writer.patch(resource, meta["name"], meta.get("namespace"), patch, **options)

    async def _is_parent_unchanged(self) -> bool:
        """Return whether the handler saw the current object. An older one could lack a child that is wanted now."""
        parent = self._parent
        try:
            live = await self._writer.refresh(parent.resource, parent.raw)
        except ObjectGone:
            return False
        if is_deleting(live) and "orphan" in finalizers(live):
            return False  # the user keeps the children, and the garbage collector has yet to release them
        if is_deleting(live) and parent.remote is not None and await parent.remote.is_orphaned(live):
            return False
        key = (identity(live), self._label)
        count = self._state.postponed.get(key, 0)
        known, current = (_inputs(raw, count < _RESTLESS) for raw in (as_known(parent.raw, parent.own_writes), live))
        # With the same version, only the defaults of a changed CRD can differ.
        if version_of(live) == version_of(parent.raw) or same(known, current):
            return True
        _remember(self._state.postponed, key, count + 1)
        logger.info("Not pruning the children of %s yet, because it has changed during the run.", reference(live))
        parent.requeue(min(_FIRST_DELAY * 2 ** min(count, 20), _LONGEST_DELAY))
        return False

    async def _is_unclaimed(self, resource: Resource, live: Raw) -> bool:
        """
        Return whether no other operator with the same name wants a child.

        Its children look like those of an earlier release of this one. So a child of unknown origin first gets another
        group label, which any operator that lists it restores.
        """
        state, parent, uid = self._state, self._parent, identity(live)
        if not state.has_unknown_origin(live):
            return True
        generation, is_marked = metadata(parent.raw).get("generation"), group_of(live) != self._label
        if not is_marked and (mark := state.unmark(parent.raw, live)) and mark.owner_generation == generation:
            self._record_name_conflict(live)
        if state.has_name_conflict or is_deleting(parent.raw):
            return not state.has_name_conflict  # no operator reconciles a terminating object, or could claim its child
        if resource.kind_key in DATA_KINDS:  # the other operator may be down
            _remember(state.spared, uid, None)
            logger.warning(
                "%s %s is no longer listed, but is not pruned, because another operator with the default name may have "
                "written it. If it is obsolete, delete it. To prevent this, set OPKIT_INSTALLATION.",
                resource.kind,
                reference(live),
            )
            return False
        if not is_marked:
            await self._patch(resource, live, {"labels": {GROUP_LABEL: obsolete_label_value(self._label)}})
        marks = state.marked.get(identity(parent.raw), {})
        _remember(state.marked, identity(parent.raw), marks)
        mark = marks.setdefault(uid, _Mark(resource, cached_metadata(live), state.now() + _CLAIM_PERIOD, generation))
        if (remaining := mark.due - state.now()) > 0:
            parent.requeue(remaining)
        return remaining <= 0

    def _record_name_conflict(self, live: Raw) -> None:
        if not self._state.has_name_conflict:
            self._state.has_name_conflict = True
            logger.warning(
                "Another operator with the default name also syncs children of %s, such as %s %s. From now on, this "
                "process prunes only the children that it has synced itself. Give each operator its own "
                "OPKIT_INSTALLATION, or a new one its own settings.name.",
                reference(self._parent.raw),
                live.get("kind"),
                reference(live),
            )


def _inputs(raw: Raw, with_status: bool) -> Raw:
    """Return the parts of an object that can decide which children a handler lists."""
    ignored = ("apiVersion", "kind", "metadata") if with_status else ("apiVersion", "kind", "metadata", "status")
    meta = {key: metadata(raw).get(key) or None for key in ("labels", "annotations", "deletionTimestamp")}
    content = {key: value for key, value in raw.items() if key not in ignored and value not in (None, {})}
    return {**content, "metadata": meta}
