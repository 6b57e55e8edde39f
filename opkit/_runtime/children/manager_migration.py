"""
Edit a child's `managedFields`, so that the next apply removes fields that it otherwise could not.

These are the fields of a renamed controller, of the client that created or restored the child, and of a manual edit
that collides with the manifest. The apply then removes them and writes the manifest in one step, so the child is never
invalid or incomplete. See rules 7.16, 7.32 and 7.33 in docs/specification.md.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import dataclasses
import logging
from collections.abc import Awaitable, Callable, Iterable

from opkit._client.transport.retries import is_transient
from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.protocol import ClusterApi, PatchType
from opkit._core.api.resource import Resource
from opkit._kubemodel import field_sets
from opkit._kubemodel.field_sets import FieldPath
from opkit._runtime.children.collisions import Collisions, is_validation_error
from opkit._runtime.children.creators import without_creators
from opkit._runtime.children.decisions import DATA_KINDS
from opkit._runtime.children.owner_references import controlling_uid
from opkit._runtime.children.restorers import restorers_of, updaters_of, without_restorers
from opkit._runtime.writer.field_managers import (
    field_manager,
    former_managers,
    is_only_applied_by,
    is_only_writer,
    may_be_former,
    transferred,
    with_sole_owner,
)
from opkit._runtime.writer.no_op_applies import kind_model
from opkit.errors import ApiError, Conflict, Forbidden, NotFound

logger = logging.getLogger("opkit.objects")

# Seconds. A manager that returns after a takeover is still running, and must not be fought in a loop.
_TAKEOVER_INTERVAL = 300.0

# Attempts to write `managedFields` while a child's status keeps changing.
_TRIES = 5

# Admission puts the default class in place of an applied null. The applier then owns a value that it can never remove.
_STORAGE_CLASS = field_sets.path_of("spec", "storageClassName")


@dataclasses.dataclass(eq=False, slots=True)
class Applier:
    """Describe who applies which manifest."""

    resource: Resource
    body: Raw
    manager: str
    handled: str | None
    """The UID of the object being reconciled, unless the handler chose its own field manager."""
    is_complete: bool
    """Whether the manifest stands for the whole child."""
    fence: Callable[[], None]
    """A function to call before each write. It raises if this replica is no longer the leader."""
    with_nulls: Raw | None = None
    """The manifest before its unset fields were omitted, if it has any."""

    def controls(self, live: Raw) -> bool:
        """Return whether the reconciled object is a child's controller."""
        return self.handled is not None and controlling_uid(live) == self.handled


class ManagerMigration:
    """Move the fields of children from other field managers to the operator's."""

    def __init__(self, cluster: ClusterApi, operator: str = "", controllers: Iterable[str] = ()) -> None:
        self._cluster = cluster
        self._operator = operator
        self._current = {field_manager(operator, name) for name in controllers}
        self._reported: set[str] = set()
        self._taken: collections.OrderedDict[tuple[str, str], float] = collections.OrderedDict()
        """By child UID and field manager: when the manager last took the child's fields from an earlier name."""

    def note_manager(self, manager: str) -> None:
        """Record that a field manager is in use, so that it is not mistaken for a former one."""
        self._current.add(manager)

    def has_former_manager(self, body: Raw, handled: str | None, entries: list[Raw]) -> bool:
        """Return whether an apply would take over fields from a former field manager in these `managedFields`."""
        live = {"metadata": {"managedFields": entries}}
        return handled is not None and any(former_managers(live, body, handled, self._operator, self._current).values())

    def has_co_owner(self, applier: Applier, entries: list[Raw]) -> bool:
        """Return whether a child's creator or restorer shares fields with the applier in these `managedFields`."""
        live = {"metadata": {"managedFields": entries}}
        if is_only_writer(live, applier.manager):
            return False
        restorers = restorers_of(live, applier.body, applier.manager, self._operator)
        return bool(restorers) or self._without_creators(applier, live) is not None

    async def of_paths(self, applier: Applier, live: Raw, paths: list[FieldPath]) -> bool:
        """Take these fields from all other managers. Return whether the child has changed since it was read."""
        shared = [path for path in paths if not is_only_applied_by(live, path, applier.manager)]
        if shared:
            await self._write(applier, live, with_sole_owner(live, shared, applier.manager))
        return bool(shared)

    async def from_predecessors(self, applier: Applier, live: Raw, *, has_adopted: bool) -> bool:
        """Take a child's fields from those who wrote it before. Return whether it has changed since it was read."""
        if is_only_writer(live, applier.manager):
            return False
        if await self._from_former_managers(applier, live) or await self._from_restorers(applier, live, has_adopted):
            return True
        if (entries := self._without_creators(applier, live)) is None:
            return False
        if await self._write(applier, live, entries):
            what = (live.get("kind"), reference(live), applier.manager)
            logger.info("%s %s: %s has taken over from the field manager that created it.", *what)
        return True

    async def of_collisions(
        self, applier: Applier, live: Raw, error: ApiError, read: Callable[[], Awaitable[Raw | None]], may_remove: bool
    ) -> None:
        """Deal with the stored fields that make an apply invalid, or raise its error with their names."""
        meta, collisions = metadata(live), Collisions(live, applier.body, applier.manager)

        async def dry_run(patch: list[Raw]) -> ApiError | None:
            options: Raw = {"type": "json", "manager": applier.manager, "dry_run": True}
            applier.fence()
            try:
                await self._cluster.patch(applier.resource, meta["name"], meta.get("namespace"), patch, **options)
            except ApiError as failure:
                if is_transient(failure) and not is_validation_error(failure):
                    raise
                return failure
            return None

        unset = collisions.unset_in(applier.with_nulls) if applier.with_nulls is not None else []
        is_claim = applier.resource.kind_key == ("", "persistentvolumeclaims")
        if is_claim and _STORAGE_CLASS in unset and collisions.is_only_ours(_STORAGE_CLASS):
            if await self._write(applier, live, collisions.released(_STORAGE_CLASS)):
                logger.info("PersistentVolumeClaim %s keeps its storageClassName, which is immutable.", reference(live))
            return
        if (removals := collisions.emptying_patch(error)) and await dry_run(collisions.preview().patch) is None:
            pin = {"op": "replace", "path": "/metadata/resourceVersion", "value": meta.get("resourceVersion")}
            await self._patch(applier, live, [pin, *removals], "json")
            return
        paths, are_removable = await collisions.find(error, dry_run)
        # `None` asks for the removal, so a default needs no force.
        are_unset = all(path in unset for path in paths)
        may_remove = may_remove or (are_unset and not any(map(collisions.is_theirs, paths)))
        if not (may_remove and are_removable):
            raise collisions.explained(error, paths) from None
        # The search takes a while. Its result still holds if only the status has changed since.
        content = collisions.preview().patch
        for _ in range(_TRIES):
            if await self._write(applier, live, with_sole_owner(live, paths, applier.manager)):
                what = (live.get("kind"), reference(live), collisions.describe(paths))
                level = logging.INFO if are_unset else logging.WARNING
                logger.log(level, "%s %s: removing %s, which can't be combined with the handler's fields.", *what)
                return
            if (newer := await read()) is None or identity(newer) != identity(live):
                return
            live, collisions = newer, Collisions(newer, applier.body, applier.manager)
            if collisions.preview().patch != content:
                return

    async def _from_restorers(self, applier: Applier, live: Raw, has_adopted: bool) -> bool:
        restorers = restorers_of(live, applier.body, applier.manager, self._operator)
        if has_adopted:  # it may be a restored child without marks, as from `cluster.apply`
            restorers |= updaters_of(live) - self._current
        if not restorers:
            return False
        model = kind_model(applier.resource)
        if model.needs_schema:
            with contextlib.suppress(Forbidden, NotFound):
                model = kind_model(applier.resource, await self._cluster.schema(applier.resource))
        entries = without_restorers(live, applier.body, applier.manager, restorers, model.with_defaults)
        if entries is not None:
            await self._write(applier, live, entries)
        return entries is not None

    def _without_creators(self, applier: Applier, live: Raw) -> list[Raw] | None:
        def is_ours(name: str) -> bool:
            is_former = applier.handled is not None and may_be_former(name, self._operator, self._current)
            return is_former or name == applier.manager

        # In these kinds, a field that was never applied may be a generated password, or immutable.
        has_data = applier.resource.kind_key in DATA_KINDS or applier.resource.kind_key == ("", "secrets")
        inherits = applier.is_complete and not has_data and applier.controls(live)
        return without_creators(live, applier.body, applier.manager, applier.handled, is_ours, inherits=inherits)

    async def _from_former_managers(self, applier: Applier, live: Raw) -> bool:
        """Take a child's fields from earlier names of the manager. Return whether it has changed since it was read."""
        if applier.handled is None or not applier.controls(live):
            return False
        manager = applier.manager
        candidates = former_managers(live, applier.body, applier.handled, self._operator, self._current)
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
        if await self._write(applier, live, transferred(live, former, manager)):
            self._taken[meta["uid"], manager] = now
            logger.info("%s %s: moved the fields of the former field manager %s to %s.", *what, manager)
        return True

    async def _write(self, applier: Applier, live: Raw, entries: list[Raw]) -> bool:
        """Replace a child's `managedFields`. Return `False` if the child has changed since it was read."""
        patch = {"metadata": {"resourceVersion": metadata(live).get("resourceVersion"), "managedFields": entries}}
        return await self._patch(applier, live, patch, "merge")

    async def _patch(self, applier: Applier, live: Raw, patch: Raw | list[Raw], type: PatchType) -> bool:
        """Send a patch with a resource version. Return `False` if the child has changed since it was read."""
        meta = metadata(live)
        applier.fence()
        try:
            await self._cluster.patch(
                applier.resource, meta["name"], meta.get("namespace"), patch, type=type, manager=applier.manager
            )
        except (Conflict, NotFound):
            return False
        return True
