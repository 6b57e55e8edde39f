"""Release and repair children as their watch shows them, whatever the state of their owners is (rule 7.39)."""

import dataclasses
from collections.abc import Callable, Iterator
from typing import NamedTuple

from opkit._core.api.body import Raw, identity, is_deleting, metadata
from opkit._core.api.marks import KEEP_ANNOTATION, PARTS
from opkit._core.api.protocol import ClusterApi, is_optional_request
from opkit._core.api.resource import TrackedResource
from opkit._core.api.tool_marks import LEFT_OUT
from opkit._core.reconcile.triggers import Trigger
from opkit._core.safe_text import escape_line
from opkit._logging import get_logger
from opkit._runtime.cache.progress import UNKNOWN
from opkit._runtime.cache.store import Change, ChangeType, Store
from opkit._runtime.children.reports import describe
from opkit._runtime.children.rules.marks import HELM_POLICY_ANNOTATION, Marks, is_retained_by_policy, read_marks
from opkit._runtime.children.state import ChildrenState
from opkit._runtime.resource.selection import ControllerSelector
from opkit._runtime.writer.writer import Writer, version_of
from opkit._workqueue.coordinator import ControllerQueue, Coordinator
from opkit._workqueue.queue import InMemoryQueue
from opkit._workqueue.requests import RESYNC_ONLY, Request
from opkit.errors import ApiError, Conflict, Forbidden, NotFound
lazy from opkit._runtime.children.keeping import is_on_record, needed_changes, owners_of, presumed_owner

logger = get_logger("opkit.objects")

# The space keeps a key distinct from UIDs, so a child's own reconcile does not delay it.
_KEY_PREFIX = "keeping "
_WAIT_PREFIX = "terminating "

# Seconds for which a handler may leave its finalizer on a terminating child without a warning.
_LONG_TERMINATION = 60.0

# After this many patches of one child, the next waits for the end of the period, because another client undoes them.
_MAX_PATCHES = 5
_PERIOD = 60.0

# Seconds until the first retry. The delay doubles up to the period.
_FIRST_RETRY = 0.1

_SIGNS = (("annotations", KEEP_ANNOTATION), ("annotations", HELM_POLICY_ANNOTATION), *LEFT_OUT)


def _may_be_at_risk(child: Raw) -> bool:
    """Return `False` for an ordinary child. This runs for each event."""
    meta = child["metadata"]
    for part, key in _SIGNS:
        if key in (meta.get(part) or ()):
            return True
    return "finalizers" in meta or "ownerReferences" not in meta


class _Repairs(NamedTuple):
    declined: list[Raw] | None = None
    """The changes that the cache has proposed, and that `managedFields` has ruled out."""
    times: tuple[float, ...] = ()
    """When the last patches were sent."""


@dataclasses.dataclass(eq=False, slots=True)
class Keeper:
    """Patch the children in one watch of a controller's `owns=`."""

    resource: TrackedResource
    store: Store
    coordinator: Coordinator
    """That of the children's kind, because hanging handlers may occupy all workers of the owners'."""
    owner_resource: TrackedResource
    selector: ControllerSelector
    is_in_shards: Callable[[Raw], bool]
    server: ClusterApi
    writer: Writer
    state: ChildrenState
    _queue: ControllerQueue | None = None
    _without_owner: dict[str, str | None] = dataclasses.field(default_factory=dict)
    """By a child's UID: the namespace of an owner that was not cached."""
    _repairs: dict[str, _Repairs] = dataclasses.field(default_factory=dict)
    """By UID, only for the few children that have been read for a repair."""

    def on_change(self, change: Change) -> None:
        if change.type is ChangeType.DELETED:
            self._without_owner.pop(change.uid, None)
            self._repairs.pop(change.uid, None)
        elif change.uid not in self.store.unrelated and _may_be_at_risk(change.body):
            self._check(change.uid)

    def on_owners_listed(self, namespace: str | None) -> None:
        """Check the children that were listed before their owners."""
        for uid in [uid for uid, awaited in self._without_owner.items() if namespace in (None, awaited)]:
            del self._without_owner[uid]
            self._check(uid)

    def check_all(self) -> None:
        """Check every cached child, because another replica may have left work undone."""
        for uid in self.store:
            self._check(uid)

    def close(self) -> None:
        if self._queue is not None:
            self.coordinator.leave(self._queue)

    def _check(self, uid: str) -> None:
        if self._proposed(uid):
            self._add(Request(_KEY_PREFIX + uid, self.state.now(), frozenset({Trigger.SECONDARY})))
        if self._blocking(uid):
            self._add(Request(_WAIT_PREFIX + uid, self.state.now() + _LONG_TERMINATION, RESYNC_ONLY))

    def _add(self, request: Request) -> None:
        if self._queue is None:  # most operators never need it, and each queue slows the coordinator down
            self._queue = ControllerQueue("keeping of children", InMemoryQueue(), self._serve, urgent=True)
            self.coordinator.join(self._queue)
        self.coordinator.add(self._queue, request)

    def _blocking(self, uid: str) -> list[str]:
        """Return the owners' finalizers that keep a cached child terminating."""
        if (child := self.store.get(uid)) is None or not is_deleting(child):
            return []
        return [name for owner, _ in self._owners(child) for name in self.state.finalizers.unhandled(child, owner)]

    def _proposed(self, uid: str) -> list[Raw]:
        """Return the changes that a cached child seems to need."""
        if (child := self.store.get(uid)) is None or not _may_be_at_risk(child):
            return []
        proposed = []
        for named, cached in self._owners(child):
            if cached is None:
                self._without_owner[uid] = metadata(named)["namespace"]
            if changes := self._decide(child, named, cached, is_cached=True)[1]:
                proposed.append(changes)
        return [] if proposed == self._repairs.get(uid, _Repairs()).declined else proposed

    def _owners(self, child: Raw) -> Iterator[tuple[Raw, Raw | None]]:
        """Yield each owner as a child names it, and the cached object with that name. Skip other replicas' owners."""
        for named in owners_of(child, self.state.author.operator, self.owner_resource.current):
            cached = self.selector.store.find(metadata(named)["name"], metadata(named)["namespace"])
            if cached is None or self.is_in_shards(cached):
                yield named, cached

    def _decide(self, child: Raw, named: Raw, stored: Raw | None, *, is_cached: bool) -> tuple[Marks, Raw]:
        """Return a child's marks for one owner, and the changes that it needs."""
        # A restored child has the UID of an earlier object with that name.
        owner = {**named, "metadata": {**metadata(stored or presumed_owner(child)), **metadata(named)}}
        operator, manager = self.state.author.operator, self.selector.field_manager
        marks = read_marks(child, operator, owner, manager, recognizes_clones=True)
        has_policy = stored is not None and is_retained_by_policy(self.resource.current, child, stored)
        return marks, needed_changes(
            child, owner, marks, self.state, is_cached=is_cached, has_retaining_policy=has_policy
        )

    async def _read_owner(self, named: Raw) -> Raw | None:
        """Read an unselected owner, whose labels show whether Argo CD would prune its released child."""
        meta = metadata(named)
        try:
            return await self.writer.cancellable(
                lambda: self.server.get(self.owner_resource.current, meta["name"], meta["namespace"])
            )
        except NotFound, Forbidden, ValueError:  # the name comes from the child, and may be invalid
            return None

    async def _serve(self, request: Request) -> Request | None:
        uid = request.key.partition(" ")[2]
        if (child := self.store.get(uid)) is None:
            return None
        if request.key.startswith(_WAIT_PREFIX):
            for name in self._blocking(uid):
                self.state.reports.stays_terminating(child, self.resource.current, name)
            return None
        return await self._repair(request, uid, child)

    async def _repair(self, request: Request, uid: str, child: Raw) -> Request | None:
        if not (proposed := self._proposed(uid)):
            return None
        repairs = self._repairs.get(uid, _Repairs())
        times = repairs.times
        if len(times) == _MAX_PATCHES and self.state.now() < times[0] + _PERIOD:
            self.state.reports.keeps_reverting(child)
            return Request(request.key, times[0] + _PERIOD, RESYNC_ONLY)
        is_optional_request.set(True)  # in this task only; a role from recorded requests may lack the verbs
        try:
            live = await self.writer.get_live(self.resource.current, child)
            is_patched = await self._patch(live)
        except ApiError as error:
            return self._retry(request, child, error)
        if uid in self.store and is_patched:
            self._repairs[uid] = repairs._replace(times=(*times, self.state.now())[-_MAX_PATCHES:])
        elif uid in self.store and version_of(live) == version_of(child):
            self._repairs[uid] = repairs._replace(declined=proposed)
        return None

    async def _patch(self, live: Raw) -> bool:
        """Patch a child that was just read, and return whether it needed that. Raises `ApiError`."""
        for owner, cached in self._owners(live):
            marks, changes = self._decide(live, owner, cached or await self._read_owner(owner), is_cached=False)
            is_release = "ownerReferences" in changes
            if not changes or not is_on_record(marks, self.state.author.operator):
                if is_release and marks.provenance is None:
                    self.state.reports.not_released(live, owner)
                continue
            await self.writer.patch(
                self.resource.current,
                metadata(live)["name"],
                metadata(live).get("namespace"),
                {"metadata": {"resourceVersion": version_of(live), **changes}},
                written_by=(self.selector.filters.controller, identity(owner)),
                manager=self.selector.field_manager,
                seen=UNKNOWN,
            )
            if is_release:
                logger.info("Released %s, which is kept without %s.", describe(live), escape_line(describe(owner)))
            else:
                keys = [key for part, values in changes.items() for key in (values if part in PARTS else [part])]
                logger.info("Repaired %s, which has metadata from its owner: %s.", describe(live), ", ".join(keys))
            return True
        return False

    def _retry(self, request: Request, child: Raw, error: ApiError) -> Request | None:
        if isinstance(error, NotFound) and error.is_about_an_object:
            return None
        if not isinstance(error, Conflict) or request.attempt > _MAX_PATCHES:
            logger.warning("Failed to protect %s from deletion; will retry: %s", describe(child), error)
        delay = min(_FIRST_RETRY * 2 ** min(request.attempt - 1, 20), _PERIOD)
        # A lasting denial must not keep the operator from being idle.
        triggers = RESYNC_ONLY if delay == _PERIOD else frozenset({Trigger.RETRY})
        return Request(request.key, self.state.now() + delay, triggers, attempt=request.attempt + 1)
