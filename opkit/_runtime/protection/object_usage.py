"""
Find out whether an object is in use, across all protected references of the operator (rule 13.26).

The caches can only make finalizers wait. A cleanup can't be undone, so it starts only after a list of the referrers.
"""

import collections
import dataclasses
from collections.abc import Iterator, Mapping, Sequence

from opkit._core.api.body import metadata
from opkit._core.api.owner_references import deleting_owner, is_deleted_by_finalizer
from opkit._core.api.protocol import ClusterApi, optional_request
from opkit._core.api.resource import TrackedResource
from opkit._core.api.watch import WatchOptions
from opkit._core.bounded_dict import BoundedDict
from opkit._runtime.cache.store import Store, first_body
from opkit._runtime.protection.usage_graph import Cycles, Node, in_use_finalizers, waiting_lineage
from opkit._runtime.writer.writer import Writer
from opkit.errors import ApiError
lazy from opkit._runtime.children.sync.cross_namespace import has_orphaned_anchor
lazy from opkit._runtime.protection.protector import Protector

# A worker does not see deletions, so the oldest holders are forgotten instead.
_REMEMBERED = 1_000


@dataclasses.dataclass(frozen=True, slots=True)
class Use:
    """Describe why an object's finalizers wait."""

    reason: str
    ends_with_event: bool = False
    """Whether the wait lasts until an in-use finalizer is removed from the object, which triggers a run."""


class ObjectUsage:
    """Combine the protectors of all kinds."""

    def __init__(self, operator: str, cluster: ClusterApi, writer: Writer) -> None:
        self.protectors: dict[tuple[str, str], list[Protector]] = collections.defaultdict(list)
        """The protectors of each referenced kind, by its API group and plural."""
        self.caches: list[tuple[TrackedResource, Mapping[WatchOptions, Store]]] = []
        self.cycles = Cycles(self._known_users, self._find)
        self._operator = operator
        self._cluster = cluster
        self._writer = writer
        self._holders: BoundedDict[str, Node] = BoundedDict(_REMEMBERED)
        """By the UID of an object with several uncached referrers: one of them, which is cheaper to get than a list."""

    async def find_use(self, target: Node) -> Use | None:
        """Return why an object's finalizers must wait, if they must. Raises `ApiError`."""
        held_by = in_use_finalizers(target.raw)
        if foreign := self._foreign_finalizers(target):
            return Use(f"another operator protects it with the finalizer {foreign[0]}", ends_with_event=True)
        for protector in self._protectors_of(target):
            for user in protector.cached_users(target.raw):
                if not waiting_lineage(user, target, self._find):
                    return Use(user.describe_use(), ends_with_event=bool(held_by))
        if (holder := self._holders.pop(target.uid, None)) and held_by and await self._is_unchanged(holder):
            self._holders[target.uid] = holder
            return Use(holder.describe_use())
        if users := await self._list_users(target):
            self._remember_holder(target, users)
            return await self._find_outside_use(target, users)
        return Use(f"it still has the finalizer {held_by[0]}", ends_with_event=True) if held_by else None

    def _remember_holder(self, target: Node, users: Sequence[Node]) -> None:
        # An owned referrer may turn out to be a descendant, which does not hold the target.
        known = [user for user in users if not user.has_unknown_references and deleting_owner(user.raw) is None]
        if len(known) > 1:
            # The middle one outlasts half of a mass deletion, in either direction.
            self._holders[target.uid] = known[len(known) // 2]

    async def _is_unchanged(self, user: Node) -> bool:
        """Return whether a listed referrer is unchanged on the API server."""
        try:
            with optional_request():  # a list decides instead, so RBAC need not allow this
                live = await self._writer.get_live(user.resource, user.raw)
        except ApiError:
            return False
        return metadata(live).get("resourceVersion") == metadata(user.raw).get("resourceVersion")

    async def _find_outside_use(self, target: Node, users: Sequence[Node]) -> Use | None:
        """Return a use by any object but the target's descendants, which can't be deleted before its finalizers run."""
        listed = {user.uid: user for user in users}
        pending = [(user, "it") for user in users]
        for user, used in pending:
            if self._foreign_finalizers(user) or not await self._is_deleted_after(user, target, listed):
                return Use(user.describe_use(used))
            for indirect in await self._list_users(user):
                if indirect.uid not in listed:
                    listed[indirect.uid] = indirect
                    pending.append((indirect, f"{user}, which uses it"))
        return None

    async def _is_deleted_after(self, user: Node, target: Node, listed: Mapping[str, Node]) -> bool:
        lineage = waiting_lineage(user, target, lambda uid: listed.get(uid) or self._find(uid))
        owners = {
            owner.uid: Node(owner.resource, await self._writer.get_live(owner.resource, owner.raw))
            for owner in lineage[1:]
        }
        if not (lineage := waiting_lineage(user, target, owners.get)):
            return False
        if not is_deleted_by_finalizer(lineage[-1].raw) or not metadata(target.raw).get("namespace"):
            return True
        return not await has_orphaned_anchor(self._cluster, self._writer, self._operator, target.raw)

    def _protectors_of(self, node: Node) -> Sequence[Protector]:
        return self.protectors.get(node.resource.kind_key, ())

    def _foreign_finalizers(self, node: Node) -> list[str]:
        own = {name for protector in self._protectors_of(node) for name in protector.present(node.raw)}
        return [name for name in in_use_finalizers(node.raw) if name not in own]

    def _known_users(self, node: Node) -> Iterator[Node]:
        return (user for protector in self._protectors_of(node) for user in protector.known_users(node.raw))

    async def _list_users(self, node: Node) -> list[Node]:
        return [user for protector in self._protectors_of(node) for user in await protector.list_users(node.raw)]

    def _find(self, uid: str) -> Node | None:
        for resource, stores in self.caches:
            if (raw := first_body(stores.values(), uid)) is not None:
                return Node(resource.current, raw)
        return None
