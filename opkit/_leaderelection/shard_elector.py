"""
Divide shards among an operator's replicas, without a leader.

Each replica holds its own Lease, and one more Lease stores the shard map, which assigns shards to replicas. Any replica
that finds the map outdated writes the next one, and the API server accepts one such write per resourceVersion. All
these Leases share a label and arrive in order through one watch, so a replica that sees a map has also seen every Lease
change that the map is based on.

A shard changes owner in two steps:

1. A new map reassigns it. The old owner starts no more reconciles in it, and publishes in its own Lease the map version
that it has seen and the lost shards that it is still reconciling.
2. The new owner waits until every replica has acknowledged this exact map, and no reconcile is running in the shard.

A replica is removed from the map only after the holder of its Lease was cleared, by itself or, after expiry, by another
replica. If the replica is still alive, its next renewal then fails, so it learns that it has lost its shards. A missing
Lease does not prove that its replica is dead. Old cleared Leases are deleted.

The last replica to stop removes the map, which lets a single leader use the Lease of that name. If all replicas are
killed at once, the map stays and a single leader waits, because it can't know that they are dead. In that case, run
`kubectl delete lease -l opkit/ring=NAME`. New sharded replicas recover without this step.
"""

import datetime
import math
import random
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from opkit._core.api.body import Raw, metadata
from opkit._core.api.marks import SHARD_MAP_ANNOTATION
from opkit._core.sharding import (
    InvalidShardMap,
    ShardLayout,
    ShardMap,
    ShardMember,
    UnknownFormat,
    balanced,
    read,
    written,
)
from opkit._leaderelection import lease_metadata
from opkit._leaderelection.elector import NEVER, ElectionStatus, ElectionTimings, LeaseRequest, ShardsByResource
from opkit._leaderelection.lease_lock import LeaseLock
from opkit._leaderelection.lease_metadata import LeaseRecord, annotation_of, empty_lease, stamp
from opkit._leaderelection.observed_lease import ObservedLease
from opkit._leaderelection.state import ElectionState
from opkit.errors import ApiError


class Membership:
    """Track the Leases of an operator's sharded replicas, and the Lease that assigns shards to those replicas."""

    def __init__(self, name: str, layout: ShardLayout, times: ElectionTimings, random: random.Random) -> None:
        self.name = name
        self.members: dict[str, ObservedLease] = {}
        """The observed Lease of each replica by Lease name, including missing Leases that the shard map still lists."""
        self.lease = ObservedLease(times, random)
        """The Lease that stores the shard map, which assigns shards to replicas."""
        self.map: ShardMap | None = None
        """The last valid assignment of shards to replicas."""
        self.version: str | None = None
        """The resource version of the map's Lease, which distinguishes maps with equal content."""
        self.is_usable = False
        """Whether the Lease that stores the shard map currently has a valid one, so that `map` is up to date."""
        self.unknown_format: str | None = None
        """The reason why the shard map can't be read, if an incompatible version of opkit wrote it."""
        self._layout = layout
        self._times = times
        self._random = random

    def listed(self, bodies: Collection[Raw], now: float) -> None:
        """Process a complete list of the Leases of the sharded replicas."""
        found = {metadata(body)["name"]: body for body in bodies}
        for observed in (self.lease, *self.members.values()):
            observed.mark_observable(now)
        for name in (*sorted((found.keys() | self.members.keys()) - {self.name}), self.name):
            self.see(name, found.get(name), now)

    def mark_unobservable(self) -> None:
        for observed in (self.lease, *self.members.values()):
            observed.mark_unobservable()

    def see(self, name: str, body: Raw | None, now: float) -> bool:
        """Record the current state of a Lease, and return false if the change can't affect the assignment of shards."""
        if name == self.name:
            self._see_map(body, now)
            return True
        if body is None and not self._is_mapped(name):
            return self.members.pop(name, None) is not None
        seen = self.members.get(name) or self._track(name)
        known = seen.record.holder, metadata(seen.body or {}).get("annotations")
        seen.see(body, now)
        # Nearly all events are plain renewals.
        return known != (seen.record.holder, metadata(body or {}).get("annotations"))

    def _is_mapped(self, name: str) -> bool:
        return self.map is not None and name in self.map.members

    def _track(self, name: str) -> ObservedLease:
        self.members[name] = ObservedLease(self._times, self._random)
        return self.members[name]

    def _see_map(self, body: Raw | None, now: float) -> None:
        self.lease.see(body, now)
        version = metadata(body or {}).get("resourceVersion")
        if version == self.version:
            return
        self.version, self.is_usable, self.unknown_format = version, False, None
        text = annotation_of(body, SHARD_MAP_ANNOTATION)
        if text is None:
            return
        try:
            self.map = read(text)
        except InvalidShardMap as error:
            self.unknown_format = str(error) if isinstance(error, UnknownFormat) else None
            return  # the next map is built from the last valid one
        self.is_usable = True
        for name in sorted(self.map.members.keys() - self.members.keys()):
            self._track(name).restart_absence_wait(now)
        for name in [name for name, seen in self.members.items() if seen.body is None and not self._is_mapped(name)]:
            del self.members[name]

    def rank(self, name: str) -> int:
        """Return a replica's index among the live ones by name, which staggers writes to shared Leases."""
        return sum(other < name for other, seen in self.members.items() if seen.record.holder)

    def others(self, besides: str) -> list[ObservedLease]:
        """Return the Leases of the other replicas that may be alive: Leases that have a holder or were deleted."""
        return [
            seen
            for other, seen in self.members.items()
            if other != besides and (seen.record.holder or seen.body is None)
        ]

    def has_acknowledged(self, name: str, member: ShardMember) -> bool:
        """Return whether a replica knows the current map, and so starts no reconciles in lost shards."""
        seen = self.members[name]
        return seen.record.holder == member.process and lease_metadata.acknowledged_map_of(seen.body) == self.version

    def draining_shards(self, besides: str) -> frozenset[int]:
        """Return the reassigned shards whose objects their previous replicas are still reconciling."""
        known = self.map.members if self.map is not None else {}
        return frozenset().union(
            *(lease_metadata.draining_shards_of(self.members[name].body) for name in known if name != besides)
        )

    def desired_members(self) -> tuple[dict[str, ShardMember], set[str]]:
        """Return the replicas that belong in the map with their shards, and the names of those shutting down."""
        known: Mapping[str, ShardMember] = self.map.members if self.map is not None else {}
        members, leaving = {}, set()
        for name, seen in self.members.items():
            before = known.get(name)
            if seen.body is None:
                if before is not None:  # its Lease was deleted, but it may be alive
                    members[name] = before
            elif seen.record.holder and lease_metadata.layout_of(seen.body) == str(self._layout):
                shards = before.shards if before is not None else frozenset()
                serves, address = lease_metadata.serves_of(seen.body), lease_metadata.address_of(seen.body)
                members[name] = ShardMember(seen.record.holder, serves, shards, address)
                if lease_metadata.is_leaving(seen.body):
                    leaving.add(name)
        return members, leaving

    def has_other_layout(self) -> bool:
        """Return whether live replicas use another shard count or key, so that this one must wait."""
        try:
            layout: str | None = str(read(annotation_of(self.lease.body, SHARD_MAP_ANNOTATION) or "").layout)
        except UnknownFormat:
            layout = None
        except InvalidShardMap:
            return False
        if layout == str(self._layout):
            return False
        theirs = (lease_metadata.layout_of(seen.body) for seen in self.members.values() if seen.record.holder)
        return any(one == layout if layout is not None else one != str(self._layout) for one in theirs)


WRITE_STAGGER = 0.5
"""Seconds between the replicas' turns to write a shared Lease, in name order, so that their writes rarely conflict."""

# Batch joins for this many seconds after the last and after the first one, because each map costs every replica a
# write.
_JOINS, _ALL_JOINS = 1.0, 5.0


class ShardMapWriter:
    """Rewrite the assignment of shards to replicas (the shard map) when replicas join or leave."""

    def __init__(
        self,
        member: str,
        namespace: str,
        membership: Membership,
        layout: ShardLayout,
        times: ElectionTimings,
        random: random.Random,
    ) -> None:
        self.due = math.inf
        """The monotonic time at which to next read or write the Lease that stores the shard map."""
        self._member = member
        self._namespace = namespace
        self._membership = membership
        self._layout = layout
        self._times = times
        self._random = random
        self._mismatch: object = None
        self._mismatch_since = 0.0
        # A Lease without a shard map lacks the label that the watch selects. Read it, to wait only if it has a holder.
        self._must_read, self._is_foreign = True, False

    def evaluate(self, now: float) -> None:
        """Check whether the shard map matches the live replicas, and schedule this replica's update of it if not."""
        desired_members, leaving = self._membership.desired_members()
        if self._fits(desired_members, leaving):
            self._mismatch, self.due = None, math.inf
            return
        mismatch = (self._membership.version, frozenset(desired_members.items()), frozenset(leaving))
        if mismatch == self._mismatch:
            return
        if self._mismatch is None:
            self._mismatch_since = now
        self._mismatch = mismatch
        at = (
            now
            if self._loses_member(desired_members, leaving)
            else min(now + _JOINS, self._mismatch_since + _ALL_JOINS)
        )
        self.due = at + WRITE_STAGGER * self._membership.rank(self._member)

    def _fits(self, desired_members: Mapping[str, ShardMember], leaving: Collection[str]) -> bool:
        if not desired_members:
            return True
        map = self._membership.map
        if not self._membership.is_usable or map is None or map.layout != self._layout:
            return False
        return desired_members == map.members and not any(desired_members[name].shards for name in leaving)

    def _loses_member(self, desired_members: Mapping[str, ShardMember], leaving: Collection[str]) -> bool:
        """Return whether a replica in the shard map is gone or shutting down, so that its shards need a new owner."""
        map = self._membership.map
        before = map.members if map is not None and self._membership.is_usable else {}
        gone = any(
            name not in desired_members or desired_members[name].process != member.process
            for name, member in before.items()
        )
        return gone or any(name in before and before[name].shards for name in leaving)

    def write(self, now: float, *, may_write: bool) -> LeaseRequest | None:
        """Return the request that writes the next map or reads its Lease, or `None` to wait."""
        self.due = now + self._times.retry_delay(self._random)
        lease = self._membership.lease
        if (self._must_read and lease.body is None) or (self._is_foreign and now < lease.free_at):
            return LeaseRequest("get", self._membership.name, timeout=self._times.timeout)
        if not may_write or not self._is_ours(now):
            return None
        desired_members, leaving = self._membership.desired_members()
        epoch = self._membership.map.epoch + 1 if self._membership.map is not None else 1
        return self._put(written(balanced(desired_members, self._layout, leaving, epoch)))

    def _is_ours(self, now: float) -> bool:
        lease = self._membership.lease
        if annotation_of(lease.body, SHARD_MAP_ANNOTATION) is None:
            # Members that know the last map may recreate it at once. The others wait for the expiry.
            return (lease.body is None and self._membership.map is not None) or now >= lease.free_at
        return not self._membership.has_other_layout()

    def erase(self) -> LeaseRequest | None:
        """
        Return the API request that removes the shard map from its Lease, so that a single leader can use the Lease.

        Returns `None` if the Lease has no shard map.
        """
        return self._put(None) if annotation_of(self._membership.lease.body, SHARD_MAP_ANNOTATION) is not None else None

    def _put(self, text: str | None) -> LeaseRequest:
        known = self._membership.lease.body
        body = lease_metadata.with_metadata(
            known or empty_lease(self._membership.name, self._namespace),
            {SHARD_MAP_ANNOTATION: text},
            lease_metadata.labels(self._membership.name),
        )
        return LeaseRequest("update" if known else "create", self._membership.name, body, self._times.timeout)

    def on_response(self, request: LeaseRequest, response: Raw | ApiError, now: float) -> bool:
        """Process a response about the map's Lease, and return whether to reevaluate the assignment."""
        if request.verb == "get" and (not isinstance(response, ApiError) or response.status == 404):
            self.due = min(self.due, now)  # the write can follow now
        if isinstance(response, ApiError):
            is_gone = response.status == 404 and self._is_foreign
            self._must_read = response.status == 409 and (request.verb == "create" or self._is_foreign)
            if is_gone:
                self._is_foreign = False
                self._membership.lease.see(None, now)
            return is_gone
        if request.verb != "get":
            return False  # wait for the watch event, so that all changes are seen in order
        self._must_read, self._is_foreign = False, annotation_of(response, SHARD_MAP_ANNOTATION) is None
        if self._is_foreign:
            self._membership.lease.see(response, now)
        return self._is_foreign


# Seconds before a departed member's cleared Lease is deleted. None of its requests can be in flight by then.
_TOMBSTONE = 3600.0


class LeaseReaper:
    """Clear the holder of other sharded replicas' expired Leases, and later delete those Leases."""

    def __init__(
        self, member: str, namespace: str, membership: Membership, times: ElectionTimings, random: random.Random
    ) -> None:
        self.due = math.inf
        """The earliest monotonic time at which another replica's Lease may have to be released or deleted."""
        self._member = member
        self._namespace = namespace
        self._membership = membership
        self._times = times
        self._random = random
        self._retry_at: dict[str, float] = {}
        """The earliest time at which to retry releasing or deleting each Lease, by Lease name."""

    def plan(self) -> None:
        """Recompute when the next Lease has to be cleared or deleted, after the set of replicas has changed."""
        self.due = min((at for _, at in self._dues()), default=math.inf)

    def _dues(self) -> Iterator[tuple[str, float]]:
        stagger = WRITE_STAGGER * self._membership.rank(self._member)
        known = self._membership.map.members if self._membership.map is not None else {}
        for name, seen in self._membership.members.items():
            if name == self._member:
                continue
            if seen.record.holder or (seen.body is None and name in known):
                yield name, max(seen.free_at + stagger, self._retry_at.get(name, NEVER))
            elif seen.body is not None:
                yield name, max(seen.free_at + _TOMBSTONE + stagger, self._retry_at.get(name, NEVER))

    def reap_due(self, now: float, wall: datetime.datetime) -> list[LeaseRequest]:
        """Return the API requests that clear the holder of expired Leases, and delete Leases cleared an hour ago."""
        found = [name for name, at in self._dues() if at <= now]
        for name in found:
            self._retry_at[name] = math.inf
        self.plan()
        return [self._reap(name, wall) for name in found]

    def on_response(self, name: str, now: float) -> None:
        """Schedule another attempt to clear or delete a Lease, in case the request that just ended had no effect."""
        self._retry_at[name] = now + self._times.retry_delay(self._random)
        self.plan()

    def _reap(self, name: str, wall: datetime.datetime) -> LeaseRequest:
        seen = self._membership.members[name]
        if seen.body is not None and not seen.record.holder:
            return LeaseRequest("delete", name, timeout=self._times.timeout)
        # Recreate a deleted Lease without a holder, so that its former holder notices the loss.
        empty = LeaseRecord("", stamp(wall), stamp(wall), seen.record.transitions, duration=1.0)
        body = lease_metadata.with_metadata(
            seen.body or empty_lease(name, self._namespace), {}, lease_metadata.labels(self._membership.name)
        )
        return LeaseRequest("update" if seen.body else "create", name, empty.put_into(body), self._times.timeout)


# Seconds for which the last members wait for each other when leaving, so that one of them can remove the map.
_SHUTDOWN_WAIT = 1.0


class ShardElector:
    """Take part in sharding as one replica: renew its Lease, and follow and update the shard map."""

    def __init__(
        self,
        name: str,
        namespace: str,
        pod: str,
        identify: Callable[[], str],
        *,
        times: ElectionTimings,
        random: random.Random,
        layout: ShardLayout,
        serves: Collection[str] = (),
        container_id: str | None = None,
        address: str | None = None,
    ) -> None:
        """Set up a replica. `identify` must return a new holder identity each time that it rejoins."""
        self.name = name
        self.member = f"{name}-{pod}"
        self._identify = identify
        self._layout = layout
        self._serves = frozenset(serves)
        self._address = address
        self._lock = LeaseLock(
            self.member,
            namespace,
            identify(),
            times=times,
            random=random,
            container_id=container_id,
            labels=lease_metadata.labels(name),
            annotations_source=self._annotations,
        )
        self._lock.may_take = False
        self._membership = Membership(name, layout, times, random)
        self._map_writer = ShardMapWriter(self.member, namespace, self._membership, layout, times, random)
        self._reaper = LeaseReaper(self.member, namespace, self._membership, times, random)
        self._version: str | None = None
        """The resourceVersion of the shard map that this replica last applied."""
        self._assigned: ShardsByResource = {}
        """The shards that the shard map assigns to this replica, by resource, including those not yet handed over."""
        self._held: ShardsByResource = {}
        """By resource: the shards that are assigned to this replica, and that their previous owners have released."""
        self._acknowledged_version: str | None = None
        """The resourceVersion of the last shard map that this replica has acknowledged in its Lease."""
        self._draining: frozenset[int] = frozenset()
        self._leavers: frozenset[str] = frozenset()
        self._state = ElectionState.STANDBY
        self._known_as = self._lock.identity
        self._is_leaving = self._is_ready = self._is_observable = False
        self._stops_at: float | None = None
        """During shutdown, the time until which this replica waits for other replicas that are also shutting down."""
        self._is_over = False
        self._is_dirty = True
        """Whether a watch event, response or acknowledgement has arrived that may change this replica's shards."""
        self._sending: set[LeaseRequest] = set()
        """The API requests in flight for the shard map's Lease and for the Leases of other replicas."""

    def listed(self, bodies: Sequence[Raw], now: float) -> None:
        self._lock.listed(bodies, now)
        self._membership.listed(bodies, now)
        self._is_dirty = self._is_observable = True
        self._join(now)
        self._update_shards(now)

    def on_watch_event(self, type: str, body: Raw, now: float) -> None:
        self._lock.on_watch_event(type, body, now)
        self._is_dirty |= self._membership.see(metadata(body)["name"], None if type == "DELETED" else body, now)
        self._update_shards(now)

    def on_watch_error(self, now: float) -> None:
        self._is_observable = False
        self._lock.on_watch_error(now)
        self._membership.mark_unobservable()

    def on_response(self, request: LeaseRequest, response: Raw | ApiError, now: float) -> None:
        if request not in self._sending:
            self._lock.on_response(request, response, now)
        else:
            self._sending.remove(request)
            if self._stops_at is not None:
                self._is_over = True
            elif request.name == self.name:
                self._is_dirty |= self._map_writer.on_response(request, response, now)
            else:
                self._reaper.on_response(request.name, now)
        self._update_shards(now)

    def _update_shards(self, now: float) -> None:
        """Update this replica's shards and its scheduled Lease writes from the observed Leases."""
        state, identity = self._lock.state(now), self._lock.identity
        if identity != self._known_as or (state is ElectionState.STANDBY and self._state is not ElectionState.STANDBY):
            # Our previous identity has lost its shards, even if the map still lists it.
            self._known_as, self._held, self._acknowledged_version = identity, {}, None
            self._version, self._is_dirty = None, True
        if self._is_dirty or state is not self._state:
            self._is_dirty, self._state = False, state
            if self._membership.version != self._version:
                self._apply_new_map()
            if self._may_take():
                self._take()
            self._map_writer.evaluate(now)
            self._reaper.plan()

    def _apply_new_map(self) -> None:
        """Apply a new shard map, and release the shards that it assigns to other replicas."""
        self._version, self._acknowledged_version = self._membership.version, None
        map = self._membership.map
        if not self._membership.is_usable or map is None:
            return  # without a valid map, no shard changes owner
        leases = self._membership.members
        self._leavers = frozenset(name for name, seen in leases.items() if lease_metadata.is_leaving(seen.body))
        mine = map.members.get(self.member)
        is_in = mine is not None and mine.process == self._lock.identity and map.layout == self._layout
        self._assigned = {name: map.share(self.member, name) for name in self._serves} if is_in else {}
        self._held = {name: shards & self._assigned.get(name, frozenset()) for name, shards in self._held.items()}

    def _may_take(self) -> bool:
        """Return whether all replicas have acknowledged the map, so that this one may start on new shards."""
        map = self._membership.map
        if not self._membership.is_usable or map is None or self._acknowledged_version != self._version:
            return False
        if self._is_leaving or self._state is not ElectionState.LEADING:
            return False
        others = ((name, member) for name, member in map.members.items() if name != self.member)
        return all(self._membership.has_acknowledged(name, member) for name, member in others)

    def _take(self) -> None:
        draining_shards = self._draining | self._membership.draining_shards(besides=self.member)
        self._held = {
            name: self._held.get(name, frozenset()) | (shards - draining_shards)
            for name, shards in self._assigned.items()
        }

    def due(self) -> float:
        if self._stops_at is not None:
            return math.inf if self._is_over or self._sending else self._stops_at
        others = min(self._map_writer.due, self._reaper.due) if self._has_current_view() else math.inf
        return min(self._lock.due(), others)

    def _has_current_view(self) -> bool:
        """Return whether this replica's Lease is renewed and its watch works, so that it knows the others."""
        return self._state is ElectionState.LEADING and self._is_observable

    def tick(self, now: float, wall: datetime.datetime) -> Sequence[LeaseRequest]:
        if self._state is ElectionState.STANDBY and self._lock.due() <= now:
            # Use a new identity, because others may have added the previous one to the map and then cleared its Lease.
            self._lock.identity = self._identify()
        requests = [*self._lock.tick(now, wall)]
        self._update_shards(now)
        if self._state is ElectionState.STOPPED:
            return self._remove_map_if_last(now)
        if self._has_current_view():
            others = self._reaper.reap_due(now, wall) if self._reaper.due <= now else []
            if self._map_writer.due <= now:
                others += filter(None, [self._map_writer.write(now, may_write=not self._is_leaving)])
            self._sending.update(others)
            requests += others
        return requests

    def _remove_map_if_last(self, now: float) -> Sequence[LeaseRequest]:
        """
        Remove the shard map from its Lease when the last replica stops, or a single leader could never use that Lease.

        If all replicas shut down at once, each still sees the others, so they wait briefly for each other.
        """
        if self._stops_at is None:
            self._stops_at = now + _SHUTDOWN_WAIT
            self._sending.clear()
        if self._is_over or self._sending:
            return ()
        others = self._membership.others(besides=self.member)
        if others:
            self._is_over = now >= self._stops_at or not all(lease_metadata.is_leaving(seen.body) for seen in others)
            return ()
        request = self._map_writer.erase()
        if request is None:
            self._is_over = True
            return ()
        self._sending.add(request)
        return (request,)

    def request_read(self, now: float) -> None:
        self._lock.request_read(now)

    def serve(self, resources: Collection[str], now: float) -> None:
        """Publish in this replica's Lease which resources have synced caches, so that it can be assigned shards."""
        if self._serves != frozenset(resources):
            self._serves = frozenset(resources)
            self._lock.renew_soon()
        self._is_ready = True
        self._join(now)

    def _join(self, now: float) -> None:
        """Start acquiring this replica's Lease, once its caches are synced and the other Leases are listed."""
        if self._lock.may_take or self._is_leaving or not (self._is_ready and self._is_observable):
            return
        self._lock.may_take = True
        if self._membership.map is None or self.member not in self._membership.map.members:
            self._lock.trust_absence(now)  # a previous holder would be in the map

    def acknowledge_map(self, map: str | None, draining: Collection[int], now: float) -> None:
        """
        Acknowledge version `map` of the shard map in this replica's Lease.

        `draining` are the shards that moved to another replica but whose objects are still being reconciled here.
        """
        if map != self._version or (map == self._acknowledged_version and self._draining == frozenset(draining)):
            return
        self._acknowledged_version, self._draining, self._is_dirty = map, frozenset(draining), True
        self._lock.renew_soon()
        self._update_shards(now)

    def _annotations(self) -> Mapping[str, str | None]:
        return lease_metadata.replica_annotations(
            self._layout,
            self._serves,
            self._acknowledged_version,
            self._draining,
            is_leaving=self._is_leaving,
            address=self._address,
        )

    def leave(self) -> None:
        self._is_leaving = True
        self._lock.leave()
        self._lock.renew_soon()

    def release(self) -> None:
        self._is_leaving, self._held = True, {}
        self._lock.release()

    def status(self, now: float) -> ElectionStatus:
        mine, is_usable = self._lock.status(now), self._membership.is_usable
        is_ending = mine.state is ElectionState.STOPPED and not self._is_over
        # Avoid `dataclasses.replace`, which would cost more than the rest of a renewal.
        return ElectionStatus(
            ElectionState.SUSPECT if is_ending else mine.state,
            mine.valid_until,
            mine.lease_end,
            mine.epoch,
            mine.fencing_token,
            mine.identity,
            mine.holder,
            shares=self._held,
            map=self._version if is_usable else None,
            shard_map=self._membership.map if is_usable else None,
            problem=self._problem(),
            leavers=self._leavers,
        )

    def _problem(self) -> str | None:
        if self._membership.unknown_format is None or not self._membership.has_other_layout():
            return None
        return (
            f"the shard map in the Lease {self.name} can't be read: {self._membership.unknown_format}; upgrade this "
            "replica, or stop the replicas of the other version"
        )
