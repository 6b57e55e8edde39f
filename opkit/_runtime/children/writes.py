"""
Send the requests that carry out the decisions about children, and a handler's other creates and applies.

All objects of a controller share one field manager, so the server would let an apply replace a child's owner reference.
Each apply with an owner therefore carries a precondition, and the child is read only if that fails (rule 7.15).
"""

import contextlib
import functools
from collections.abc import Sequence

import msgspec

from opkit._core.api.body import Body, Raw, copy_json, identity, is_deleting, metadata, reference
from opkit._core.api.marks import (
    DIGEST_ANNOTATION,
    KEEP_ANNOTATION,
    OWNER_LABEL,
    PROVENANCE_ANNOTATION,
    annotation_of,
    group_of,
    is_kept,
)
from opkit._core.api.owner_references import (
    AlreadyTaken,
    already_owned,
    controller_of,
    has_same_name,
    reference_to,
    references_of,
)
from opkit._core.api.protocol import Propagation, optional_request
from opkit._core.api.resource import Resource
from opkit._kubemodel.field_sets import FieldPath, path_of
from opkit._logging import get_logger
from opkit._runtime.apply.field_record import with_record
from opkit._runtime.apply.no_op_applies import CachedApply, Comparison
from opkit._runtime.apply.predecessors import PROVENANCE_PATH
from opkit._runtime.apply.request import (
    IF_ABSENT,
    ApplyRequest,
    Attempt,
    Planner,
    Uncached,
    get_if_allowed,
)
from opkit._runtime.apply.sender import send_apply
from opkit._runtime.cache.progress import UNKNOWN
from opkit._runtime.children import comparer
from opkit._runtime.children.call import CRD_KIND, HandlerCall, ObjectCall, selector_of_kind, unmask_own_conflict
from opkit._runtime.children.collector_wait import CollectorWait
from opkit._runtime.children.owner_changes import check_unchanged
from opkit._runtime.children.reports import describe, rejection
from opkit._runtime.children.rules.decisions import PruneAction, WriteAction, decide_write, is_origin_evidence, is_own
from opkit._runtime.children.rules.inherited import extended_options, needed_opt_out, with_opt_out, with_repairs
from opkit._runtime.children.rules.manifests import encode_string_data, owner_reference
from opkit._runtime.children.rules.marks import Marks, Relation
from opkit._runtime.children.rules.ownership import ORIGIN_KEYS, Ownership, detaching_changes
from opkit._runtime.observers.child_writes import ChildWrite
from opkit._runtime.writer.field_managers import owner_path, with_sole_owner
from opkit._runtime.writer.kind_schemas import may_have_null
from opkit._runtime.writer.writer import newest_of, version_of
from opkit.errors import AlreadyExists, ApiError, Conflict, Forbidden, NotFound
lazy from opkit._runtime.apply.null_writes import NullForms

logger = get_logger("opkit.objects")


async def get(call: HandlerCall, resource: Resource, manifest: Raw) -> Raw | None:
    """Read the object that a manifest names, or return `None` if it does not exist."""
    try:
        with call.handle_unknown_path(resource):
            return await call.get(resource, manifest["metadata"]["name"], manifest["metadata"].get("namespace"))
    except NotFound:
        return None


async def create(call: HandlerCall, resource: Resource, manifest: Raw, *, has_owner: bool = False) -> Body:
    """Create an object. Raises `AlreadyExists`, which is also `AlreadyOwned` for another controlling owner."""
    meta = manifest["metadata"]
    call.definitions.add(manifest)
    if isinstance(call, ObjectCall):
        await call.check_exists(resource, manifest)
    try:
        with call.handle_unknown_path(resource):
            await _check_collector(call, resource, manifest)
            stored = await call.writer.create(
                resource, manifest, meta.get("namespace"), written_by=call.written_by, manager=call.manager
            )
    except AlreadyExists as error:
        if not (has_owner and meta.get("name")):
            raise
        try:
            live = await call.writer.cancellable(
                functools.partial(get_if_allowed, call.writer.server, resource, manifest)
            )
        except ApiError:
            raise error from None
        if (other := controller_of(live)) is not None and not has_same_name(other, controller_of(manifest) or {}):
            raise already_owned(manifest, other, AlreadyTaken) from None
        raise
    if isinstance(call, ObjectCall) and call.may_loop and meta.get("name"):
        call.note_write(ChildWrite(resource, manifest, stored))
    return Body.of(stored)


async def _check_collector(call: HandlerCall, resource: Resource, manifest: Raw) -> None:
    """Postpone a finalizer whose new dependent the garbage collector would take. Raises `AlreadyExists`."""
    if (wait := _collector_wait(call, manifest)) is None or not (
        reason := await wait.find_reason(call.writer, manifest)
    ):
        return
    if name := manifest["metadata"].get("name"):
        # An existing dependent may be waiting for the rest of this handler.
        with contextlib.suppress(NotFound, Forbidden):
            await call.writer.cancellable(functools.partial(get_if_allowed, call.writer.server, resource, manifest))
            raise AlreadyExists(f'{resource.kind_name} "{name}" already exists')
    raise wait.postpone(reason)


def _collector_wait(call: HandlerCall, manifest: Raw) -> CollectorWait | None:
    wait = call.collector_wait if isinstance(call, ObjectCall) else None
    return wait if wait is not None and wait.covers(manifest) else None


async def mark(call: HandlerCall, resource: Resource, live: Raw, ownership: Ownership) -> Raw:
    """Update only the ownership of a child, and return it."""
    action, marks = await ChildPlanner(call, ownership).decide(live)
    changes = ownership.changes(live, action, marks)
    is_owned = marks.synced_for is Relation.OWNER and action in (WriteAction.OWN, WriteAction.ADOPT)
    # A patch owns only the fields that it changes.
    if is_owned and marks.is_restored and PROVENANCE_ANNOTATION not in changes.get("annotations", ()):
        changes["managedFields"] = with_sole_owner(live, [PROVENANCE_PATH], call.manager, "Update")
    if action is not WriteAction.USE:
        changes = with_all_repairs(call, changes, live, ownership.owner)
    if not changes:
        return live
    is_adoption = action is WriteAction.ADOPT
    with call.state.reports.adoption(live, ownership.owner) if is_adoption else contextlib.nullcontext():
        return await patch_metadata(call, resource, live, changes)


def with_all_repairs(call: HandlerCall, changes: Raw, live: Raw, owner: Raw) -> Raw:
    """Return a patch of a child's metadata that also repairs what the child has inherited from its owner."""
    return with_repairs(changes, live, owner, call.state.finalizers.stuck(live, owner))


async def patch_metadata(call: HandlerCall, resource: Resource, live: Raw, changes: Raw) -> Raw:
    """Change an object's metadata. Raises `Conflict` if the object has changed since it was read."""
    meta = metadata(live)
    patch = {"metadata": {"resourceVersion": version_of(live), **changes}}
    return await call.writer.patch(
        resource,
        meta["name"],
        meta.get("namespace"),
        patch,
        written_by=call.written_by,
        manager=call.manager,
        seen=UNKNOWN,
    )


async def delete(call: HandlerCall, resource: Resource, live: Raw, propagation: Propagation = "background") -> None:
    """Delete an object. Raises `Conflict` if it has changed since it was read."""
    meta = metadata(live)
    await call.writer.delete(
        resource,
        meta["name"],
        meta.get("namespace"),
        uid=identity(live),
        version=version_of(live),
        propagation=propagation,
        written_by=call.written_by,
    )


async def prune(
    call: HandlerCall, resource: Resource, live: Raw, owner: Raw, action: PruneAction, marks: Marks
) -> None:
    """Delete, release, orphan or report an unlisted child that was just read."""
    child = f"{resource.kind} {reference(live)}"
    if action.is_write and marks.is_from_other_namespace:
        call.state.lifetime_of(owner).next_check = None
    if action is PruneAction.DELETE:
        await delete(call, resource, live)
        if marks.is_from_other_namespace:
            logger.info("Deleted %s, a child of %s.", child, reference(owner))
        else:
            logger.info("Pruned %s, which cluster.sync() no longer lists.", child)
    elif action in (PruneAction.RELEASE, PruneAction.ORPHAN):
        changes = with_all_repairs(call, detaching_changes(live, owner, action, marks), live, owner)
        await patch_metadata(call, resource, live, changes)
        logger.info("Released %s, which is kept without %s.", child, reference(owner))
    else:
        call.state.reports.unlisted(
            action, {**live, "kind": resource.kind}, marks, owner, call.state.author.installation
        )


async def replace(call: HandlerCall, resource: Resource, manifest: Raw) -> Raw:
    """Replace an object. Raises `Conflict` if it has changed since the body was read."""
    name, namespace = manifest["metadata"]["name"], manifest["metadata"].get("namespace")
    send = functools.partial(
        call.writer.replace, resource, name, namespace, written_by=call.written_by, manager=call.manager
    )
    with call.handle_unknown_path(resource), unmask_own_conflict(manifest):
        if may_have_null(manifest):
            return await NullForms(call.writer, call.state.applies, resource, manifest).send(send)
        return await send(manifest)


async def apply(
    call: HandlerCall,
    resource: Resource,
    manifest: Raw,
    ownership: Ownership | None,
    *,
    force: bool,
    manager: str | None = None,
    compared: Comparison | None = None,
) -> Body:
    """Apply an object, or return the cached one if nothing would change. Raises `Conflict` or `AlreadyOwned`."""
    meta = manifest["metadata"]
    name, namespace = meta["name"], meta.get("namespace")
    handled = call if isinstance(call, ObjectCall) else None
    if resource.kind_key == ("", "secrets"):
        encode_string_data(manifest)
    if compared is None:
        await call.writer.read_if_unrelated(resource, name, namespace)
    lacked_origin = False
    if ownership is not None and ownership.options.group is None and handled is not None and not manager:
        for cached in call.writer.cached(resource, name, namespace):
            if (synced := ownership.as_synced(manifest, cached)) is not None:
                ownership, manifest = synced, _with_marks_of(cached, manifest, synced)
    if ownership is not None and ownership.options.group is None:
        if not manager and handled is not None and meta["ownerReferences"] == [owner_reference(handled.raw)]:
            unowned = {key: value for key, value in meta.items() if key != "ownerReferences"}
            compared = comparer.compare_unmarked(handled, resource, {**manifest, "metadata": unowned}, ownership)
        if compared is not None and compared.is_no_op:
            return skip(call, [compared])[0]
        for cached in call.writer.cached(resource, name, namespace):
            lacked_origin = annotation_of(cached, PROVENANCE_ANNOTATION) is None
            if identity(cached) in call.state.given_origin:  # a client that removes it would cause a loop
                ownership = msgspec.structs.replace(ownership, options=ownership.options._replace(adds_origin=False))
            manifest = ownership.prepared(manifest, cached)
    if resource.kind == CRD_KIND:
        call.definitions.add(manifest)
    is_complete = ownership is not None and ownership.options.group is not None
    request = ApplyRequest(
        call.writer, resource, manifest, manager or call.manager, call.written_by, is_complete, force
    )
    cached_apply = None
    if handled is not None:
        request.handled = None if manager else handled.uid
        request.on_write = handled.note_write if handled.may_loop else None
        if handled.named(resource, name, namespace) is not None:
            # With the UID, the server rejects the apply if the object was recreated.
            manifest["metadata"].setdefault("uid", handled.uid)
        if not call.writer.cached(resource, name, namespace):
            await handled.check_exists(resource, manifest)
        if caches := handled.controller.secondaries.caches_of(resource):
            compare = functools.partial(comparer.compare, handled, resource, request.manager, ownership)
            cached_apply = CachedApply(
                request, caches, comparer.may_skip(handled, "apply", resource), compare, compared
            )
    planner = _unowned_planner(call, resource, manifest) if ownership is None else ChildPlanner(call, ownership)
    try:
        stored = await send_apply(request, call.state.applies, planner, cached_apply)
    except ApiError:
        # Entered only after an error, because most applies are skipped, and take little time.
        with call.handle_unknown_path(resource), unmask_own_conflict(manifest):
            raise
    if lacked_origin and annotation_of(stored, PROVENANCE_ANNOTATION) is not None:
        call.state.given_origin[identity(stored)] = None
    return Body.taking(copy_json(stored))


def _with_marks_of(child: Raw, manifest: Raw, synced: Ownership) -> Raw:
    """Return the manifest of a `cluster.apply` with all that `cluster.sync` has added to the stored child."""
    marked = synced.prepared(manifest, child)
    if (digest := annotation_of(child, DIGEST_ANNOTATION)) is not None:
        marked["metadata"]["annotations"][DIGEST_ANNOTATION] = digest
    return marked


def skip(call: HandlerCall, comparisons: Sequence[Comparison]) -> list[Body]:
    """Record applies that would change nothing, and return their cached children."""
    call.writer.skip_applies(comparisons, call.written_by)
    children = []
    for comparison in comparisons:
        if comparison.resource.kind == CRD_KIND:
            call.definitions.add(comparison.manifest)
        children.append(Body.taking(copy_json(comparison.child)))
    return children


def find_created(call: ObjectCall, resource: Resource, manifest: Raw, ownership: Ownership) -> Raw | None:
    """Return a cached create-only child if it is the owner's, and `mark` would not change it."""
    if (found := comparer.find(call, "get", resource, manifest["metadata"])) is None:
        return None
    cache, child, packed = found
    if ownership.reference["uid"] not in cache.owners(child):
        return None
    whole = {**child, "metadata": {**child["metadata"], "managedFields": packed.unpack() if packed else []}}
    return child if is_final(call, manifest, whole, ownership) else None


def is_final(call: HandlerCall, manifest: Raw, live: Raw, ownership: Ownership) -> bool:
    """Return whether a create-only child is the owner's, and needs no patch."""
    has_marks = ownership.has_final_marks(manifest, live, call.state.author.operator)
    return has_marks and not with_all_repairs(call, {}, live, ownership.owner)


def _unowned_planner(call: HandlerCall, resource: Resource, manifest: Raw) -> Planner:
    meta = manifest["metadata"]
    if not isinstance(call, ObjectCall) or references_of(manifest):
        return Planner()
    is_tracked = not call.named(resource, meta["name"], meta.get("namespace")) and needed_opt_out(manifest, call.raw)
    return _TrackedPlanner(call.raw) if is_tracked else Planner()


class ChildPlanner(Planner):
    """Gather the evidence for `decide_write`, and turn its action into an attempt."""

    call: HandlerCall
    ownership: Ownership

    def may_stay_unowned(self, manifest: Raw, cached: Raw) -> bool:
        if self.ownership.is_settled(manifest, cached, self.call.state.author.operator):
            return False
        return self.ownership.options.needs_marks_to_adopt or is_kept(cached)

    def plan_unread(self, manifest: Raw, cached: Sequence[Raw], known: Uncached | None) -> Attempt | None:
        if cached:
            newest = functools.reduce(newest_of, cached)
            is_settled = self.ownership.is_settled(manifest, newest, self.call.state.author.operator)
            return Attempt(manifest, _pinned(newest)) if is_settled else None
        if "resourceVersion" in manifest["metadata"]:
            return None  # it would replace our precondition
        if _collector_wait(self.call, manifest) is not None:
            return None  # `plan` decides whether the child may be created
        if known is None:
            return Attempt(self.ownership.with_origin(manifest), IF_ABSENT)
        if known.owner_uid != self.ownership.reference["uid"] or self.ownership.options.is_retained:
            return None
        if known.has_group and self.ownership.options.group is None:
            return None  # `plan` keeps the marks
        body = self.ownership.with_origin(manifest) if known.has_origin else manifest
        return Attempt(body, known.precondition)

    def must_read(self, resource: Resource, cached: Sequence[Raw]) -> bool:
        missed = self.call.missed_reads if isinstance(self.call, ObjectCall) else None
        if missed is None or not missed.reads:
            return False
        return any(missed.reads_without(resource, raw) for raw in cached)

    async def before_overwrite(self, request: ApplyRequest, live: Raw) -> Raw:
        missed = self.call.missed_reads if isinstance(self.call, ObjectCall) else None
        if missed is None or not (reads := missed.reads_without(request.resource, live)):
            return live
        options = self.ownership.options
        marks = self.ownership.marks_of(live, self.call.state.author.operator)
        if is_own(marks, is_cross_namespace=options.is_cross_namespace, controls=options.controls):
            # With the owner's marks, any process can recognize it in its cache.
            live = await mark(self.call, request.resource, live, self.ownership)
            missed.check(reads, request.resource, live)
        return live

    async def plan(self, request: ApplyRequest, live: Raw | None) -> Attempt:
        ownership = self.ownership
        if live is None:
            if isinstance(self.call, ObjectCall):
                await self.call.check_exists(request.resource, request.body)
            wait = _collector_wait(self.call, request.body)
            if wait is not None and (reason := await wait.find_reason(self.call.writer, request.body)):
                raise wait.postpone(reason)
            return Attempt(ownership.with_origin(request.body), IF_ABSENT)
        if request.handled is not None and (synced := ownership.as_synced(request.body, live)) is not None:
            body = with_record(_with_marks_of(live, request.body, synced), request.manager)
            complete = msgspec.structs.replace(request, body=body, is_complete=True)
            return await ChildPlanner(self.call, synced).plan(complete, live)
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
        return self.call.state.reports.adoption(attempt.body, self.ownership.owner)

    def summarize(self, manifest: Raw, sent: Raw, response: Raw) -> Uncached | None:
        if not metadata(response).get("uid"):
            return None
        # Decided as for a cached child. Without an owner, the next apply begins with a read.
        child = {**response, "metadata": response["metadata"].copy()}
        child["metadata"].pop("managedFields", None)
        ownership, operator = self.ownership, self.call.state.author.operator
        is_owned = not ownership.options.is_retained and ownership.is_settled(manifest, child, operator)
        has_origin = None not in [annotation_of(sent, key) for key in ORIGIN_KEYS]
        owner_uid = self.ownership.reference["uid"] if is_owned else ""
        return Uncached(_pinned(response), owner_uid, has_origin, has_group=group_of(response) is not None)

    async def decide(self, live: Raw) -> tuple[WriteAction, Marks]:
        """Decide on an object that was just read, and report the result. Raises `AlreadyOwned` or `ApiError`."""
        marks = self.ownership.marks_of(live, self.call.state.author.operator)
        action = decide_write(marks, self.ownership.options)
        if action is WriteAction.READ_OWNER:
            owner = await self._read_owner(self.ownership.owner)
            action = decide_write(marks, self.ownership.options, is_deleting(owner))
            if action is WriteAction.ADOPT and marks.keep is not None:
                own_writes = self.call.own_writes if isinstance(self.call, ObjectCall) else ()
                check_unchanged(self.ownership.owner, own_writes, owner, live, self.call.state.postponed)
        self.report(action, live, marks)
        return action, marks

    def report(self, action: WriteAction, live: Raw, marks: Marks) -> None:
        """Tell the user about the decision on an existing object. Raises `AlreadyOwned` if it is rejected."""
        self.call.state.reports.listed(action, live, marks, self.ownership)
        if action is WriteAction.REJECT:
            raise rejection(live, marks, self.ownership)

    async def _read_owner(self, owner: Raw) -> Raw:
        """Read an owner. Raises `ApiError` if it is gone, or its deletion began after the handler received it."""
        call = self.call
        if isinstance(call, ObjectCall) and identity(owner) == call.uid:
            live = await call.refresh()
            if is_deleting(live) and not is_deleting(call.raw):
                raise Conflict(f"{describe(owner)} is being deleted, so it can't adopt a child")
            return live
        try:
            with optional_request():
                resource = await call.writer.server.resolve(selector_of_kind(owner["apiVersion"], owner["kind"]))
                return await call.writer.get_live(resource, owner)
        except Forbidden:
            return owner  # an apply must work with the patch permission alone


class _TrackedPlanner(Planner):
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
    meta = metadata(raw)
    return {field: value for field in ("uid", "resourceVersion") if (value := meta.get(field))}
