"""
Plan the write of a child for its owner, on the condition that the child is still as it was when opkit decided on it.

All objects of a controller share one field manager, so the server would let an apply replace a child's owner reference.
Each apply with an owner therefore carries a precondition, and the child is read only if that fails (rule 7.15).
"""

import contextlib
import dataclasses
from collections.abc import Awaitable, Callable, Sequence

from opkit._core.api.body import Raw, identity, is_deleting, metadata
from opkit._core.api.children import annotation_of, is_kept
from opkit._core.api.marks import KEEP_ANNOTATION, OWNER_LABEL
from opkit._core.api.owner_references import has_same_name, reference_to, references_of
from opkit._core.api.protocol import ClusterApi, optional_request
from opkit._core.api.resource import Resource
from opkit._kubemodel.field_sets import FieldPath, path_of
from opkit._runtime.apply.field_record import with_record
from opkit._runtime.apply.request import IF_ABSENT, ApplyRequest, Attempt, Planner, Uncached
from opkit._runtime.cache.progress import version_number
from opkit._runtime.children.collector_wait import CollectorWait
from opkit._runtime.children.decisions import WriteAction, decide_write, is_origin_evidence, is_own
from opkit._runtime.children.inherited import extended_options, with_opt_out
from opkit._runtime.children.marks import Marks
from opkit._runtime.children.owner_changes import check_unchanged
from opkit._runtime.children.ownership import ORIGIN_KEYS, Ownership
from opkit._runtime.children.reports import describe, rejection
from opkit._runtime.children.state import ChildrenState
from opkit._runtime.children.targets import HandledObject, selector_of_kind
from opkit._runtime.writer.field_managers import owner_path
from opkit._runtime.writer.writer import Writer
from opkit.errors import Conflict, Forbidden


@dataclasses.dataclass(eq=False, slots=True)
class ChildPlanner(Planner):
    """Gather the evidence for `decide_write`, and turn its action into an attempt."""

    server: ClusterApi
    writer: Writer
    state: ChildrenState
    handled: HandledObject | None
    ownership: Ownership
    mark: Callable[[Resource, Raw, Ownership], Awaitable[Raw]]
    """A function that updates only the ownership of a child, and returns it."""

    def _is_settled(self, manifest: Raw, cached: Raw) -> bool:
        return self.ownership.is_settled(manifest, cached, self.state.author.operator)

    def may_stay_unowned(self, manifest: Raw, cached: Raw) -> bool:
        return (self.ownership.options.needs_marks_to_adopt or is_kept(cached)) and not self._is_settled(
            manifest, cached
        )

    def plan_unread(self, manifest: Raw, cached: Sequence[Raw], known: Uncached | None) -> Attempt | None:
        if cached:
            newest = max(cached, key=lambda raw: version_number(raw) or 0)
            return Attempt(manifest, _pinned(newest)) if self._is_settled(manifest, newest) else None
        if "resourceVersion" in manifest["metadata"]:
            return None  # it would replace our precondition
        if self._collector_wait(manifest) is not None:
            return None  # `plan` decides whether the child may be created
        if known is None:
            return Attempt(self.ownership.with_origin(manifest), IF_ABSENT)
        if known.owner_uid != self.ownership.reference["uid"] or self.ownership.options.is_retained:
            return None
        body = self.ownership.with_origin(manifest) if known.has_origin else manifest
        return Attempt(body, known.precondition)

    def must_read(self, resource: Resource, cached: Sequence[Raw]) -> bool:
        missed = self.handled.missed_reads if self.handled is not None else None
        return missed is not None and any(missed.reads_without(resource, raw) for raw in cached)

    async def before_overwrite(self, request: ApplyRequest, live: Raw) -> Raw:
        missed = self.handled.missed_reads if self.handled is not None else None
        if missed is None or not (reads := missed.reads_without(request.resource, live)):
            return live
        options = self.ownership.options
        marks = self.ownership.marks_of(live, self.state.author.operator)
        if is_own(marks, is_cross_namespace=options.is_cross_namespace, controls=options.controls):
            # With the owner's marks, any process can recognize it in its cache.
            live = await self.mark(request.resource, live, self.ownership)
            missed.check(reads, request.resource, live)
        return live

    async def plan(self, request: ApplyRequest, live: Raw | None) -> Attempt:
        ownership = self.ownership
        if live is None:
            if self.handled is not None:
                await self.handled.check_exists(self.writer, request.resource, request.body)
            wait = self._collector_wait(request.body)
            if wait is not None and (reason := await wait.find_reason(self.writer, request.body)):
                raise wait.postpone(reason)
            return Attempt(ownership.with_origin(request.body), IF_ABSENT)
        action, marks = await self.decide(live)
        body = ownership.with_origin(ownership.marked(request.body, action, live, marks.keep), action, marks)
        if action is WriteAction.USE:
            body = with_record(body, request.manager, is_wanted=False) if request.is_complete else body
            return Attempt(body, _pinned(live), live)
        return Attempt(
            body,
            _pinned(live),
            live,
            is_ours=True,
            is_adoption=action is WriteAction.ADOPT,
            obsolete=_obsolete_marks(live, body, ownership),
            needs_second_apply=ownership.may_record_origin and is_origin_evidence(marks, action),
        )

    def reporting(self, attempt: Attempt) -> contextlib.AbstractContextManager[None]:
        return self.state.reports.adoption(attempt.body, self.ownership, is_adoption=attempt.is_adoption)

    def summarize(self, manifest: Raw, sent: Raw, response: Raw) -> Uncached | None:
        if not metadata(response).get("uid"):
            return None
        # Without an owner, the next apply begins with a read.
        is_owned = not self.ownership.options.is_retained and self._is_settled(manifest, response)
        has_origin = all(annotation_of(sent, key) is not None for key in ORIGIN_KEYS)
        return Uncached(_pinned(response), self.ownership.reference["uid"] if is_owned else "", has_origin)

    async def decide(self, live: Raw) -> tuple[WriteAction, Marks]:
        """Decide on an object that was just read, and report the result. Raises `AlreadyOwned` or `ApiError`."""
        marks = self.ownership.marks_of(live, self.state.author.operator)
        action = decide_write(marks, self.ownership.options)
        if action is WriteAction.READ_OWNER:
            owner = await self._read_owner(self.ownership.owner)
            action = decide_write(marks, self.ownership.options, is_deleting(owner))
            if action is WriteAction.ADOPT and marks.keep is not None:
                own_writes = self.handled.own_writes if self.handled is not None else ()
                check_unchanged(self.ownership.owner, own_writes, owner, live, self.state.postponed)
        self.report(action, live, marks)
        return action, marks

    def report(self, action: WriteAction, live: Raw, marks: Marks) -> None:
        """Tell the user about the decision on an existing object. Raises `AlreadyOwned` if it is rejected."""
        self.state.reports.listed(action, live, marks, self.ownership)
        if action is WriteAction.REJECT:
            raise rejection(live, marks, self.ownership)

    def _collector_wait(self, manifest: Raw) -> CollectorWait | None:
        wait = self.handled.collector_wait if self.handled is not None else None
        return wait if wait is not None and wait.covers(manifest) else None

    async def _read_owner(self, owner: Raw) -> Raw:
        """Read an owner. Raises `ApiError` if it is gone, or its deletion began after the handler received it."""
        handled = self.handled
        if handled is not None and identity(owner) == handled.uid:
            live = await self.writer.refresh(handled.resource, handled.raw)
            if is_deleting(live) and not is_deleting(handled.raw):
                raise Conflict(f"{describe(owner)} is being deleted, so it can't adopt a child")
            return live
        try:
            with optional_request():
                resource = await self.server.resolve(selector_of_kind(owner["apiVersion"], owner["kind"]))
                return await self.writer.get_live(resource, owner)
        except Forbidden:
            return owner  # an apply must work with the patch permission alone


@dataclasses.dataclass(eq=False, slots=True)
class TrackedPlanner(Planner):
    """Plan an apply without an owner, whose manifest has the handled object's place in another tool."""

    source: Raw

    def plan_unread(self, manifest: Raw, cached: Sequence[Raw], known: Uncached | None) -> Attempt | None:
        return None  # the object may have an owner, or a user's options

    async def plan(self, request: ApplyRequest, live: Raw | None) -> Attempt:
        attempt = await Planner.plan(self, request, live)
        if not references_of(live or {}):
            attempt.body = with_opt_out(request.body, self.source, live)
            attempt.obsolete = extended_options(live or {}, attempt.body, self.source)
        return attempt


def _obsolete_marks(live: Raw, body: Raw, ownership: Ownership) -> list[FieldPath]:
    """Return the owner references and marks of a child that contradict a manifest's."""
    paths = [
        owner_path(found["uid"])
        for found in (() if ownership.options.is_cross_namespace else references_of(live))
        if has_same_name(found, ownership.reference) and reference_to(body, found["uid"]) is None
    ]
    for part, key in (("labels", OWNER_LABEL), ("annotations", KEEP_ANNOTATION)) if ownership.options.group else ():
        if key in (metadata(live).get(part) or ()) and key not in metadata(body)[part]:
            paths.append(path_of("metadata", part, key))
    for key in ORIGIN_KEYS if ownership.may_record_origin else ():
        if (wanted := annotation_of(body, key)) and annotation_of(live, key) not in (None, wanted):
            paths.append(path_of("metadata", "annotations", key))  # an apply without force would conflict on it
    is_adopted = ownership.options.group is None and reference_to(body, ownership.reference["uid"]) is not None
    if is_adopted and is_kept(live) and not is_kept(body):
        paths.append(path_of("metadata", "annotations", KEEP_ANNOTATION))  # it would release the child again
    return paths + extended_options(live, body, ownership.owner)


def _pinned(raw: Raw) -> Raw:
    """
    Return the precondition that an object is exactly as known.

    The UID alone would let an apply restore an owner reference that was just removed, as in an orphan deletion.
    """
    return {field: value for field in ("uid", "resourceVersion") if (value := metadata(raw).get(field))}
