"""Send the requests that carry out the decisions about children, and a handler's other creates and applies."""

from __future__ import annotations

import dataclasses
import functools
import logging
from collections.abc import Awaitable, Callable, Sequence

from opkit._core.api.body import Body, Raw, identity, is_deleting, metadata, reference
from opkit._core.api.children import KEEP_ANNOTATION, PROVENANCE_ANNOTATION, annotation_of
from opkit._core.api.protocol import ClusterApi, is_optional_request
from opkit._core.api.resource import Resource
from opkit._runtime.cache.freshness import UNKNOWN
from opkit._runtime.cache.store import WrittenBy
from opkit._runtime.children.claims import Claim, detaching_changes
from opkit._runtime.children.conditional_apply import ConditionalApply, get_if_allowed, read_stored
from opkit._runtime.children.decisions import PruneAction, WriteAction, decide_write
from opkit._runtime.children.field_record import with_record
from opkit._runtime.children.manager_migration import Applier
from opkit._runtime.children.manifests import encode_string_data
from opkit._runtime.children.marks import Marks, Relation
from opkit._runtime.children.owner_changes import has_changed
from opkit._runtime.children.owner_references import AlreadyTaken, already_owned, controller_of, has_same_name
from opkit._runtime.children.reports import advise, describe, rejection
from opkit._runtime.children.restorers import PROVENANCE_PATH
from opkit._runtime.children.state import ChildrenState, remember
from opkit._runtime.children.targets import HandledObject, Targets, selector_of_kind, unmask_own_conflict
from opkit._runtime.writer.field_managers import with_sole_owner
from opkit._runtime.writer.no_op_applies import CachedApply, OwnedCache
from opkit._runtime.writer.unset_fields import may_have_null, warn_of_removed_keys
from opkit._runtime.writer.writer import Writer, version_of
from opkit.errors import AlreadyExists, ApiError, Conflict, Forbidden, NotFound

logger = logging.getLogger("opkit.objects")


@dataclasses.dataclass(eq=False, slots=True)
class Executor:
    """Write objects for one handler call."""

    server: ClusterApi
    writer: Writer
    targets: Targets
    state: ChildrenState
    manager: str
    written_by: WrittenBy | None
    handled: HandledObject | None
    owned_caches: Callable[[Resource], Sequence[OwnedCache]] | None
    may_skip: bool

    async def get(self, resource: Resource, manifest: Raw) -> Raw | None:
        """Read the object that a manifest names, or return `None` if it does not exist."""
        try:
            with self.targets.handle_unknown_path(resource):
                return await self.targets.get(
                    resource, manifest["metadata"]["name"], manifest["metadata"].get("namespace")
                )
        except NotFound:
            return None

    async def create(self, resource: Resource, manifest: Raw, *, has_owner: bool = False) -> Body:
        """Create an object. Raises `AlreadyExists`, which is also `AlreadyOwned` for another controlling owner."""
        meta = manifest["metadata"]
        self.targets.definitions.add(manifest)
        try:
            with self.targets.handle_unknown_path(resource):
                stored = await self.writer.create(
                    resource, manifest, meta.get("namespace"), written_by=self.written_by, manager=self.manager
                )
        except AlreadyExists as error:
            if not (has_owner and meta.get("name")):
                raise
            try:
                live = await self.writer.cancellable(functools.partial(get_if_allowed, self.server, resource, manifest))
            except ApiError:
                raise error from None
            if (other := controller_of(live)) is not None and not has_same_name(other, controller_of(manifest) or {}):
                raise already_owned(manifest, other, AlreadyTaken) from None
            raise
        return Body.of(stored)

    async def mark(self, resource: Resource, live: Raw, claim: Claim) -> Raw:
        """Update the owner reference and the marks of an existing create-only child, and return it."""
        action, marks = await self._decide(live, claim)
        changes = claim.changes(live, action, marks)
        is_owned = marks.synced_for is Relation.OWNER and action in (WriteAction.OWN, WriteAction.ADOPT)
        # A patch owns only the fields that it changes.
        if is_owned and marks.is_restored and PROVENANCE_ANNOTATION not in changes.get("annotations", ()):
            changes["managedFields"] = with_sole_owner(live, [PROVENANCE_PATH], self.manager, "Update")
        if not changes:
            return live
        with self.state.reports.adoption(action, live, claim):
            return await self.patch_metadata(resource, live, changes)

    async def patch_metadata(self, resource: Resource, live: Raw, changes: Raw) -> Raw:
        """Change an object's metadata. Raises `Conflict` if the object has changed since it was read."""
        meta = metadata(live)
        patch = {"metadata": {"resourceVersion": version_of(live), **changes}}
        return await self.writer.patch(
            resource,
            meta["name"],
            meta.get("namespace"),
            patch,
            written_by=self.written_by,
            manager=self.manager,
            seen=UNKNOWN,
        )

    async def delete(self, resource: Resource, live: Raw) -> None:
        """Delete an object. Raises `Conflict` if it has changed since it was read."""
        meta = metadata(live)
        await self.writer.delete(
            resource,
            meta["name"],
            meta.get("namespace"),
            uid=identity(live),
            version=version_of(live),
            written_by=self.written_by,
        )

    async def prune(self, resource: Resource, live: Raw, owner: Raw, action: PruneAction, marks: Marks) -> None:
        """Delete, release, orphan or report an unlisted child that was just read."""
        child = f"{resource.kind} {reference(live)}"
        if action is PruneAction.DELETE:
            await self.delete(resource, live)
            if marks.is_from_other_namespace:
                logger.info("Deleted %s, a child of %s.", child, reference(owner))
            else:
                logger.info("Pruned %s, which cluster.sync() no longer lists.", child)
        elif action in (PruneAction.RELEASE, PruneAction.ORPHAN):
            await self.patch_metadata(resource, live, detaching_changes(live, owner, action, marks))
            logger.info("Released %s, which is kept without %s.", child, reference(owner))
        else:
            self.state.reports.unlisted(
                action, {**live, "kind": resource.kind}, marks, owner, self.state.author.installation
            )

    async def replace(self, resource: Resource, manifest: Raw) -> Body:
        """Replace an object. Raises `Conflict` if it has changed since the body was read."""
        meta = manifest["metadata"]
        send = functools.partial(
            self.writer.replace,
            resource,
            meta["name"],
            meta.get("namespace"),
            written_by=self.written_by,
            manager=self.manager,
        )
        with self.targets.handle_unknown_path(resource), unmask_own_conflict(manifest):
            if not may_have_null(manifest):
                return Body.of(await send(manifest))
            read = functools.partial(self._read, resource, manifest)
            return Body.of(await self.writer.null_writes.write(resource, manifest, send, read))

    async def apply(
        self, resource: Resource, manifest: Raw, claim: Claim | None, *, force: bool, manager: str | None = None
    ) -> Body:
        """Apply an object, or return the cached one if nothing would change. Raises `Conflict` or `AlreadyOwned`."""
        meta = manifest["metadata"]
        handled = self.handled
        self.targets.definitions.add(manifest)
        if handled is not None and handled.named(resource, meta["name"], meta.get("namespace")) is not None:
            # With the UID, the server rejects the apply if the object was recreated.
            meta.setdefault("uid", handled.uid)
        if resource.kind_key == ("", "secrets"):
            encode_string_data(manifest)
        if claim is not None and claim.may_record_origin:
            for cached in self.writer.cached(resource, meta["name"], meta.get("namespace")):
                manifest = claim.with_origin(manifest, stored=claim.marks_of(cached, self.state.author.operator))
        applier = Applier(
            resource,
            manifest,
            manager or self.manager,
            handled.uid if handled is not None and not manager else None,
            claim is not None and claim.intent.group is not None,
            self.writer.check_leading,
        )
        self.state.migration.note_manager(applier.manager)
        try:
            stored = await (self._apply_with_nulls if may_have_null(manifest) else self._apply)(applier, claim, force)
        except ApiError:
            # Entered only after an error, because most applies are skipped, and take little time.
            with self.targets.handle_unknown_path(resource), unmask_own_conflict(manifest):
                raise
        # Copy the response only if the cache keeps it too. This is the most common call, so the saving matters.
        return Body.of(stored) if self.writer.watches(resource) else Body.taking(stored)

    async def _apply_with_nulls(self, applier: Applier, claim: Claim | None, force: bool) -> Raw:
        resource = applier.resource
        manifest = applier.body

        def send(form: Raw) -> Awaitable[Raw]:
            return self._apply(dataclasses.replace(applier, body=form, with_nulls=manifest), claim, force)

        read = functools.partial(self._read, resource, manifest)
        cached = self.writer.cached_whole(resource, manifest["metadata"]["name"], manifest["metadata"].get("namespace"))
        if (comparison := self._comparison(applier, claim)) is None:
            response = await self.writer.null_writes.write(resource, manifest, send, read)
        else:
            response = await self.writer.null_writes.apply(resource, manifest, send, read, comparison, bool(cached))
        if cached and version_of(cached[0]) != version_of(response):
            warn_of_removed_keys(manifest, cached[0], response)
        return response

    async def _apply(self, applier: Applier, claim: Claim | None, force: bool) -> Raw:
        comparison = self._comparison(applier, claim)
        if comparison is not None and (unchanged := await comparison.unchanged_child()) is not None:
            self.writer.skip_apply(comparison, unchanged, self.written_by)
            return unchanged
        if applier.is_complete:
            applier.body = with_record(applier.body, applier.manager)
        name = applier.body["metadata"]["name"]
        namespace = applier.body["metadata"].get("namespace")
        cached = self.writer.cached(applier.resource, name, namespace)
        entries = comparison.entries if comparison is not None else None
        request = ConditionalApply(self.server, self.state, applier, claim, self._decide, force, cached, entries)
        attempt = None
        if comparison is not None and comparison.may_skip and cached and _may_stay_unowned(request, cached[0]):
            # No run follows a change of an unowned object, so only the server can show that it needs no write.
            attempt = await self.writer.cancellable(request.plan)
            comparison = dataclasses.replace(comparison, manifest=attempt.body)
            if attempt.live is not None and not request.obsolete_marks(attempt) and comparison.holds_for(attempt.live):
                self.writer.skip_apply(comparison, attempt.live, self.written_by)
                return attempt.live
        send = functools.partial(request.send, attempt)
        return await self.writer.apply(
            applier.resource,
            name,
            namespace,
            applier.body,
            manager=applier.manager,
            written_by=self.written_by,
            send=send,
        )

    def _comparison(self, applier: Applier, claim: Claim | None) -> CachedApply | None:
        resource = applier.resource
        if self.handled is None or self.owned_caches is None or not (caches := self.owned_caches(resource)):
            return None
        meta = applier.body["metadata"]
        return CachedApply(
            resource=resource,
            manifest=applier.body,
            manager=applier.manager,
            owner=self.handled.uid,
            handled=applier.handled,
            caches=caches,
            may_skip=self.may_skip and not self.state.must_send_apply(resource),
            seen=self.targets.seen.get((resource.kind_name, meta.get("namespace"), meta["name"]), 0),
            changes_ownership=functools.partial(_changes_ownership, self.state, applier.handled, claim),
        )

    async def _decide(self, live: Raw, claim: Claim) -> tuple[WriteAction, Marks]:
        """Decide on an object that was just read, and report the result. Raises `AlreadyOwned` or `ApiError`."""
        marks = claim.marks_of(live, self.state.author.operator)
        action = decide_write(marks, claim.intent)
        if action is WriteAction.READ_OWNER:
            owner = await self._read_owner(claim.owner)
            action = decide_write(marks, claim.intent, is_deleting(owner))
            if action is WriteAction.ADOPT and marks.keep is not None:
                self._check_owner_unchanged(claim.owner, owner, live)
        self.report(action, live, marks, claim)
        return action, marks

    def report(self, action: WriteAction, live: Raw, marks: Marks, claim: Claim) -> None:
        """Tell the user about the decision on an existing object. Raises `AlreadyOwned` if it is rejected."""
        advice = advise(self.state.defaults, action, live, claim, self.state.author.operator)
        self.state.reports.listed(action, live, marks, claim, advice)
        if action is WriteAction.REJECT:
            raise rejection(live, marks, claim)

    def _check_owner_unchanged(self, received: Raw, live: Raw, child: Raw) -> None:
        """Raise `Conflict` unless the handler saw the current owner. A newer one may still keep the child."""
        key = (identity(live), identity(child))
        count = self.state.postponed.pop(key, 0)
        own_writes = self.handled.own_writes if self.handled is not None else ()
        if has_changed(received, own_writes, live, postponements=count):
            remember(self.state.postponed, key, count + 1)
            raise Conflict(f"{describe(received)} has changed during the run, and may still keep {describe(child)}")

    async def _read_owner(self, owner: Raw) -> Raw:
        """Read an owner. Raises `ApiError` if it is gone, or its deletion began after the handler received it."""
        handled = self.handled
        if handled is not None and identity(owner) == handled.uid:
            live = await self.writer.refresh(handled.resource, handled.raw)
            if is_deleting(live) and not is_deleting(handled.raw):
                raise Conflict(f"{describe(owner)} is being deleted, so it can't adopt a child")
            return live
        token = is_optional_request.set(True)
        try:
            resource = await self.server.resolve(selector_of_kind(owner["apiVersion"], owner["kind"]))
            return await self.writer.get_live(resource, owner)
        except Forbidden:
            return owner  # an apply must work with the patch permission alone
        finally:
            is_optional_request.reset(token)

    def _read(self, resource: Resource, manifest: Raw) -> Awaitable[Raw | None]:
        return self.writer.cancellable(
            functools.partial(read_stored, self.server, resource, manifest, self.writer.check_leading)
        )


def _may_stay_unowned(request: ConditionalApply, cached: Raw) -> bool:
    is_guarded = request.claim is not None and request.claim.intent.is_guarded
    return (is_guarded or annotation_of(cached, KEEP_ANNOTATION) is not None) and not request.is_settled(cached)


def _changes_ownership(
    state: ChildrenState, handled: str | None, claim: Claim | None, manifest: Raw, child: Raw, entries: list[Raw]
) -> bool:
    """Return whether an apply would change who owns a cached child or its fields, even with the same values."""
    if claim is not None and not claim.is_settled(manifest, child, state.author.operator):
        return True
    return len(entries) > 1 and state.migration.has_former_manager(manifest, handled, entries)
