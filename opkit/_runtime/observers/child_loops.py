"""
Detect children that a controller keeps writing for one owner, and tell why. See rule 7.41 in the specification.

Nothing is recorded for an owner until one of its runs, other than the first, has written a child, or any has
written a Secret.
"""

import collections
import dataclasses
import enum
from collections.abc import Callable, Sequence, Set
from typing import NamedTuple

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.children import labeled_owner_of
from opkit._core.api.owner_references import references_of
from opkit._core.api.patch_fields import value_at
from opkit._core.api.resource import Resource
from opkit._core.reconcile.triggers import Trigger
from opkit._runtime.cache.store import EVERYONE, Change, ChangeType, WrittenBy
from opkit._runtime.observers.child_writes import ChildWrite, Path, changes
from opkit._runtime.observers.observer import Write


class Cause(enum.StrEnum):
    """Name the reason for a loop. The values are those of the metric's label."""

    MANIFEST = "manifest"
    FIGHT = "fight"
    DELETION = "deletion"


LIMITS = {Cause.MANIFEST: 12, Cause.FIGHT: 8, Cause.DELETION: 8}
"""The number of writes that make a loop. A rollout in steps changes its manifest several times, so it gets more."""

SECRET_LIMITS = LIMITS | {Cause.MANIFEST: 2}
"""The same for a Secret, where even a few changes can lose a password that is in use."""

MAX_GAP = 180.0
"""The seconds between two writes of a child after which the count starts again."""

REPEAT = 3600.0
"""The seconds until the same loop is reported again."""

NAME: Path = ("metadata", "name")
"""The changing field of a child that gets a new name in every run."""

# A timestamp in a manifest stays the same for this many seconds.
_SAME_TIMESTAMP = 1.0

_MAX_CHILDREN = 10_000

_Name = tuple[tuple[str, str], str | None, str | None]
_Lookup = Callable[[Resource, str, str | None], Sequence[Raw]]


class _Reason(enum.Enum):
    """Name why a run takes place. A schedule also stands for retries, and for anything unknown."""

    EDIT = enum.auto()
    CHILD = enum.auto()
    SCHEDULE = enum.auto()


class Loop(NamedTuple):
    """Describe a write that continues a loop."""

    cause: Cause
    paths: Sequence[Path]
    managers: Sequence[str]
    is_warning_due: bool
    ends: float
    """The time from which the loop counts as over, unless another write follows."""


@dataclasses.dataclass(eq=False, slots=True)
class _Child:
    """Record the last write of a child, and the number of suspicious ones for each cause."""

    uid: str = ""
    digest: int | None = None
    applied_at: str | None = None
    at: float = 0.0
    run: int = 0
    inputs: int = 0
    edits: int = 0
    own_verb: str | None = None
    """How the owner's handler has changed it since, if at all. A delete outranks a patch."""
    manifest: Raw | None = None
    """The last manifest, once it keeps changing. A replacement has no earlier state that could show the fields."""
    counts: dict[Cause, int] = dataclasses.field(default_factory=dict)
    warned: dict[Cause, float] = dataclasses.field(default_factory=dict)


@dataclasses.dataclass(eq=False, slots=True)
class _Discards:
    """Count the runs that have deleted an unfinished child of one kind, which a new name in every run causes."""

    count: int = 0
    run: int = 0
    inputs: int = 0
    warned: dict[Cause, float] = dataclasses.field(default_factory=dict)


@dataclasses.dataclass(eq=False, slots=True)
class _Owner:
    """Record why an owner runs."""

    children: dict[_Name, _Child] = dataclasses.field(default_factory=dict)
    reason: _Reason = _Reason.SCHEDULE
    next_reason: _Reason = _Reason.SCHEDULE
    run: int = 0
    succeeded_run: int = 0
    """The number of the last run that has succeeded. A failed run may not have reached its children."""
    succeeded_start: float = 0.0
    inputs: int = 0
    """The number of runs that no child has triggered."""
    edits: int = 0
    rolls_pods: bool = False
    """Whether a run has changed a Pod template, so that the changes of mapped Pods follow from its own writes."""
    discards: dict[str, _Discards] = dataclasses.field(default_factory=dict)
    """By kind: the children that the owner has written and then deleted, although only children have changed."""


class ChildLoops:
    """Follow the runs of one controller, and the writes of their children."""

    def __init__(self, full_name: str, cached: _Lookup, now: Callable[[], float]) -> None:
        """Create the detector. `full_name` identifies the controller as the sender of its writes."""
        self._full_name = full_name
        self._cached = cached
        self._now = now
        self._owners: dict[str, _Owner] = {}
        self._written: collections.OrderedDict[_Child, tuple[str, _Name]] = collections.OrderedDict()
        """All children with their owners and names, in the order of their last writes."""

    def note_update(self, change: Change, *, is_accepted: bool) -> None:
        """Record an update of an owner. Even if the filters reject an edit, the next run sees it."""
        owner = self._owners.get(change.uid)
        if owner is None or change.written_by in (EVERYONE, (self._full_name, change.uid)):
            return
        old = metadata(change.old or {})
        new = metadata(change.body)
        if is_accepted or any(old.get(part) != new.get(part) for part in ("labels", "annotations")):
            owner.next_reason = _Reason.EDIT

    def note_secondary(self, uid: str, change: Change) -> None:
        """Record the change of a child, or of another secondary object, that triggers an owner."""
        if (owner := self._owners.get(uid)) is None:
            return
        child = owner.children.get(_name_in(change.body))
        # Replacing a finished Pod is not a loop.
        has_finished = _may_be_finished_pod(change.body)
        is_input = has_finished or (child is None and not _is_owned(change.body, uid))
        if is_input and not (owner.rolls_pods and _is_grandchild(change.body, uid)):
            owner.next_reason = _Reason.EDIT
        elif owner.next_reason is not _Reason.EDIT:
            owner.next_reason = _Reason.CHILD
        if child is not None and change.type is ChangeType.DELETED and has_finished:
            self._drop(child)

    def note_start(self, uid: str, triggers: Set[Trigger]) -> None:
        """Record the start of a run. Its triggers may include a requeue or a retry that is not due yet."""
        if (owner := self._owners.get(uid)) is None:
            return
        owner.run += 1
        owner.reason = owner.next_reason
        owner.next_reason = _Reason.SCHEDULE
        if owner.reason is _Reason.CHILD and not triggers.isdisjoint((Trigger.MANUAL, Trigger.POLL)):
            owner.reason = _Reason.SCHEDULE
        owner.inputs += owner.reason is not _Reason.CHILD
        owner.edits += owner.reason is _Reason.EDIT

    def note_success(self, uid: str, started: float) -> None:
        """Record that a run has succeeded."""
        if (owner := self._owners.get(uid)) is not None:
            owner.succeeded_run = owner.run
            owner.succeeded_start = started

    def note_own_change(self, write: Write, response: Raw | None, written_by: WrittenBy | None) -> None:
        """Record a patch, replace or delete by an owner's handler, which must not be taken for another client's."""
        is_change = write.verb not in ("create", "apply") and write.subresource != "status"
        if not is_change or written_by is None or written_by[0] != self._full_name:
            return
        owner = self._owners.get(written_by[1])
        if owner is None or (child := owner.children.get(_name(write.resource, write.namespace, write.name))) is None:
            return
        child.own_verb = child.own_verb or write.verb
        if write.verb == "delete":
            child.own_verb = write.verb
            child.run = owner.run
            if any(map(_is_finished, self._cached(write.resource, write.name or "", write.namespace))):
                self._drop(child)
            elif child.inputs == owner.inputs:
                _count_discard(owner, owner.discards.setdefault(write.resource.kind_name, _Discards()))

    def note_write(self, uid: str, write: ChildWrite) -> Loop | None:
        """Record a create or an apply in a run of an owner, and return the loop that it continues, if any."""
        meta = metadata(write.response)
        name = _name(write.resource, meta.get("namespace"), meta.get("name"))
        owner = self._owners.get(uid) or _Owner()
        child = owner.children.get(name)
        paths = write.changed_paths()
        if not _has_effect(write, paths, child) or (child is None and not self._make_room()):
            return None
        discards = owner.discards.get(write.resource.kind_name) if child is None else None
        child = child or _Child()
        now = self._now()
        digest = write.digest()
        managers = write.other_managers(paths) if child.uid == identity(write.response) else []
        child.counts = _remaining_counts(owner, child, write, now)
        causes = _causes(owner, child, write, digest, managers)
        for cause in causes:
            child.counts[cause] = child.counts.get(cause, 0) + 1
        if not paths and child.manifest is not None:
            paths = changes(child.manifest, write.manifest, write.manifest)
        ends = now + max(MAX_GAP, 2 * (now - child.at))
        _remember(owner, child, write, digest, now)
        owner.rolls_pods = owner.rolls_pods or any(path[:2] == ("spec", "template") for path in paths)
        self._owners[uid] = owner
        owner.children[name] = child
        self._written[child] = (uid, name)
        self._written.move_to_end(child)
        for cause in causes:
            if child.counts[cause] >= _limits(write)[cause]:
                return Loop(cause, paths, managers, _claim_warning(child.warned, cause, now), ends)
        if discards is not None and discards.inputs == owner.inputs and discards.count >= LIMITS[Cause.MANIFEST]:
            is_due = _claim_warning(discards.warned, Cause.MANIFEST, now)
            return Loop(Cause.MANIFEST, [NAME], [], is_due, now + MAX_GAP)
        return None

    def forget(self, uid: str) -> None:
        """Forget an owner and its children."""
        if (owner := self._owners.pop(uid, None)) is not None:
            for child in owner.children.values():
                del self._written[child]

    def _make_room(self) -> bool:
        """Return whether another child can be recorded. Dropping recent ones would hide a loop of all children."""
        if len(self._written) >= _MAX_CHILDREN and self._now() - (oldest := next(iter(self._written))).at > MAX_GAP:
            self._drop(oldest)
        return len(self._written) < _MAX_CHILDREN

    def _drop(self, child: _Child) -> None:
        uid, name = self._written.pop(child)
        del self._owners[uid].children[name]
        if not self._owners[uid].children:
            del self._owners[uid]


def _limits(write: ChildWrite) -> dict[Cause, int]:
    return SECRET_LIMITS if write.is_secret else LIMITS


def _claim_warning(warned: dict[Cause, float], cause: Cause, now: float) -> bool:
    """Return whether a warning is due, and record it if so."""
    if is_due := cause not in warned or now - warned[cause] >= REPEAT:
        warned[cause] = now
    return is_due


def _count_discard(owner: _Owner, discards: _Discards) -> None:
    if discards.inputs != owner.inputs:
        discards.count = 0
    discards.count += discards.run != owner.run
    discards.run = owner.run
    discards.inputs = owner.inputs


def _has_effect(write: ChildWrite, paths: Sequence[Path], child: _Child | None) -> bool:
    """Return whether a write may have created or changed its object."""
    if write.before is not None:
        return bool(paths) or identity(write.before) != identity(write.response)
    return child is None or (child.uid, child.applied_at) != (identity(write.response), write.applied_at())


def _remaining_counts(owner: _Owner, child: _Child, write: ChildWrite, now: float) -> dict[Cause, int]:
    """Return the counts of a child's earlier writes that may belong to the same loop as a new one."""
    has_rested = owner.succeeded_run > child.run
    # A schedule or a TTL sets the pace of these loops, so they may be slow.
    is_paced = (owner.reason is _Reason.SCHEDULE and not has_rested) or (
        child.uid != identity(write.response) and value_at(write.manifest, ("spec", "ttlSecondsAfterFinished"))
    )
    counts = dict(child.counts) if is_paced or now - child.at <= MAX_GAP else {}
    if has_rested and (owner.inputs != child.inputs or owner.succeeded_start - child.at > _SAME_TIMESTAMP):
        counts.pop(Cause.MANIFEST, None)
    elif Cause.MANIFEST in counts:
        # Each edit may start a short rollout, but an occasional one must not hide a loop.
        counts[Cause.MANIFEST] >>= owner.edits - child.edits
    return counts


def _causes(owner: _Owner, child: _Child, write: ChildWrite, digest: int, managers: Sequence[str]) -> list[Cause]:
    """Return the loops of which a write could be a part, given the child's previous write."""
    if child.digest is None:
        return []
    is_same_manifest = digest == child.digest
    is_new_object = child.uid != identity(write.response)
    has_same_inputs = owner.inputs == child.inputs and owner.reason is _Reason.CHILD
    if is_new_object and child.own_verb != "delete":
        return [Cause.DELETION] if owner.reason is _Reason.CHILD else []
    if is_same_manifest and child.own_verb is not None:  # the handler undoes its own write
        return [Cause.DELETION if is_new_object else Cause.FIGHT] if has_same_inputs else []
    causes = []
    if is_same_manifest or (managers and owner.reason is not _Reason.EDIT):
        causes.append(Cause.FIGHT)
    if not is_same_manifest and has_same_inputs:
        causes.append(Cause.MANIFEST)
    return causes


def _remember(owner: _Owner, child: _Child, write: ChildWrite, digest: int, now: float) -> None:
    child.uid = identity(write.response)
    child.digest = digest
    child.applied_at = write.applied_at()
    child.at = now
    child.run = owner.run
    child.inputs = owner.inputs
    child.edits = owner.edits
    child.own_verb = None
    is_suspect = child.counts.get(Cause.MANIFEST, 0) >= _limits(write)[Cause.MANIFEST] // 2
    child.manifest = write.manifest if is_suspect and write.before is None else None


def _name(resource: Resource, namespace: str | None, name: str | None) -> _Name:
    return (resource.group, resource.kind), namespace, name


def _name_in(body: Raw) -> _Name:
    group = str(body.get("apiVersion")).rpartition("/")[0]
    return (group, str(body.get("kind"))), metadata(body).get("namespace"), metadata(body).get("name")


def _is_owned(body: Raw, owner: str) -> bool:
    return labeled_owner_of(body) == owner or any(found.get("uid") == owner for found in references_of(body))


def _is_grandchild(body: Raw, owner: str) -> bool:
    """Return whether an object is one that a workload's rollout creates, and not the owner's own child."""
    return body.get("kind") in ("Pod", "ReplicaSet") and not _is_owned(body, owner)


def _may_be_finished_pod(body: Raw) -> bool:
    """Return whether an object is a Pod that has finished, or whose watch shows only its metadata."""
    return body.get("kind") == "Pod" and (_is_finished(body) or "spec" not in body)


def _is_finished(body: Raw) -> bool:
    """Return whether an object has run to its end, as Pods and Jobs show it."""
    if value_at(body, ("status", "phase")) in ("Succeeded", "Failed"):
        return True
    conditions = value_at(body, ("status", "conditions"))
    return isinstance(conditions, list) and any(
        value_at(condition, ("type",)) in ("Complete", "Failed") and condition.get("status") == "True"
        for condition in conditions
    )
