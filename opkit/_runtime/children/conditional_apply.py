"""
Send one apply for the executor, on the condition that the child is still as it was when opkit decided on it.

All objects of a controller share one field manager, so the server would let an apply replace a child's owner reference.
Each apply with an owner therefore carries a precondition, and the child is read only if that fails (rule 7.15).
"""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Awaitable, Callable, Sequence

from opkit._client.transport.retries import is_unparsable, is_version_on_create, own_conflict
from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.children import KEEP_ANNOTATION, OWNER_LABEL, PROVENANCE_ANNOTATION, annotation_of
from opkit._core.api.protocol import ClusterApi, is_optional_request
from opkit._core.api.resource import Resource
from opkit._kubemodel.field_sets import FieldPath, path_of
from opkit._runtime.cache.progress import version_number
from opkit._runtime.children.claims import Claim
from opkit._runtime.children.collisions import is_validation_error
from opkit._runtime.children.decisions import WriteAction, is_origin_evidence
from opkit._runtime.children.field_record import with_record
from opkit._runtime.children.manager_migration import Applier
from opkit._runtime.children.marks import Marks
from opkit._runtime.children.owner_references import has_same_name, reference_to, references_of
from opkit._runtime.children.restorers import PROVENANCE_PATH
from opkit._runtime.children.state import ChildrenState, Uncached, remember
from opkit._runtime.writer.field_managers import applied_by, owner_path
from opkit._runtime.writer.parse_errors import causes_of
from opkit.errors import ApiError, Conflict, Forbidden, NotFound

# An apply ignores the resource version when it creates the object, and conflicts if one exists.
_IF_ABSENT = {"resourceVersion": "1"}

_ATTEMPTS = 8

Decide = Callable[[Raw, Claim], Awaitable[tuple[WriteAction, Marks]]]
"""A function that decides on an object that was just read. It raises `AlreadyOwned`, or another `ApiError`."""


@dataclasses.dataclass(eq=False, slots=True)
class Attempt:
    """Describe one attempt to apply a child, given what is known about the stored one."""

    body: Raw
    precondition: Raw
    action: WriteAction = WriteAction.OWN
    live: Raw | None = None
    """The stored child, if it was read."""
    defers_origin: bool = False
    """Whether a second apply must write `opkit/origin`."""


@dataclasses.dataclass(eq=False, slots=True)
class ConditionalApply:
    """Apply one manifest, and try again for as long as opkit can remove the cause of a rejection."""

    server: ClusterApi
    state: ChildrenState
    applier: Applier
    claim: Claim | None
    decide: Decide
    force: bool
    cached: Sequence[Raw]
    entries: list[Raw] | None
    """The child's cached `managedFields`, if they show an earlier apply of this manager."""
    _defers_force: bool = False
    _has_adopted: bool = False

    async def send(self, attempt: Attempt | None = None) -> Raw:
        """Apply the manifest, and return the response. Raises `AlreadyOwned`, or another `ApiError`."""
        meta = self.applier.body["metadata"]
        path = self.applier.resource.path(meta.get("namespace"), meta["name"])
        # After a failure, the next apply starts over, because the fields may not have been taken yet.
        forced = self.state.forced.pop(hash((path, self.applier.manager)), None)
        is_first = forced is None or any(hash(identity(raw)) != forced for raw in self.cached)
        # Force takes the conflicting fields from a former manager, and with them the evidence that it is ours.
        self._defers_force = self.force and self.applier.handled is not None and is_first
        attempt = await self._migrated(attempt or self._plan_without_read(path) or await self.plan())
        for tries_left in reversed(range(_ATTEMPTS)):
            try:
                with self.state.reports.adoption(attempt.action, attempt.body, self.claim):
                    response = await self._request(attempt)
            except ApiError as error:
                attempt = await self._plan_after(error, attempt, is_last=not tries_left)
                continue
            self._has_adopted = self._has_adopted or attempt.action is WriteAction.ADOPT
            if not await self._migrate(attempt.body, response) and not attempt.defers_origin:
                self._remember(path, attempt.body, response)
                return response
            attempt = await self._plan_for(response)  # the next apply removes the dropped fields
        raise self._keeps_changing()

    async def plan(self) -> Attempt:
        """Read the child, and plan its apply."""
        return await self._plan_for(await self._read())

    def is_settled(self, child: Raw) -> bool:
        """Return whether the apply leaves the ownership of a child as it is."""
        return self.claim is None or self.claim.is_settled(self.applier.body, child, self.state.author.operator)

    def obsolete_marks(self, attempt: Attempt) -> list[FieldPath]:
        """Return the stored owner references and marks that an attempt must remove, from any field manager."""
        if self.claim is None or attempt.live is None or attempt.action is WriteAction.USE:
            return []
        return _obsolete_marks(attempt.live, attempt.body, self.claim)

    def _plan_without_read(self, path: str) -> Attempt | None:
        """Plan an apply from the cached or remembered child. Return `None` if the child must be read first."""
        body = self.applier.body
        # After the apply, nothing shows which of a creator's or restorer's fields the handler has dropped.
        if self.entries is not None:
            if self.state.migration.has_co_owner(self.applier, self.entries):
                return None
        elif self.cached and self.applier.is_complete and self._defers_force:
            return None
        if self.claim is None:
            return Attempt(body, {})
        if self.cached:
            newest = max(self.cached, key=lambda raw: version_number(raw) or 0)
            return Attempt(body, _pinned(newest)) if self.is_settled(newest) else None
        if "resourceVersion" in body["metadata"]:
            return None  # it would replace our precondition
        if path not in self.state.uncached:
            return Attempt(self.claim.with_origin(body), _IF_ABSENT)
        known = self.state.uncached[path]
        if known.owner_uid != self.claim.reference["uid"] or self.claim.intent.is_retained:
            return None
        return Attempt(self.claim.with_origin(body) if known.has_origin else body, known.precondition)

    async def _plan_for(self, live: Raw | None) -> Attempt:
        body = self.applier.body
        if self.claim is None:
            return Attempt(body, {}, live=live)
        if live is None:
            return Attempt(self.claim.with_origin(body), _IF_ABSENT)
        action, marks = await self.decide(live, self.claim)
        body = self.claim.with_origin(self.claim.marked(body, action, marks.keep), action, marks)
        if action is WriteAction.USE and self.applier.is_complete:
            body = with_record(body, self.applier.manager, is_wanted=False)
        defers_origin = self.claim.may_record_origin and is_origin_evidence(marks, action)
        return Attempt(body, _pinned(live), action, live, defers_origin)

    async def _plan_after(self, error: ApiError, failed: Attempt, *, is_last: bool) -> Attempt:
        """Return the attempt that follows a rejected one, or raise its error if that would be rejected too."""
        # Fields of a former manager can cause either: a conflict, or an invalid mix of old and new values.
        may_recover = error.status in (409, 422) or is_validation_error(error)
        if not may_recover or is_unparsable(error) or own_conflict(error, self.applier.body):
            raise error
        needs_force = self._defers_force and _is_field_conflict(error)
        try:
            live = await self._read()
        except ApiError as failure:
            is_expected = needs_force or (failed.precondition is _IF_ABSENT and error.status == 409)
            raise failure if is_expected else error from None
        attempt = await self._plan_for(live)
        if is_last and (error.status != 409 or _is_field_conflict(error)):
            raise error
        if (migrated := await self._migrated(attempt)) is not attempt:
            return migrated
        if needs_force:
            self._defers_force = False
        elif live is not None and is_validation_error(error):
            is_ours = self.claim is not None or applied_by(live, self.applier.manager) is not None
            may_remove = self.force and is_ours and attempt.action is not WriteAction.USE
            await self.state.migration.of_collisions(self.applier, live, error, self._read, may_remove)
            return await self.plan()
        elif attempt.precondition == failed.precondition:
            raise error
        return attempt

    async def _migrated(self, attempt: Attempt) -> Attempt:
        """Take the fields that an attempt must be able to remove. Return a new attempt if that changes the child."""
        for _ in range(_ATTEMPTS):
            if attempt.live is None:
                return attempt
            is_changed = await self._migrate(attempt.body, attempt.live)
            if not is_changed and (obsolete := self.obsolete_marks(attempt)):
                is_changed = await self.state.migration.of_paths(self.applier, attempt.live, obsolete)
            if not is_changed:
                return attempt
            attempt = await self.plan()
        raise self._keeps_changing()

    def _migrate(self, body: Raw, live: Raw) -> Awaitable[bool]:
        applier = self.applier if body is self.applier.body else dataclasses.replace(self.applier, body=body)
        return self.state.migration.from_predecessors(applier, live, has_adopted=self._has_adopted)

    async def _request(self, attempt: Attempt) -> Raw:
        """Send one server-side apply, with the attempt's precondition added to its metadata."""
        body = attempt.body
        meta = body["metadata"]
        apply = functools.partial(
            self.server.apply,
            self.applier.resource,
            meta["name"],
            meta.get("namespace"),
            manager=self.applier.manager,
            force=self.force and not self._defers_force,
        )
        self.applier.fence()
        try:
            return await apply({**body, "metadata": {**attempt.precondition, **meta}})
        except ApiError as error:
            if attempt.precondition is not _IF_ABSENT or not is_version_on_create(error):
                raise
        # Kubernetes 1.20 rejects this precondition for Services. The lock replaces it within this process.
        async with self.state.creating:
            if await self._read() is not None:
                raise Conflict(f"{body.get('kind')} {reference(body)} was created by another request")
            self.applier.fence()
            return await apply(body)

    def _read(self) -> Awaitable[Raw | None]:
        return read_stored(self.server, self.applier.resource, self.applier.body, self.applier.fence)

    def _remember(self, path: str, sent: Raw, child: Raw) -> None:
        self.state.uncached.pop(path, None)
        if self.claim is not None and not self.cached and metadata(child).get("uid"):
            # Without an owner, the next apply begins with a read.
            is_owned = not self.claim.intent.is_retained and self.is_settled(child)
            owner_uid = self.claim.reference["uid"] if is_owned else ""
            has_origin = annotation_of(sent, PROVENANCE_ANNOTATION) is not None
            remember(self.state.uncached, path, Uncached(_pinned(child), owner_uid, has_origin))
        if self.force and self.applier.handled is not None:
            remember(self.state.forced, hash((path, self.applier.manager)), hash(identity(child)))

    def _keeps_changing(self) -> Conflict:
        return Conflict(
            f"{self.applier.body.get('kind')} {reference(self.applier.body)} keeps changing while it is applied"
        )


async def read_stored(server: ClusterApi, resource: Resource, body: Raw, fence: Callable[[], None]) -> Raw | None:
    """Return the current state of the object that a manifest names, or `None` if it does not exist."""
    try:
        try:
            return await get_if_allowed(server, resource, body)
        except Forbidden:
            # An apply must work with the patch permission alone. An empty patch returns the object unchanged.
            fence()
            return await server.patch(resource, metadata(body)["name"], metadata(body).get("namespace"), {})
    except NotFound:
        return None


async def get_if_allowed(server: ClusterApi, resource: Resource, body: Raw) -> Raw:
    """Get the object that a manifest names, with a request that the operator's role need not allow."""
    token = is_optional_request.set(True)
    try:
        return await server.get(resource, metadata(body)["name"], metadata(body).get("namespace"))
    finally:
        is_optional_request.reset(token)


def _obsolete_marks(live: Raw, body: Raw, claim: Claim) -> list[FieldPath]:
    """Return the owner references and marks of a child that contradict a manifest's."""
    paths = [
        owner_path(found["uid"])
        for found in (() if claim.intent.is_cross_namespace else references_of(live))
        if has_same_name(found, claim.reference) and reference_to(body, found["uid"]) is None
    ]
    for part, key in (("labels", OWNER_LABEL), ("annotations", KEEP_ANNOTATION)) if claim.intent.group else ():
        if key in (metadata(live).get(part) or ()) and key not in metadata(body)[part]:
            paths.append(path_of("metadata", part, key))
    if claim.may_record_origin and (origin := annotation_of(body, PROVENANCE_ANNOTATION)):
        is_outdated = annotation_of(live, PROVENANCE_ANNOTATION) not in (None, origin)
        paths += [PROVENANCE_PATH] if is_outdated else []  # an apply without force would conflict on it
    return paths


def _is_field_conflict(error: ApiError) -> bool:
    return any(cause.get("reason") == "FieldManagerConflict" for cause in causes_of(error))


def _pinned(raw: Raw) -> Raw:
    """
    Return the precondition that an object is exactly as known.

    The UID alone would let an apply restore an owner reference that was just removed, as in an orphan deletion.
    """
    return {field: value for field in ("uid", "resourceVersion") if (value := metadata(raw).get(field))}
