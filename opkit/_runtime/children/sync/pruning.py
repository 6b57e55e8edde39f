"""
Delete the children that `cluster.sync` no longer lists (rules 13.15 and 13.21).

The cache only proposes children. A deletion can't be undone, so the child and then its owner are read from the API
server first, and the request names the child's resource version.
"""

import dataclasses
import math
from collections.abc import Collection, Container

from opkit._core.api.body import Raw, identity, is_deleting, metadata, reference
from opkit._core.api.children import DATA_KINDS, obsolete_label_value
from opkit._core.api.marks import GROUP_LABEL
from opkit._core.api.resource import Resource
from opkit._core.api.watch import cached_metadata
from opkit._core.config.operator_name import is_assigned
from opkit._logging import get_logger
from opkit._runtime.children import writes
from opkit._runtime.children.call import ObjectCall
from opkit._runtime.children.owner_changes import has_changed
from opkit._runtime.children.reports import describe
from opkit._runtime.children.rules.decisions import (
    PruneAction,
    PruneContext,
    decide_prune,
    decide_unshared,
    is_pruned_only_in_tests,
)
from opkit._runtime.children.rules.manifests import ChildKey, key_of
from opkit._runtime.children.rules.marks import Marks, is_retained_by_policy, read_marks
from opkit._runtime.children.state import Relabeled
from opkit._runtime.writer.writer import ObjectGone
from opkit.errors import ApiError, Conflict, NotFound, NotSynced, is_not_leading
lazy from opkit._runtime.children.sync.cross_namespace import CrossNamespaceChildren, Failures, lacks_namespace

logger = get_logger("opkit.objects")

# Attempts to delete a child that keeps changing.
_TRIES = 4

# Seconds for another operator with the same name to claim a child that was marked as obsolete.
_CLAIM_PERIOD = 5.0

# Seconds until the next run if the owner has changed. The delay doubles for as long as that repeats.
_FIRST_DELAY = 1.0
_LONGEST_DELAY = 300.0

_MAX_NAMED = 5

_Names = Collection[tuple[str | None, str]]


class _OwnerChanged(Exception):
    """Stop pruning, because the handler's list may be outdated, or the user keeps the children."""


def _must_wait(resource: Resource, child: Raw, failures: Failures, write_errors: Collection[ApiError]) -> bool:
    """Return whether an unlisted child stays, because one that was not written may be meant to replace it."""
    if failures.blocks(child):
        return True
    if resource.kind_key in DATA_KINDS:
        return bool(write_errors)
    # A namespace may never come back, and the child may be a revoked role binding.
    return not resource.namespaced and not all(map(lacks_namespace, write_errors))


@dataclasses.dataclass(eq=False, slots=True)
class Pruner:
    call: ObjectCall
    label: str
    listed: Container[ChildKey]
    _referenced: dict[Resource, _Names | None] = dataclasses.field(default_factory=dict, init=False)
    """The names that the owner refers to, as collected since the last request."""

    async def unlisted(self) -> list[tuple[Resource, Raw]]:
        # Of all groups, because `opkit/keep` applies to each.
        found = await self.call.controller.secondaries.children(self.call.handler, self.call.raw, GROUP_LABEL)
        if relabeled := self.call.state.relabeled.get(self.call.uid):
            found = [*((entry.resource, entry.child) for entry in relabeled.values()), *found]
        unlisted = {identity(raw): (kind, raw) for kind, raw in found if key_of(kind, raw) not in self.listed}
        return sorted(unlisted.values(), key=lambda pair: (pair[0].kind_name, reference(pair[1])))

    async def obsolete(self) -> list[tuple[Resource, Raw]]:
        """Return the children that pruning would delete, unless something else turns out to need them."""
        unlisted = await self.unlisted()
        return [pair for pair in unlisted if decide_unshared(*self._evidence(*pair)) is PruneAction.DELETE]

    async def name_waiting(self, error: ApiError, failures: Failures | None) -> None:
        """Name the children that an error keeps from being pruned: all, or those that the `failures` block."""
        if not error.status or is_not_leading(error):
            return  # a request for the children would fail too
        try:
            obsolete = await self.obsolete()
        except ApiError, NotSynced:
            return
        names = [
            f"{resource.kind} {reference(raw)}"
            for resource, raw in obsolete
            if failures is None or _must_wait(resource, raw, failures, failures.errors.values())
        ]
        if names:
            more = f" and {len(names) - _MAX_NAMED} more" if len(names) > _MAX_NAMED else ""
            waiting = f"{', '.join(names[:_MAX_NAMED])}{more}"
            error.message = f"{error.message.rstrip('. ')}. Waiting to be pruned once this succeeds: {waiting}"

    def _evidence(self, resource: Resource, child: Raw) -> tuple[Marks, PruneContext]:
        state = self.call.state
        marks = read_marks(child, state.author.operator, self.call.raw)
        # No operator reconciles a terminating object, or could claim its child.
        may_be_claimed = state.has_name_conflict or not is_deleting(self.call.raw)
        return marks, PruneContext(
            group=self.label,
            installation=state.author.installation,
            other_controllers=self.call.other_controllers(marks),
            holds_data=resource.kind_key in DATA_KINDS,
            is_retained_by_policy=is_retained_by_policy(resource, child, self.call.raw),
            may_be_shared=state.has_default_name and may_be_claimed and not state.was_synced(child),
            is_only_operator=state.switches.is_only_operator,
            is_exempt=is_deleting(child) or key_of(resource, child) in self.listed,
        )

    async def prune(self, failures: Failures | None) -> None:
        """Delete the group's unlisted children, as far as that is certainly safe. Raises `ApiError`."""
        write_errors = [] if failures is None else list(failures.errors.values())
        for resource, cached in await self.unlisted():
            if failures is not None and _must_wait(resource, cached, failures, write_errors):
                continue
            try:
                await self._prune_cached(resource, cached)
            except _OwnerChanged:
                return
            except ApiError as error:
                if failures is None:
                    raise
                failures.add(cached, error)
        self.call.state.postponed.pop((self.call.uid, self.label), None)

    def _referenced_names(self, resource: Resource) -> _Names | None:
        if resource not in self._referenced:
            self._referenced[resource] = self.call.controller.secondaries.referenced(self.call.raw, resource)
        return self._referenced[resource]

    async def _prune_cached(self, resource: Resource, cached: Raw) -> None:
        """Read and prune a child if the cache proposes that, and again if it changes between the two."""
        state = self.call.state
        marks, context = self._evidence(resource, cached)
        if decide_prune(marks, context) is PruneAction.IGNORE or (names := self._referenced_names(resource)) is None:
            return
        is_referred_to = (metadata(cached).get("namespace"), metadata(cached)["name"]) in names
        context.is_referred_to = is_referred_to
        action = decide_prune(marks, context)
        if not action.is_write or (action is PruneAction.RELABEL and state.has_name_conflict):
            state.reports.unlisted(action, cached, marks, self.call.raw, state.author.installation)
            return
        self._referenced.clear()  # references that depend on other objects can change during a request
        for tries_left in reversed(range(_TRIES)):
            try:
                await self._prune_live(resource, await self.call.writer.get_live(resource, cached), is_referred_to)
                return
            except ObjectGone:
                state.pop_relabeled(self.call.raw, cached)
                return
            except NotFound, Conflict:
                if not tries_left:
                    raise

    async def _prune_live(self, resource: Resource, live: Raw, is_referred_to: bool) -> None:
        state = self.call.state
        marks, context = self._evidence(resource, live)
        context.is_referred_to = is_referred_to
        action = decide_prune(marks, context)
        unshared_action = decide_unshared(marks, context)
        if unshared_action.is_write:
            await self._check_owner()
        if is_assigned(state.author.operator) and is_pruned_only_in_tests(marks, context):
            logger.warning(
                "This test prunes %s, which an operator named opkit keeps unless it has OPKIT_INSTALLATION. "
                "To test that, pass production_pruning=True.",
                describe(live),
            )
        if action is PruneAction.RELABEL:
            if await self._relabel(resource, live, marks) > 0:
                return
            action = unshared_action
        await writes.prune(self.call, resource, live, self.call.raw, action, marks)
        state.pop_relabeled(self.call.raw, live)
        if action.is_write:
            state.synced.pop(hash(identity(live)), None)

    async def _check_owner(self) -> None:
        """Raise `_OwnerChanged` unless the handler saw the current object. An older one could lack a wanted child."""
        call = self.call
        try:
            live = await call.refresh()
        except ObjectGone:
            raise _OwnerChanged from None
        if is_deleting(live) and await CrossNamespaceChildren(call).read_propagation(live) == "orphan":
            raise _OwnerChanged
        key = (identity(live), self.label)
        count = self.call.state.postponed.get(key, 0)
        if not has_changed(call.raw, call.own_writes, live, postponements=count):
            return
        self.call.state.postponed[key] = count + 1
        logger.info("Not pruning the children of %s yet, because it has changed during the run.", reference(live))
        call.requeue(min(_FIRST_DELAY * 2 ** min(count, 20), _LONGEST_DELAY))
        raise _OwnerChanged

    async def _relabel(self, resource: Resource, live: Raw, marks: Marks) -> float:
        """Label a child as obsolete, and return the seconds that another operator still has to restore its label."""
        state = self.call.state
        owner = self.call.raw
        generation = metadata(owner).get("generation")
        if marks.group == self.label:
            if (earlier := state.pop_relabeled(owner, live)) and earlier.owner_generation == generation:
                self._record_name_conflict(live)
                return math.inf
            await writes.patch_metadata(
                self.call, resource, live, {"labels": {GROUP_LABEL: obsolete_label_value(self.label)}}
            )
        children = state.relabeled.get(identity(owner), {})
        state.relabeled[identity(owner)] = children
        entry = Relabeled(resource, cached_metadata(live), state.now() + _CLAIM_PERIOD, generation)
        if (remaining := children.setdefault(identity(live), entry).due - state.now()) > 0:
            self.call.requeue(remaining)
        return remaining

    def _record_name_conflict(self, live: Raw) -> None:
        if not self.call.state.has_name_conflict:
            self.call.state.has_name_conflict = True
            logger.warning(
                "Another operator with the default name also syncs children of %s, such as %s %s. From now on, this "
                "process prunes only the children that it has synced itself. Give each operator its own "
                "OPKIT_INSTALLATION, or a new one its own settings.name.",
                reference(self.call.raw),
                live.get("kind"),
                reference(live),
            )
