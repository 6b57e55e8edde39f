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
"""

from __future__ import annotations

import datetime
import math
import random
from collections.abc import Callable, Collection, Mapping, Sequence

from opkit._core.api.body import Raw, metadata
from opkit._core.sharding import Layout
from opkit._leaderelection import lease_metadata
from opkit._leaderelection.burials import Burials
from opkit._leaderelection.elector import Request, Shares, Standing, Times
from opkit._leaderelection.lease_lock import Keeper
from opkit._leaderelection.roster import Roster
from opkit._leaderelection.scribe import Scribe
from opkit._leaderelection.state import State
from opkit.errors import ApiError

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
        layout: Layout,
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
        self._keeper = Keeper(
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
        self._roster = Roster(name, layout, times, random)
        self._scribe = Scribe(self.member, namespace, self._roster, layout, times, random)
        self._burials = Burials(self.member, namespace, self._roster, times, random)
        self._version: str | None = None
        """The version of the map that `_given` follows from."""
        self._given: Shares = {}
        """What the map gives us."""
        self._held: Shares = {}
        """What we have: not yet what others may still work on."""
        self._acted_on: str | None = None
        """The version of the map that the operator has acted on."""
        self._keeps: frozenset[int] = frozenset()
        self._state = State.STANDBY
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
        if identity != self._known_as or (state is State.STANDBY and self._state is not State.STANDBY):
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
        if self._is_leaving or self._state is not State.LEADING:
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
        return self._state is State.LEADING and self._is_sighted

    def tick(self, now: float, wall: datetime.datetime) -> Sequence[Request]:
        if self._state is State.STANDBY and self._keeper.due() <= now:
            # Others may have put into the map, and buried since, whoever has tried to take our Lease before.
            self._keeper.identity = self._identify()
        requests = [*self._keeper.tick(now, wall)]
        self._follow(now)
        if self._state is State.STOPPED:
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
        is_ending = mine.state is State.STOPPED and not self._is_over
        # All by hand, since `dataclasses.replace` takes longer than everything else that a renewal costs.
        return Standing(
            State.SUSPECT if is_ending else mine.state,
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
