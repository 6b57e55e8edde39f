"""
Create and apply child objects without taking them from another owner, and adopt the fields of renamed field managers.

All objects of a controller share one field manager, so the server would let an apply replace a child's owner reference.
Each apply with an owner therefore carries a precondition, and the child is read only if that fails. See rules 7.15 and
7.16 in docs/reference/guarantees.md.
"""

from __future__ import annotations

import asyncio
import collections
import dataclasses
import functools
import logging
from collections.abc import Callable, Iterable, Sequence

from opkit._client.transport.retries import is_version_on_create, own_conflict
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
from opkit._runtime.writer.field_managers import field_manager, former_managers, transferred
from opkit.errors import AlreadyExists, ApiError, Conflict, Forbidden, NotFound

logger = logging.getLogger("opkit.objects")

# An apply ignores the resource version when it creates the object, and conflicts if one exists.
_IF_ABSENT = {"resourceVersion": "1"}

_ATTEMPTS = 6

# Forgetting an uncached child costs two more requests at its next apply.
_MAX_REMEMBERED = 50_000

# Seconds. A manager that returns after a takeover is still running, and must not be fought in a loop.
_TAKEOVER_INTERVAL = 300.0


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class ApplyOwnership:
    """Describe the owner and the reconciled object on whose behalf a child is applied."""

    owner: Owner | None
    """The owner that the child's manifest names, if opkit knows it."""
    handled: str | None
    """
    The UID of the object being reconciled; `None` if there is none, or if the handler chose its own field manager.
    """

    def may_stay_unowned(self, resource: Resource, cached: Sequence[Raw]) -> bool:
        """Return whether a cached child lacks its owner reference, and may not get it."""
        if self.owner is None or self.owner.adopts_any(resource) or not cached:
            return False
        return not has_reference(cached[0], self.owner.reference)


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class ApplyPlan:
    """Describe one attempt to apply a child, given what is known about the stored one."""

    body: Raw
    precondition: Raw
    decision: Decision = Decision.KEEP
    live: Raw | None = None
    """The stored child, if it was read."""


def _is_controlled(raw: Raw, uid: str | None) -> bool:
    return (controller := controller_of(raw)) is not None and controller.get("uid") == uid


def _is_field_conflict(error: ApiError) -> bool:
    return any(cause.get("reason") == "FieldManagerConflict" for cause in error.details.get("causes") or ())


class ChildWriter:
    """Create and apply child objects, without taking them away from another owner."""

    def __init__(
        self, cluster: ClusterApi, operator: str = "", controllers: Iterable[str] = (), installation: str | None = None
    ) -> None:
        self.adoption = Adoption(operator, installation)
        self._cluster = cluster
        self._operator = operator
        self._current = {field_manager(operator, name) for name in controllers}
        self._reported: set[str] = set()
        self._creating = asyncio.Lock()
        self._applied: collections.OrderedDict[str, tuple[Raw, str]] = collections.OrderedDict()
        """By URL path: the precondition for each applied child object that is not cached, and its owner's UID."""
        self._forced: collections.OrderedDict[tuple[str, str], None] = collections.OrderedDict()
        """
        The children (by URL path) and field managers for which an apply with `force` has succeeded.

        The first such apply is tried without `force`, which would erase the evidence of a renamed field manager.
        """
        self._taken: collections.OrderedDict[tuple[str, str], float] = collections.OrderedDict()
        """
        By child UID and field manager: when the manager last adopted the child's fields from an earlier name of itself.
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
    ) -> Raw:
        """
        Server-side apply a child object. Raises `AlreadyOwned` if another object controls it.

        `fence` is called before each write, and raises if this replica is no longer the leader.
        """
        meta = metadata(body)
        path = resource.path(meta.get("namespace"), meta["name"])
        plan = plan or self._plan_from_cache(path, body, claim, cached) or await self.plan(resource, body, claim, fence)
        # Force takes the conflicting fields from a former manager, and with them the evidence that it is ours.
        defers_force = force and claim.handled is not None and (path, manager) not in self._forced
        for tries_left in reversed(range(_ATTEMPTS)):
            fence()
            try:
                with self.adoption.reporting(plan.decision, body, claim.owner):
                    response = await self._send(resource, plan, manager, force and not defers_force, fence)
            except ApiError as error:
                # Fields of a former manager can cause either: a conflict, or an invalid mix of old and new values.
                if error.status not in (409, 422) or own_conflict(error, body):
                    raise
                needs_force = defers_force and _is_field_conflict(error)
                try:
                    live = await self._read(resource, body, fence)
                except ApiError as failure:
                    is_expected = needs_force or (plan.precondition is _IF_ABSENT and error.status == 409)
                    raise failure if is_expected else error from None
                tried, plan = plan, await self._plan_for(resource, body, live, claim)
                is_taken = live is not None and await self._take_over(resource, live, body, claim, manager, fence)
                is_rejected = not tries_left and (error.status == 422 or _is_field_conflict(error))
                if needs_force and not is_taken:
                    defers_force = False
                elif is_rejected or (plan.precondition == tried.precondition and not is_taken):
                    raise
                continue
            if not await self._take_over(resource, response, body, claim, manager, fence):
                self._remember(path, response, claim.owner if not cached else None)
                if force and claim.handled is not None:
                    self._remember_forced(path, manager)
                return response
            plan = await self._plan_for(resource, body, response, claim)  # the next apply removes the dropped fields
        raise Conflict(f"{body.get('kind')} {reference(body)} keeps changing while it is applied")

    async def plan(self, resource: Resource, body: Raw, claim: ApplyOwnership, fence: Callable[[], None]) -> ApplyPlan:
        """Read a child, and plan its apply. Raises `AlreadyOwned`, or another `ApiError`."""
        return await self._plan_for(resource, body, await self._read(resource, body, fence), claim)

    def has_former_manager(self, body: Raw, claim: ApplyOwnership, entries: list[Raw]) -> bool:
        """Return whether an apply would take over fields from a former field manager in these `managedFields`."""
        if claim.handled is None:
            return False
        live = {"metadata": {"managedFields": entries}}
        return any(former_managers(live, body, claim.handled, self._operator, self._current).values())

    def note_manager(self, manager: str) -> None:
        """Record that a field manager is in use, so that it is not mistaken for a former one."""
        self._current.add(manager)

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
            if await self._read(resource, body, fence) is not None:
                raise Conflict(f"{body.get('kind')} {reference(body)} was created by another request")
            fence()
            return await apply(body)

    def _plan_from_cache(self, path: str, body: Raw, claim: ApplyOwnership, cached: Sequence[Raw]) -> ApplyPlan | None:
        """Plan an apply from the cached or remembered child. Return `None` if the child must be read first."""
        if claim.owner is None:
            return ApplyPlan(body, {})
        wanted = claim.owner.reference
        if cached:
            is_ours = all(has_reference(raw, wanted) for raw in cached)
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
            uid = owner.reference["uid"] if has_reference(child, owner.reference) else ""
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
            return ApplyPlan(body, {})
        if live is None:
            return ApplyPlan(body, _IF_ABSENT)
        decision = await self.adoption.decide(resource, live, claim.owner)
        if decision in (Decision.OMIT, Decision.FOREIGN):
            body = without_owner(body, claim.owner, decision)
        return ApplyPlan(body, _pinned(live), decision, live)

    async def _take_over(
        self, resource: Resource, live: Raw, body: Raw, claim: ApplyOwnership, manager: str, fence: Callable[[], None]
    ) -> bool:
        """
        Move a child's fields to `manager` from field managers that are earlier names of it, as after a handler's
        rename.

        Return whether the apply must be sent again.
        """
        if claim.handled is None or not _is_controlled(live, claim.handled):
            return False
        candidates = former_managers(live, body, claim.handled, self._operator, self._current)
        former = [name for name, is_ours in candidates.items() if is_ours]
        for name in sorted(candidates.keys() - former - self._reported):
            self._reported.add(name)
            logger.warning(
                "%s %s: the fields of the field manager %s are kept, because it may belong to another operator. If it "
                "is a former name of %s, remove its obsolete fields with kubectl edit.",
                live.get("kind"),
                reference(live),
                name,
                manager,
            )
        if not former:
            return False
        meta, now = metadata(live), asyncio.get_running_loop().time()
        what = (live.get("kind"), reference(live), ", ".join(former))
        while self._taken and now - next(iter(self._taken.values())) > _TAKEOVER_INTERVAL:
            self._taken.popitem(last=False)
        if (meta["uid"], manager) in self._taken:
            logger.warning(
                "%s %s: the field manager %s is still in use. If it belongs to another operator, give each operator "
                "its own settings.name.",
                *what,
            )
            return False
        entries = transferred(live, former, manager)
        patch = {"metadata": {"resourceVersion": meta.get("resourceVersion"), "managedFields": entries}}
        fence()
        try:
            await self._cluster.patch(resource, meta["name"], meta.get("namespace"), patch, manager=manager)
        except (Conflict, NotFound):
            return True
        self._taken[meta["uid"], manager] = now
        logger.info("%s %s: moved the fields of the former field manager %s to %s.", *what, manager)
        return True

    async def _read(self, resource: Resource, body: Raw, fence: Callable[[], None]) -> Raw | None:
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
