"""
Create and apply child objects without taking them from another owner.

All objects of a controller share one field manager, so the server would let an apply replace a child's owner reference.
Each apply with an owner therefore carries a precondition, and the child is read only if that fails. See rule 7.15 in
docs/specification.md.
"""

from __future__ import annotations

import asyncio
import collections
import dataclasses
import functools
from collections.abc import Callable, Iterable, Sequence

from opkit._client.transport.retries import is_unparsable, is_version_on_create, own_conflict
from opkit._core.api.body import Raw, metadata, reference
from opkit._core.api.protocol import ClusterApi, is_optional_request
from opkit._core.api.resource import Resource
from opkit._runtime.cache.progress import version_number
from opkit._runtime.writer.adoption import (
    Adoption,
    AlreadyTaken,
    Decision,
    Owner,
    already_owned,
    controller_of,
    has_reference,
    has_same_name,
    without_owner,
)
from opkit._runtime.writer.collisions import is_validation_error
from opkit._runtime.writer.field_managers import applied_by
from opkit._runtime.writer.takeover import Applier, Takeover
from opkit.errors import AlreadyExists, ApiError, Conflict, Forbidden, NotFound

# An apply ignores the resource version when it creates the object, and conflicts if one exists.
_IF_ABSENT = {"resourceVersion": "1"}

_ATTEMPTS = 8

# Forgetting an uncached child costs two more requests at its next apply.
_MAX_REMEMBERED = 50_000


@dataclasses.dataclass(eq=False, slots=True)
class ApplyOwnership:
    """Describe the owner and the reconciled object on whose behalf a child is applied."""

    owner: Owner | None
    """The owner that the child's manifest names, if opkit knows it."""
    handled: str | None
    """
    The UID of the object being reconciled; `None` if there is none, or if the handler chose its own field manager.
    """
    is_complete: bool = False
    """Whether the manifest stands for the whole child, as in `cluster.sync`, and so replaces what created it."""
    with_nulls: Raw | None = None
    """The manifest before its unset fields were omitted, if it has any."""

    def may_stay_unowned(self, resource: Resource, cached: Sequence[Raw]) -> bool:
        """Return whether a cached child lacks its owner reference, and may not get it."""
        if self.owner is None or self.owner.adopts_any(resource) or not cached:
            return False
        return not self.owner.owns(cached[0])


@dataclasses.dataclass(eq=False, slots=True)
class ApplyPlan:
    """Describe one attempt to apply a child, given what is known about the stored one."""

    body: Raw
    precondition: Raw
    decision: Decision = Decision.KEEP
    live: Raw | None = None
    """The stored child, if it was read."""


def _is_field_conflict(error: ApiError) -> bool:
    return any(cause.get("reason") == "FieldManagerConflict" for cause in error.details.get("causes") or ())


class ChildWriter:
    """Create and apply child objects, without taking them away from another owner."""

    def __init__(
        self, cluster: ClusterApi, operator: str = "", controllers: Iterable[str] = (), installation: str | None = None
    ) -> None:
        self.adoption = Adoption(operator, installation)
        self.takeover = Takeover(cluster, operator, controllers)
        self._cluster = cluster
        self._creating = asyncio.Lock()
        self._applied: collections.OrderedDict[str, tuple[Raw, str]] = collections.OrderedDict()
        """By URL path: the precondition for each applied child object that is not cached, and its owner's UID."""
        self._forced: collections.OrderedDict[tuple[str, str], None] = collections.OrderedDict()
        """
        The children (by URL path) and field managers for which an apply with `force` has succeeded.

        The first such apply is tried without `force`, which would erase the evidence of a renamed field manager.
        """

    async def create(self, resource: Resource, body: Raw, namespace: str | None, *, manager: str | None) -> Raw:
        """Create a child. Raises `AlreadyExists`, which is also `AlreadyOwned` if it has another controller."""
        try:
            return await self._cluster.create(resource, body, namespace, manager=manager)
        except AlreadyExists as error:
            try:
                live = await self._get(resource, body) if metadata(body).get("name") else {}
            except ApiError:
                raise error from None
            if (other := controller_of(live)) is not None and not has_same_name(other, controller_of(body) or {}):
                raise already_owned(body, other, AlreadyTaken) from None
            raise

    async def apply(
        self,
        resource: Resource,
        body: Raw,
        claim: ApplyOwnership,
        cached: Sequence[Raw],
        *,
        manager: str,
        force: bool,
        fence: Callable[[], None],
        plan: ApplyPlan | None = None,
        entries: list[Raw] | None = None,
    ) -> Raw:
        """
        Server-side apply a child object. Raises `AlreadyOwned` if another object controls it.

        `fence` is called before each write, and raises if this replica is no longer the leader. `entries` are the
        child's cached `managedFields`, if they show an earlier apply of this manager.
        """
        meta = metadata(body)
        path = resource.path(meta.get("namespace"), meta["name"])
        # Force takes the conflicting fields from a former manager, and with them the evidence that it is ours.
        defers_force = force and claim.handled is not None and (path, manager) not in self._forced
        applier = Applier(resource, body, manager, claim.handled, claim.is_complete, fence, claim.with_nulls)
        # After the apply, nothing shows which of a creator's fields the handler has dropped.
        if entries is not None:
            needs_read = self.takeover.has_creator(applier, entries)
        else:
            needs_read = bool(cached) and claim.is_complete and defers_force
        if plan is None and not needs_read:
            plan = self._plan_from_cache(path, body, claim, cached)
        plan = plan or await self.plan(resource, body, claim, fence)
        if plan.live is not None and await self.takeover.from_predecessors(applier, plan.live):
            plan = await self.plan(resource, body, claim, fence)
        for tries_left in reversed(range(_ATTEMPTS)):
            fence()
            try:
                with self.adoption.reporting(plan.decision, body, claim.owner):
                    response = await self._send(resource, plan, manager, force and not defers_force, fence)
            except ApiError as error:
                if is_unparsable(error):
                    raise
                # Fields of a former manager can cause either: a conflict, or an invalid mix of old and new values.
                if not (error.status in (409, 422) or is_validation_error(error)) or own_conflict(error, body):
                    raise
                needs_force = defers_force and _is_field_conflict(error)
                try:
                    live = await self.read(resource, body, fence)
                except ApiError as failure:
                    is_expected = needs_force or (plan.precondition is _IF_ABSENT and error.status == 409)
                    raise failure if is_expected else error from None
                tried, plan = plan, await self._plan_for(resource, body, live, claim)
                is_taken = live is not None and await self.takeover.from_predecessors(applier, live)
                is_rejected = not tries_left and (error.status != 409 or _is_field_conflict(error))
                if needs_force and not is_taken:
                    defers_force = False
                elif live is not None and not is_taken and tries_left and is_validation_error(error):
                    is_ours = claim.owner is not None or applied_by(live, manager) is not None
                    may_remove = force and is_ours and plan.decision is not Decision.FOREIGN
                    read = functools.partial(self.read, resource, body, fence)
                    await self.takeover.of_collisions(applier, live, error, read, may_remove)
                    is_taken = True
                elif is_rejected or (plan.precondition == tried.precondition and not is_taken):
                    raise
                if is_taken:
                    plan = await self.plan(resource, body, claim, fence)
                continue
            if not await self.takeover.from_predecessors(applier, response):
                self._remember(path, response, claim.owner if not cached else None)
                if force and claim.handled is not None:
                    self._remember_forced(path, manager)
                return response
            plan = await self._plan_for(resource, body, response, claim)  # the next apply removes the dropped fields
        raise Conflict(f"{body.get('kind')} {reference(body)} keeps changing while it is applied")

    async def plan(self, resource: Resource, body: Raw, claim: ApplyOwnership, fence: Callable[[], None]) -> ApplyPlan:
        """Read a child, and plan its apply. Raises `AlreadyOwned`, or another `ApiError`."""
        return await self._plan_for(resource, body, await self.read(resource, body, fence), claim)

    async def _send(
        self, resource: Resource, plan: ApplyPlan, manager: str, force: bool, fence: Callable[[], None]
    ) -> Raw:
        """Send one server-side apply of a child, with the plan's precondition added to its metadata."""
        body, precondition = plan.body, plan.precondition
        meta = metadata(body)
        apply = functools.partial(
            self._cluster.apply, resource, meta["name"], meta.get("namespace"), manager=manager, force=force
        )
        try:
            return await apply({**body, "metadata": {**precondition, **meta}} if precondition else body)
        except ApiError as error:
            if precondition is not _IF_ABSENT or not is_version_on_create(error):
                raise
        # Kubernetes 1.20 rejects this precondition for Services. The lock replaces it within this process.
        async with self._creating:
            if await self.read(resource, body, fence) is not None:
                raise Conflict(f"{body.get('kind')} {reference(body)} was created by another request")
            fence()
            return await apply(body)

    def _plan_from_cache(self, path: str, body: Raw, claim: ApplyOwnership, cached: Sequence[Raw]) -> ApplyPlan | None:
        """Plan an apply from the cached or remembered child. Return `None` if the child must be read first."""
        if claim.owner is None:
            return ApplyPlan(body, {})
        wanted = claim.owner.reference
        if cached:
            # Anyone can copy a label, so only the `managedFields` of a remote child show that it is ours.
            is_ours = not claim.owner.is_remote and all(has_reference(raw, wanted) for raw in cached)
            return ApplyPlan(body, _pinned(max(cached, key=lambda raw: version_number(raw) or 0))) if is_ours else None
        if "resourceVersion" in metadata(body):
            return None  # it would replace our precondition
        if path not in self._applied:
            return ApplyPlan(body, _IF_ABSENT)
        precondition, owner = self._applied[path]
        return ApplyPlan(body, precondition) if owner == wanted["uid"] else None

    def _remember(self, path: str, child: Raw, owner: Owner | None) -> None:
        self._applied.pop(path, None)
        if owner is not None and metadata(child).get("uid"):
            # Without an owner, the next apply begins with a read.
            uid = owner.reference["uid"] if owner.owns(child) else ""
            self._applied[path] = (_pinned(child), uid)
            if len(self._applied) > _MAX_REMEMBERED:
                self._applied.popitem(last=False)

    def _remember_forced(self, path: str, manager: str) -> None:
        self._forced[path, manager] = None
        if len(self._forced) > _MAX_REMEMBERED:
            self._forced.popitem(last=False)

    async def _plan_for(self, resource: Resource, body: Raw, live: Raw | None, claim: ApplyOwnership) -> ApplyPlan:
        """Plan the apply of a child that was just read. Raises `AlreadyOwned`, or another `ApiError`."""
        if claim.owner is None:
            return ApplyPlan(body, {}, live=live)
        if live is None:
            return ApplyPlan(body, _IF_ABSENT)
        decision = await self.adoption.decide(resource, live, claim.owner)
        if decision in (Decision.OMIT, Decision.FOREIGN):
            body = without_owner(body, claim.owner, decision)
        return ApplyPlan(body, _pinned(live), decision, live)

    async def read(self, resource: Resource, body: Raw, fence: Callable[[], None]) -> Raw | None:
        """Return the current state of a child, or `None` if it does not exist."""
        try:
            try:
                return await self._get(resource, body)
            except Forbidden:
                # An apply must work with the patch permission alone. An empty patch returns the object unchanged.
                fence()
                return await self._cluster.patch(resource, metadata(body)["name"], metadata(body).get("namespace"), {})
        except NotFound:
            return None

    async def _get(self, resource: Resource, body: Raw) -> Raw:
        token = is_optional_request.set(True)
        try:
            return await self._cluster.get(resource, metadata(body)["name"], metadata(body).get("namespace"))
        finally:
            is_optional_request.reset(token)


def _pinned(raw: Raw) -> Raw:
    """
    Return the precondition that an object is exactly as known.

    The UID alone would let an apply restore an owner reference that was just removed, as in an orphan deletion.
    """
    return {field: value for field in ("uid", "resourceVersion") if (value := metadata(raw).get(field))}
