"""
The ring: several replicas, each with a part of the objects.

Every member keeps a Lease of its own, and one more Lease has the map of who has what. There is no leader: whoever sees
first that the map does not fit the members writes the next one, and the server takes one of them. All these Leases have
one label, and come by one watch, in the order in which they were written: who knows a map knows all that its writer
can have known.

How a slot changes hands:

1. A new map gives it to somebody else. Its old owner begins nothing in it any more, and says in its own Lease which map
   it has seen, and in which of the lost slots something still runs.
2. Its new owner waits until every member of the map has said so of this very map, and until nothing runs in the slot.

So nobody has to know when a slot was lost, only that everybody knows the same. A member leaves the map if it has
emptied its Lease, or if another one has, after it was silent for the whole duration: not to be seen is no proof.

The last one that leaves takes the map away, and only then a single holder can have the Lease of that name. If all were
killed at once, the map stays, and a single holder waits: it can't know that they are dead, and nobody empties their
Leases. `kubectl delete lease -l opkit/ring=NAME` tells it so; a ring needs no help.

The roster: what is seen of a ring, its members and its map.

Takes the Leases of the ring in the order in which they were written. Says who belongs into the map; never decides who
writes it, and sends nothing.

The scribe: writes the next map of a ring, when the last one does not fit its members any more.

Every member has one, and all would write the same: they take turns, and the server accepts one map for each version.
Knows the Lease with the map also when it is none yet, and does not come by the watch: a single holder has it then, and
is waited for.

Burials: what is done for the members of a ring that do it no more themselves.

One that was silent for as long as its Lease promised gets it emptied. That is more than to leave it alone: should it
live after all, its next renewal is refused, and it knows that it has lost everything. Old empty Leases are deleted.
"""

from __future__ import annotations

import datetime
import math
import random
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from opkit._core.api.body import Raw, metadata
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
from opkit._leaderelection.elector import NEVER, Request, Shares, Standing, Times
from opkit._leaderelection.lease_lock import LeaseLock
from opkit._leaderelection.observed_lease import ObservedLease
from opkit._leaderelection.record import MAP, LeaseRecord, empty_lease, note_of, stamp
from opkit._leaderelection.state import ElectionState
from opkit.errors import ApiError


class Membership:
    """All Leases of one ring."""

    def __init__(self, name: str, layout: ShardLayout, times: Times, random: random.Random) -> None:
        self.name = name
        self.members: dict[str, ObservedLease] = {}
        """By the names of their Leases: all that there are, and all that are in the map."""
        self.lease = ObservedLease(times, random)
        """The one with the map."""
        self.map: ShardMap | None = None
        """The last one that could be used."""
        self.version: str | None = None
        """The version of the Lease with the map. Two maps that say the same are two all the same."""
        self.is_usable = False
        """Whether the map is what that Lease says now."""
        self.unknown_format: str | None = None
        """The reason why the map can't be read, if another version of opkit wrote it."""
        self._layout = layout
        self._times = times
        self._random = random

    def listed(self, bodies: Collection[Raw], now: float) -> None:
        """These Leases are there, and no others."""
        found = {metadata(body)["name"]: body for body in bodies}
        for witness in (self.lease, *self.members.values()):
            witness.regain_sight(now)
        for name in (*sorted((found.keys() | self.members.keys()) - {self.name}), self.name):
            self.see(name, found.get(name), now)

    def lose_sight(self) -> None:
        for witness in (self.lease, *self.members.values()):
            witness.lose_sight()

    def see(self, name: str, body: Raw | None, now: float) -> bool:
        """Take a Lease for what it is now; whether anything can follow from it."""
        if name == self.name:
            self._see_map(body, now)
            return True
        if body is None and not self._is_mapped(name):
            return self.members.pop(name, None) is not None
        seen = self.members.get(name) or self._meet(name)
        known = seen.record.holder, metadata(seen.body or {}).get("annotations")
        seen.see(body, now)
        # Nearly all that comes are renewals.
        return known != (seen.record.holder, metadata(body or {}).get("annotations"))

    def _is_mapped(self, name: str) -> bool:
        return self.map is not None and name in self.map.members

    def _meet(self, name: str) -> ObservedLease:
        self.members[name] = ObservedLease(self._times, self._random)
        return self.members[name]

    def _see_map(self, body: Raw | None, now: float) -> None:
        self.lease.see(body, now)
        version = metadata(body or {}).get("resourceVersion")
        if version == self.version:
            return
        self.version, self.is_usable, self.unknown_format = version, False, None
        text = note_of(body, MAP)
        if text is None:
            return
        try:
            self.map = read(text)
        except InvalidShardMap as error:
            self.unknown_format = str(error) if isinstance(error, UnknownFormat) else None
            return  # the next one is made from what was known before
        self.is_usable = True
        for name in sorted(self.map.members.keys() - self.members.keys()):
            self._meet(name).miss(now)
        for name in [name for name, seen in self.members.items() if seen.body is None and not self._is_mapped(name)]:
            del self.members[name]

    # Who is who.

    def rank(self, name: str) -> int:
        """The place of a member among those who would all do the same: so mostly one does it, and first."""
        return sum(other < name for other, seen in self.members.items() if seen.record.holder)

    def others(self, besides: str) -> list[ObservedLease]:
        """Those beside this member who hold a Lease, or may live without one."""
        return [
            seen
            for other, seen in self.members.items()
            if other != besides and (seen.record.holder or seen.body is None)
        ]

    def has_acknowledged(self, name: str, member: ShardMember) -> bool:
        """Whether this member of the map has acted on it: it holds nothing more that the map gives to others."""
        seen = self.members[name]
        return seen.record.holder == member.process and lease_metadata.seen_map_of(seen.body) == self.version

    def kept(self, besides: str) -> frozenset[int]:
        """The slots in which something of the others still runs, though the map has given them away."""
        known = self.map.members if self.map is not None else {}
        return frozenset().union(
            *(lease_metadata.keeps_of(self.members[name].body) for name in known if name != besides)
        )

    def wanted(self) -> tuple[dict[str, ShardMember], set[str]]:
        """Who belongs into the map, with the slots that they have in it; and who of them is about to leave."""
        known: Mapping[str, ShardMember] = self.map.members if self.map is not None else {}
        members, leaving = {}, set()
        for name, seen in self.members.items():
            before = known.get(name)
            if seen.body is None:
                if before is not None:  # its Lease has vanished, and it may live
                    members[name] = before
            elif seen.record.holder and lease_metadata.layout_of(seen.body) == str(self._layout):
                slots = before.slots if before is not None else frozenset()
                serves, address = lease_metadata.serves_of(seen.body), lease_metadata.address_of(seen.body)
                members[name] = ShardMember(seen.record.holder, serves, slots, address)
                if lease_metadata.is_leaving(seen.body):
                    leaving.add(name)
        return members, leaving

    def is_for_others(self) -> bool:
        """Whether replicas that put objects into other slots are at work: we wait until all of them are gone."""
        try:
            layout: str | None = str(read(note_of(self.lease.body, MAP) or "").layout)
        except UnknownFormat:
            layout = None
        except InvalidShardMap:
            return False
        if layout == str(self._layout):
            return False
        theirs = (lease_metadata.layout_of(seen.body) for seen in self.members.values() if seen.record.holder)
        return any(one == layout if layout is not None else one != str(self._layout) for one in theirs)


RANK = 0.5
"""Seconds between those who want to do the same for all: mostly the first has done it by then."""

# Seconds for which joins are collected, from the last one and from the first one on: each map costs everybody a write.
_JOINS, _ALL_JOINS = 1.0, 5.0


class ShardMapWriter:
    """Writes maps for one member."""

    def __init__(
        self, member: str, namespace: str, roster: Membership, layout: ShardLayout, times: Times, random: random.Random
    ) -> None:
        self.due = math.inf
        """When it has something to send."""
        self._member = member
        self._namespace = namespace
        self._roster = roster
        self._layout = layout
        self._times = times
        self._random = random
        self._misfit: object = None
        self._misfit_since = 0.0
        # A Lease that is no map yet does not come by the watch, and need not be waited for if nobody holds it.
        self._must_look, self._is_foreign = True, False

    # When.

    def judge(self, now: float) -> None:
        """Find out whether the map fits those who are there, and when it is our turn to write the next one."""
        wanted, leaving = self._roster.wanted()
        if self._fits(wanted, leaving):
            self._misfit, self.due = None, math.inf
            return
        misfit = (self._roster.version, frozenset(wanted.items()), frozenset(leaving))
        if misfit == self._misfit:
            return
        if self._misfit is None:
            self._misfit_since = now
        self._misfit = misfit
        at = now if self._loses_somebody(wanted, leaving) else min(now + _JOINS, self._misfit_since + _ALL_JOINS)
        self.due = at + RANK * self._roster.rank(self._member)

    def _fits(self, wanted: Mapping[str, ShardMember], leaving: Collection[str]) -> bool:
        if not wanted:
            return True
        map = self._roster.map
        if not self._roster.is_usable or map is None or map.layout != self._layout:
            return False
        return wanted == map.members and not any(wanted[name].slots for name in leaving)

    def _loses_somebody(self, wanted: Mapping[str, ShardMember], leaving: Collection[str]) -> bool:
        """Whether objects are served by nobody until there is another map."""
        map = self._roster.map
        before = map.members if map is not None and self._roster.is_usable else {}
        gone = any(name not in wanted or wanted[name].process != member.process for name, member in before.items())
        return gone or any(name in before and before[name].slots for name in leaving)

    # What.

    def write(self, now: float, *, may_write: bool) -> Request | None:
        """What is to be sent, now that it is due: the next map, or a question for what stands at its place."""
        self.due = now + self._times.next_try(self._random)
        lease = self._roster.lease
        if (self._must_look and lease.body is None) or (self._is_foreign and now < lease.free_at):
            return Request("get", self._roster.name, timeout=self._times.timeout)
        if not may_write or not self._is_ours(now):
            return None
        wanted, leaving = self._roster.wanted()
        epoch = self._roster.map.epoch + 1 if self._roster.map is not None else 1
        return self._put(written(balanced(wanted, self._layout, leaving, epoch)))

    def _is_ours(self, now: float) -> bool:
        lease = self._roster.lease
        if note_of(lease.body, MAP) is None:
            # Whoever knows the last map can write it anew; all others wait for those who do.
            return (lease.body is None and self._roster.map is not None) or now >= lease.free_at
        return not self._roster.is_for_others()

    def erase(self) -> Request | None:
        """Take the map away, if there is one: then a single holder may have the Lease."""
        return self._put(None) if note_of(self._roster.lease.body, MAP) is not None else None

    def _put(self, text: str | None) -> Request:
        known = self._roster.lease.body
        body = lease_metadata.noted(
            known or empty_lease(self._roster.name, self._namespace),
            {MAP: text},
            lease_metadata.labels(self._roster.name),
        )
        return Request("update" if known else "create", self._roster.name, body, self._times.timeout)

    def answered(self, request: Request, answer: Raw | ApiError, now: float) -> bool:
        """Learn what stands at the place of the map; whether anything can follow from it."""
        if request.verb == "get" and (not isinstance(answer, ApiError) or answer.status == 404):
            self.due = min(self.due, now)  # now it is known what to write
        if isinstance(answer, ApiError):
            is_gone = answer.status == 404 and self._is_foreign
            self._must_look = answer.status == 409 and (request.verb == "create" or self._is_foreign)
            if is_gone:
                self._is_foreign = False
                self._roster.lease.see(None, now)
            return is_gone
        if request.verb != "get":
            return False  # it counts when the watch shows it: everything has to be seen in its order
        self._must_look, self._is_foreign = False, note_of(answer, MAP) is None
        if self._is_foreign:
            self._roster.lease.see(answer, now)
        return self._is_foreign


# Seconds after which the empty Lease of a member that has left is deleted. No request of its process can be under way
# any more then.
_TOMBSTONE = 3600.0


class LeaseReaper:
    """Done by one member for all others."""

    def __init__(self, member: str, namespace: str, roster: Membership, times: Times, random: random.Random) -> None:
        self.due = math.inf
        """When to look again. Renewals only put off what is to be done, so it is never too late."""
        self._member = member
        self._namespace = namespace
        self._roster = roster
        self._times = times
        self._random = random
        self._next: dict[str, float] = {}
        """When a Lease may be tried again."""

    def plan(self) -> None:
        """Find out when somebody may be due, now that members have come or gone."""
        self.due = min((at for _, at in self._dues()), default=math.inf)

    def _dues(self) -> Iterator[tuple[str, float]]:
        turn = RANK * self._roster.rank(self._member)
        known = self._roster.map.members if self._roster.map is not None else {}
        for name, seen in self._roster.members.items():
            if name == self._member:
                continue
            if seen.record.holder or (seen.body is None and name in known):
                yield name, max(seen.free_at + turn, self._next.get(name, NEVER))
            elif seen.body is not None:
                yield name, max(seen.free_at + _TOMBSTONE + turn, self._next.get(name, NEVER))

    def hold(self, now: float, wall: datetime.datetime) -> list[Request]:
        """Requests for all that are due."""
        found = [name for name, at in self._dues() if at <= now]
        for name in found:
            self._next[name] = math.inf
        self.plan()
        return [self._bury(name, wall) for name in found]

    def answered(self, name: str, now: float) -> None:
        """A request for this Lease has ended. What has become of it is shown by the watch."""
        self._next[name] = now + self._times.next_try(self._random)
        self.plan()

    def _bury(self, name: str, wall: datetime.datetime) -> Request:
        seen = self._roster.members[name]
        if seen.body is not None and not seen.record.holder:
            return Request("delete", name, timeout=self._times.timeout)
        # A Lease that has vanished is created, so that whoever has held it finds another one in its place.
        empty = LeaseRecord("", stamp(wall), stamp(wall), seen.record.transitions, duration=1.0)
        body = lease_metadata.noted(
            seen.body or empty_lease(name, self._namespace), {}, lease_metadata.labels(self._roster.name)
        )
        return Request("update" if seen.body else "create", name, empty.put_into(body), self._times.timeout)


# Seconds for which the last ones to leave wait for each other, so that one of them can take the map away.
_LAST = 1.0


class Ring:
    """One member."""

    def __init__(
        self,
        name: str,
        namespace: str,
        pod: str,
        identify: Callable[[], str],
        *,
        times: Times,
        random: random.Random,
        layout: ShardLayout,
        serves: Collection[str] = (),
        place: str | None = None,
        address: str | None = None,
    ) -> None:
        """`identify` gives another name each time: whoever tries to join again does so as somebody else."""
        self.name = name
        self.member = f"{name}-{pod}"
        self._identify = identify
        self._layout = layout
        self._serves = frozenset(serves)
        self._address = address
        self._keeper = LeaseLock(
            self.member,
            namespace,
            identify(),
            times=times,
            random=random,
            place=place,
            labels=lease_metadata.labels(name),
            notes=self._told,
        )
        self._keeper.may_take = False
        self._roster = Membership(name, layout, times, random)
        self._scribe = ShardMapWriter(self.member, namespace, self._roster, layout, times, random)
        self._burials = LeaseReaper(self.member, namespace, self._roster, times, random)
        self._version: str | None = None
        """The version of the map that `_given` follows from."""
        self._given: Shares = {}
        """What the map gives us."""
        self._held: Shares = {}
        """What we have: not yet what others may still work on."""
        self._acted_on: str | None = None
        """The version of the map that the operator has acted on."""
        self._keeps: frozenset[int] = frozenset()
        self._state = ElectionState.STANDBY
        self._known_as = self._keeper.identity
        self._is_leaving = self._is_ready = self._is_sighted = False
        self._stops_at: float | None = None
        """Until when the others are waited for, once our own Lease is given back."""
        self._is_over = False
        self._is_news = True
        """Something has come from which something may follow."""
        self._sending: set[Request] = set()
        """Requests that are not for our own Lease."""

    # What happens.

    def listed(self, bodies: Sequence[Raw], now: float) -> None:
        self._keeper.listed(bodies, now)
        self._roster.listed(bodies, now)
        self._is_news = self._is_sighted = True
        self._join(now)
        self._follow(now)

    def saw(self, type: str, body: Raw, now: float) -> None:
        self._keeper.saw(type, body, now)
        self._is_news |= self._roster.see(metadata(body)["name"], None if type == "DELETED" else body, now)
        self._follow(now)

    def lost_sight(self, now: float) -> None:
        self._is_sighted = False
        self._keeper.lost_sight(now)
        self._roster.lose_sight()

    def answered(self, request: Request, answer: Raw | ApiError, now: float) -> None:
        if request not in self._sending:
            self._keeper.answered(request, answer, now)
        else:
            self._sending.remove(request)
            if self._stops_at is not None:
                self._is_over = True
            elif request.name == self.name:
                self._is_news |= self._scribe.answered(request, answer, now)
            else:
                self._burials.answered(request.name, now)
        self._follow(now)

    # What follows.

    def _follow(self, now: float) -> None:
        """Draw the consequences of what was seen."""
        state, identity = self._keeper.state(now), self._keeper.identity
        if identity != self._known_as or (state is ElectionState.STANDBY and self._state is not ElectionState.STANDBY):
            # Whoever we were has nothing any more, though the map may have us in it still.
            self._known_as, self._held, self._acted_on = identity, {}, None
            self._version, self._is_news = None, True
        if self._is_news or state is not self._state:
            self._is_news, self._state = False, state
            if self._roster.version != self._version:
                self._give_up()
            if self._may_take():
                self._take()
            self._scribe.judge(now)
            self._burials.plan()

    def _give_up(self) -> None:
        """There is another map: what it gives to others is not ours from now on."""
        self._version, self._acted_on = self._roster.version, None
        map = self._roster.map
        if not self._roster.is_usable or map is None:
            return  # nobody takes anything without a map, and nobody has to give up anything
        mine = map.members.get(self.member)
        is_in = mine is not None and mine.process == self._keeper.identity and map.layout == self._layout
        self._given = {name: map.share(self.member, name) for name in self._serves} if is_in else {}
        self._held = {name: slots & self._given.get(name, frozenset()) for name, slots in self._held.items()}

    def _may_take(self) -> bool:
        """Whether everybody has said that nothing of what this map gives us is theirs any more."""
        map = self._roster.map
        if not self._roster.is_usable or map is None or self._acted_on != self._version:
            return False
        if self._is_leaving or self._state is not ElectionState.LEADING:
            return False
        others = ((name, member) for name, member in map.members.items() if name != self.member)
        return all(self._roster.has_acknowledged(name, member) for name, member in others)

    def _take(self) -> None:
        kept = self._keeps | self._roster.kept(besides=self.member)
        self._held = {name: self._held.get(name, frozenset()) | (slots - kept) for name, slots in self._given.items()}

    # Requests.

    def due(self) -> float:
        if self._stops_at is not None:
            return math.inf if self._is_over or self._sending else self._stops_at
        others = min(self._scribe.due, self._burials.due) if self._may_judge() else math.inf
        return min(self._keeper.due(), others)

    def _may_judge(self) -> bool:
        """Whether we see the others: who can't renew its own Lease, or has no watch, can't tell whether they do."""
        return self._state is ElectionState.LEADING and self._is_sighted

    def tick(self, now: float, wall: datetime.datetime) -> Sequence[Request]:
        if self._state is ElectionState.STANDBY and self._keeper.due() <= now:
            # Others may have put into the map, and buried since, whoever has tried to take our Lease before.
            self._keeper.identity = self._identify()
        requests = [*self._keeper.tick(now, wall)]
        self._follow(now)
        if self._state is ElectionState.STOPPED:
            return self._end(now)
        if self._may_judge():
            others = self._burials.hold(now, wall) if self._burials.due <= now else []
            if self._scribe.due <= now:
                others += filter(None, [self._scribe.write(now, may_write=not self._is_leaving)])
            self._sending.update(others)
            requests += others
        return requests

    def _end(self, now: float) -> Sequence[Request]:
        """
        Take the map away if nobody is left who shares anything: a single holder would wait for ever.

        When all leave at once, each would think that there are others. So they wait for each other for a moment.
        """
        if self._stops_at is None:
            self._stops_at = now + _LAST
            self._sending.clear()
        if self._is_over or self._sending:
            return ()
        others = self._roster.others(besides=self.member)
        if others:
            self._is_over = now >= self._stops_at or not all(lease_metadata.is_leaving(seen.body) for seen in others)
            return ()
        request = self._scribe.erase()
        if request is None:
            self._is_over = True
            return ()
        self._sending.add(request)
        return (request,)

    # What the operator says.

    def look(self, now: float) -> None:
        self._keeper.look(now)

    def serve(self, resources: Collection[str], now: float) -> None:
        """These are listed: take part, or tell the others that there is more."""
        if self._serves != frozenset(resources):
            self._serves = frozenset(resources)
            self._keeper.tell()
        self._is_ready = True
        self._join(now)

    def _join(self, now: float) -> None:
        """Take part, as soon as the objects and the other members are known."""
        if self._keeper.may_take or self._is_leaving or not (self._is_ready and self._is_sighted):
            return
        self._keeper.may_take = True
        if self._roster.map is None or self.member not in self._roster.map.members:
            self._keeper.trust_absence(now)  # whoever was here before us would be in the map

    def gave_up(self, map: str | None, keeps: Collection[int], now: float) -> None:
        """What this map has taken from us is left alone, but for what still runs in the slots `keeps`."""
        if map != self._version or (map == self._acted_on and self._keeps == frozenset(keeps)):
            return
        self._acted_on, self._keeps, self._is_news = map, frozenset(keeps), True
        self._keeper.tell()
        self._follow(now)

    def _told(self) -> Mapping[str, str | None]:
        return lease_metadata.of_member(
            self._layout, self._serves, self._acted_on, self._keeps, is_leaving=self._is_leaving, address=self._address
        )

    def leave(self) -> None:
        self._is_leaving = True
        self._keeper.leave()
        self._keeper.tell()

    def release(self) -> None:
        self._is_leaving, self._held = True, {}
        self._keeper.release()

    # Looking on.

    def standing(self, now: float) -> Standing:
        mine, is_usable = self._keeper.standing(now), self._roster.is_usable
        is_ending = mine.state is ElectionState.STOPPED and not self._is_over
        # All by hand, since `dataclasses.replace` takes longer than everything else that a renewal costs.
        return Standing(
            ElectionState.SUSPECT if is_ending else mine.state,
            mine.valid_until,
            mine.lease_end,
            mine.turn,
            mine.term,
            mine.identity,
            mine.holder,
            shares=self._held,
            map=self._version if is_usable else None,
            ring=self._roster.map if is_usable else None,
            problem=self._problem(),
        )

    def _problem(self) -> str | None:
        if self._roster.unknown_format is None or not self._roster.is_for_others():
            return None
        return (
            f"the shard map in the Lease {self.name} can't be read: {self._roster.unknown_format}; upgrade this "
            "replica, or stop the replicas of the other version"
        )
