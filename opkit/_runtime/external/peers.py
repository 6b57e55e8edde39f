"""
List the objects of a kind, to find those that name the same external resource (rule 24.15).

The cache would lack the objects outside this process's selectors and shards. A list for each deletion would be
quadratic, so a short watch brings the last list up to date instead. Only the object's own event shows that a watch has
caught up, so several namespaces share one cluster-wide list if RBAC allows it.
"""

import asyncio
import contextlib
import datetime
import math
import weakref
from collections.abc import Callable, Collection
from typing import NamedTuple

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.protocol import ClusterApi, EventType, Mark, WatchScope, optional_request
from opkit._core.api.resource import Resource
from opkit._core.config.switches import Switches
from opkit._core.timing.clock import Clock
from opkit._runtime.cache.progress import Scope, version_number
from opkit._runtime.external.listing import Listing, Peer
from opkit._runtime.writer.concurrency import map_concurrently
from opkit._runtime.writer.outages import Outages
from opkit.errors import ApiError, Forbidden

FEW = 10
"""A list of this many objects costs less than the requests that could replace it."""

# The evidence includes every change that is older than this many seconds.
_MAX_AGE = 30.0

# Seconds after which an unused list is not continued, because etcd may have been restored meanwhile.
_MAX_IDLE = 300.0

_WATCH_TIMEOUT = 2.0

# Seconds for which namespaces are listed separately after a cluster-wide list has failed.
_CLUSTER_LIST_RETRY = 300.0

# Between two lists of other namespaces: this multiple of a list's duration, and at most this many seconds.
_PAUSE_FACTOR = 50
_MAX_PAUSE = 1.0


class FailedList(NamedTuple):
    """Describe a namespace, or the whole cluster, whose objects could not be listed."""

    namespace: Scope
    error: ApiError
    forbidden_for: float
    """The seconds for which each request has been forbidden."""


class Lists(NamedTuple):
    listings: list[Listing]
    failures: list[FailedList]
    is_reused: bool
    namespaces: Collection[Scope]
    """The watched namespaces. A cluster-wide list also has objects of others, which do not count."""

    def holders(self, digest: str) -> list[Peer]:
        return [peer for listing in self.listings for peer in listing.holders(digest) if self._is_watched(peer)]

    def has(self, uid: str | None) -> bool:
        return any(self._is_watched(listing.by_uid[uid]) for listing in self.listings if uid in listing.by_uid)

    def _is_watched(self, peer: Peer) -> bool:
        return None in self.namespaces or peer.namespace in self.namespaces


class Peers:
    """Share the lists of one resource among the calls that concern one status field."""

    def __init__(
        self,
        resource: Resource,
        field: str,
        cluster: ClusterApi,
        clock: Clock,
        forbidden: Outages,
        switches: Switches,
    ) -> None:
        self._adoptions: weakref.WeakValueDictionary[str, asyncio.Lock] = weakref.WeakValueDictionary()
        self._reading = asyncio.Lock()
        self._resource = resource
        self._field = field
        self._cluster = cluster
        self._clock = clock
        self._forbidden = forbidden
        self._switches = switches
        self._listings: dict[Scope, Listing] = {}
        self._spacing = _Spacing()
        self._written: dict[Scope, float] = {}
        self._next_cluster_list = -math.inf

    def adoption_lock(self, digest: str) -> asyncio.Lock:
        """Return the lock to hold from the check that no object has an ID until it is stored."""
        return self._adoptions.setdefault(digest, asyncio.Lock())

    def require(self, raw: Raw, namespaces: Collection[Scope], version: float) -> None:
        """Make later results include the write that has given an object this resource version."""
        for scope in (None, scope_of(raw, namespaces)):
            self._written[scope] = max(version, self._written.get(scope, 0))

    async def read(self, raw: Raw, namespaces: Collection[Scope], *, is_gone: bool, may_reuse: bool = True) -> Lists:
        """Return the objects as they were at a recent moment, at which `raw` already had its present state."""
        state = None if is_gone else Peer.of(raw, self._field)
        async with self._reading:
            if not may_reuse:
                self._listings = {}
            if self._prefers_cluster_list(raw, namespaces):
                if (lists := await self._read_cluster(raw, state, namespaces)) is not None:
                    return lists
                self._next_cluster_list = self._clock.now() + _CLUSTER_LIST_RETRY
            return await self._read_each(raw, state, namespaces)

    def _prefers_cluster_list(self, raw: Raw, namespaces: Collection[Scope]) -> bool:
        """Return whether a cluster-wide list is in use, or recent lists of other namespaces are costly to repeat."""
        now = self._clock.now()
        if None in namespaces or now < self._next_cluster_list or self._switches.must_send("list", self._resource):
            return False
        recent = {scope: listing for scope, listing in self._listings.items() if now - listing.last_used <= _MAX_IDLE}
        own_scope = scope_of(raw, namespaces)
        cost = sum(max(1, len(listing.by_uid)) for scope, listing in recent.items() if scope != own_scope)
        return None in recent or cost > FEW

    async def _read_cluster(self, raw: Raw, state: Peer | None, namespaces: Collection[Scope]) -> Lists | None:
        """Read all namespaces from one list, which RBAC need not allow. Return `None` on failure."""
        earlier = self._listings.get(None)
        with optional_request():
            if await self._update_own(None, raw, state) is not None:
                return None
        listing = self._listings[None]
        if listing is not earlier:
            for namespace in namespaces:  # otherwise, its next brief 403 would continue an old outage
                self._forbidden.note_success(self._resource, namespace)
        self._listings = {None: listing}
        return Lists([listing], [], is_reused=listing is earlier, namespaces=namespaces)

    async def _read_each(self, raw: Raw, state: Peer | None, namespaces: Collection[Scope]) -> Lists:
        """Read each watched namespace from its own list."""
        earlier = {scope: self._listings[scope] for scope in namespaces if scope in self._listings}
        self._listings = dict(earlier)
        own_scope = scope_of(raw, namespaces)
        since = version_number(raw) or math.inf
        results = [await self._update_own(own_scope, raw, state)] if own_scope in namespaces else []
        listing = self._listings.get(own_scope)
        if state is not None and listing is not None and listing.by_uid.get(state.uid) == state:
            since = listing.unchanged_since[state.uid]
        results += await self._update_others(sorted(set(namespaces) - {own_scope}, key=str), since)
        return Lists(
            listings=list(self._listings.values()),
            failures=[failure for failure in results if failure is not None],
            is_reused=any(self._listings.get(scope) is listing for scope, listing in earlier.items()),
            namespaces=namespaces,
        )

    async def _update_own(self, scope: Scope, raw: Raw, state: Peer | None) -> FailedList | None:
        """Update the list that has the object. The event of its own change shows that a watch has caught up."""
        version = version_number(raw) or math.inf

        def shows_object(listing: Listing) -> bool:
            return listing.by_uid.get(identity(raw)) == state and (state is not None or listing.version >= version)

        def is_enough(listing: Listing) -> bool:
            return shows_object(listing) and (self._is_recent(listing) or _has_just_changed(raw, self._clock.wall()))

        is_shown = scope in self._listings and shows_object(self._listings[scope])
        return await self._update(scope, is_enough, 0 if is_shown else version)

    async def _update_others(self, scopes: list[Scope], version: float) -> list[FailedList | None]:
        """Update the lists of other namespaces. No event would show that their watches have reached a version."""

        def is_enough(listing: Listing) -> bool:
            return listing.version >= version and self._is_recent(listing)

        known = [self._listings[scope] for scope in scopes if scope in self._listings]
        outdated = [listing for listing in known if not is_enough(listing)]
        if pause := self._spacing.pause(outdated, version, self._clock.now()):
            await self._clock.sleep(pause)
        results = await map_concurrently(lambda scope: self._update(scope, is_enough, 0), scopes)
        if pause:
            self._spacing.note_lists(version, max((listing.version for listing in self._listings.values()), default=0))
        return results

    async def _update(self, scope: Scope, is_enough: Callable[[Listing], bool], until: float) -> FailedList | None:
        """Apply the events up to the resource version `until` to a list, and list again if that is not enough."""
        listing = self._listings.pop(scope, None)  # a failure or a cancellation must leave nothing to reuse
        until = max(until, self._written.pop(scope, 0))
        if listing is None or not await self._catch_up(scope, listing, until) or not is_enough(listing):
            try:
                listing = await self._list(scope, listing)
            except ApiError as error:
                if isinstance(error, Forbidden):
                    self._forbidden.note_failure(self._resource, scope)
                return FailedList(scope, error, self._forbidden.duration(self._resource, scope))
            self._forbidden.note_success(self._resource, scope)
        listing.last_used = self._clock.now()
        self._listings[scope] = listing
        return None

    async def _catch_up(self, scope: Scope, listing: Listing, until: float) -> bool:
        """Watch until a list has reached a resource version, if that is worthwhile. Return whether it has."""
        if self._clock.now() - listing.last_used > _MAX_IDLE:
            return False
        prefers_watch = len(listing.by_uid) > FEW and not self._switches.must_send("list", self._resource)
        if prefers_watch and 0 < listing.version < until < math.inf:
            batches = self._cluster.watch(WatchScope(self._resource, scope), since=str(listing.version))
            with contextlib.suppress(ApiError, TimeoutError):  # the caller lists instead
                async with asyncio.timeout(_WATCH_TIMEOUT), contextlib.aclosing(batches):
                    async for batch in batches:
                        for event in () if isinstance(batch, Mark) else batch:
                            listing.apply(event)
                        if listing.version >= until:
                            break
        return listing.version >= until

    async def _list(self, scope: Scope, earlier: Listing | None) -> Listing:
        listing = Listing(self._field, self._clock.now())
        # Unlike `list`, this gives the list's resource version, in a bookmark that precedes any watch request.
        async with contextlib.aclosing(self._cluster.watch(WatchScope(self._resource, scope))) as batches:
            async for batch in batches:
                for event in () if isinstance(batch, Mark) else batch:
                    listing.apply(event)
                    if event[0] == EventType.BOOKMARK:
                        listing.finish(self._clock.now(), earlier)
                        return listing
        raise ApiError(f"the list of {self._resource} ended early", status=502)

    def _is_recent(self, listing: Listing) -> bool:
        return self._clock.now() - listing.started < _MAX_AGE


def scope_of(raw: Raw, namespaces: Collection[Scope]) -> Scope:
    return None if None in namespaces else metadata(raw).get("namespace")


def _has_just_changed(raw: Raw, now: datetime.datetime) -> bool:
    """Return whether an object was just created or deleted, so that any list that shows this is recent."""
    meta = metadata(raw)
    try:
        age = now - datetime.datetime.fromisoformat(meta.get("deletionTimestamp") or meta["creationTimestamp"])
    except KeyError, TypeError, ValueError:
        return False
    grace: int = meta.get("deletionGracePeriodSeconds") or 0
    return abs(age.total_seconds() + grace) < _MAX_AGE / 2  # the other half allows for clock skew


class _Spacing:
    """Delay repeated lists of other namespaces, so that the objects that change meanwhile share them."""

    def __init__(self) -> None:
        self._paused_for: float | None = None
        self._list_version = 0
        self._suspended_until = -math.inf

    def note_lists(self, paused_for: float, list_version: int) -> None:
        """Record the resource versions of the change that has waited, and of the lists that followed."""
        self._paused_for = paused_for
        self._list_version = list_version

    def pause(self, outdated: Collection[Listing], version: float, now: float) -> float:
        """Return the seconds to wait before these lists are repeated for the change with this resource version."""
        if self._paused_for not in (None, version):
            self._paused_for = None
            if version > self._list_version:  # the last pause gained nothing, as when a client waits for each deletion
                self._suspended_until = now + _MAX_AGE
        has_waited = version <= self._list_version
        if has_waited or now < self._suspended_until or sum(len(listing.by_uid) for listing in outdated) <= FEW:
            return 0.0
        due = max(listing.started + min(_PAUSE_FACTOR * listing.duration, _MAX_PAUSE) for listing in outdated)
        return max(0.0, due - now)
