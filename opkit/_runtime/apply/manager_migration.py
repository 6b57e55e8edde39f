"""
Edit a child's `managedFields`, so that the next apply removes fields that it otherwise could not.

These are the fields of a renamed controller, and of the client that created or restored the child. The apply then
removes them and writes the manifest in one step, so the child is never invalid or incomplete (rules 7.16 and 7.32).
"""

import asyncio
import collections
from collections.abc import Iterable

from opkit._core.api.body import Raw, metadata, reference
from opkit._core.api.children import DATA_KINDS
from opkit._kubemodel.field_sets import FieldPath
from opkit._logging import get_logger
from opkit._runtime.apply.predecessors import restorers_of, updaters_of, without_creators, without_restorers
from opkit._runtime.apply.request import ApplyRequest, write_managed_fields
from opkit._runtime.writer.field_managers import (
    field_manager,
    former_managers,
    is_only_applied_by,
    may_be_former,
    transferred,
    with_sole_owner,
)
from opkit._runtime.writer.outages import Outages
from opkit.errors import ApiError, Forbidden, NotFound
lazy from opkit._runtime.apply.apply_comparison import KindModel

logger = get_logger("opkit.objects")

# Seconds. A manager that returns after a takeover is still running, and must not be fought in a loop.
_TAKEOVER_INTERVAL = 300.0


class ManagerMigration:
    """Move the fields of children from other field managers to the operator's."""

    def __init__(self, operator: str = "", controllers: Iterable[str] = ()) -> None:
        self._operator = operator
        self.current = {field_manager(operator, name) for name in controllers}
        """The field managers in use, which must not be mistaken for former ones."""
        self._schema_outages = Outages()
        self._reported: set[str] = set()
        self._taken: collections.OrderedDict[tuple[str, str], float] = collections.OrderedDict()
        """By child UID and field manager: when the manager last took the child's fields from an earlier name."""

    def forget(self, uid: str, manager: str) -> None:
        self._taken.pop((uid, manager), None)

    def has_former_manager(self, body: Raw, handled: str | None, entries: list[Raw]) -> bool:
        """Return whether an apply would take over fields from a former field manager in these `managedFields`."""
        live = {"metadata": {"managedFields": entries}}
        return handled is not None and any(former_managers(live, body, handled, self._operator, self.current).values())

    def may_have_former_manager(self, entries: list[Raw]) -> bool:
        """Return `False` if `has_former_manager` is false for any apply to an object with these `managedFields`."""
        return any(may_be_former(str(entry.get("manager")), self._operator, self.current) for entry in entries)

    def has_co_owner(self, request: ApplyRequest, entries: list[Raw]) -> bool:
        """Return whether a child's creator or restorer shares fields with the applier in these `managedFields`."""
        live = {"metadata": {"managedFields": entries}}
        restorers = restorers_of(live, request.body, request.manager, self._operator)
        return bool(restorers) or self._without_creators(request, live) is not None

    async def of_paths(self, request: ApplyRequest, live: Raw, paths: Iterable[FieldPath]) -> bool:
        """Take these fields from all other managers. Return whether the child has changed since it was read."""
        shared = [path for path in paths if not is_only_applied_by(live, path, request.manager)]
        if shared:
            await write_managed_fields(request, live, with_sole_owner(live, shared, request.manager))
        return bool(shared)

    async def from_predecessors(self, request: ApplyRequest, live: Raw, *, has_adopted: bool) -> bool:
        """Take a child's fields from those who wrote it before. Return whether it has changed since it was read."""
        if await self._from_former_managers(request, live) or await self._from_restorers(request, live, has_adopted):
            return True
        if (entries := self._without_creators(request, live)) is None:
            return False
        if await write_managed_fields(request, live, entries):
            what = (live.get("kind"), reference(live), request.manager)
            logger.info("%s %s: %s has taken over from the field manager that created it.", *what)
        return True

    async def _from_restorers(self, request: ApplyRequest, live: Raw, has_adopted: bool) -> bool:
        restorers = restorers_of(live, request.body, request.manager, self._operator)
        if has_adopted:  # it may be a restored child without marks, as from `cluster.apply`
            restorers |= updaters_of(live) - self.current
        if not restorers:
            return False
        model = KindModel(request.resource)
        if model.needs_schema:
            # A later run could not tell that the child was adopted, and would take no fields at all.
            model = KindModel(request.resource, await self._read_schema(request, may_wait=not has_adopted))
        entries = without_restorers(live, request.body, request.manager, restorers, model.with_defaults)
        if entries is not None:
            await write_managed_fields(request, live, entries)
        return entries is not None

    async def _read_schema(self, request: ApplyRequest, *, may_wait: bool) -> Raw | None:
        """Return a kind's schema, or `None` if the server has none to give. A restorer then keeps the defaults."""
        resource = request.resource
        try:
            schema = await request.writer.server.schema(resource)
        except (Forbidden, NotFound) as error:
            self._schema_outages.note_failure(resource)
            if may_wait and not self._schema_outages.is_lasting(resource):
                # A handler would take NotFound for a missing CRD.
                message = f"can't read the OpenAPI schema of {resource} to take over a restored child: {error}"
                raise ApiError(message, status=503, reason="DiscoveryFailed") from error
            return None
        self._schema_outages.note_success(resource)
        return schema

    def _without_creators(self, request: ApplyRequest, live: Raw) -> list[Raw] | None:
        def is_ours(name: str) -> bool:
            is_former = request.handled is not None and may_be_former(name, self._operator, self.current)
            return is_former or name == request.manager

        # In these kinds, a field that was never applied may be a generated password, or immutable.
        has_data = request.resource.kind_key in DATA_KINDS or request.resource.kind_key == ("", "secrets")
        inherits = request.is_complete and not has_data and request.controls(live)
        return without_creators(live, request.body, request.manager, request.handled, is_ours, inherits=inherits)

    async def _from_former_managers(self, request: ApplyRequest, live: Raw) -> bool:
        """Take a child's fields from earlier names of the manager. Return whether it has changed since it was read."""
        if request.handled is None or not request.controls(live):
            return False
        manager = request.manager
        candidates = former_managers(live, request.body, request.handled, self._operator, self.current)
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
        if await write_managed_fields(request, live, transferred(live, former, manager)):
            self._taken[meta["uid"], manager] = now
            logger.info("%s %s: moved the fields of the former field manager %s to %s.", *what, manager)
        return True
