"""
The roster: what is seen of a ring, its members and its map.

Takes the Leases of the ring in the order in which they were written. Says who belongs into the map; never decides who
writes it, and sends nothing.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Mapping

from opkit._core.api.body import Raw, metadata
from opkit._core.sharding import Layout, Map, Member, UnknownFormat, UnusableMap, read
from opkit._leaderelection import lease_metadata
from opkit._leaderelection.elector import Times
from opkit._leaderelection.observed_lease import Witness
from opkit._leaderelection.record import MAP, note_of


class Roster:
    """All Leases of one ring."""

    def __init__(self, name: str, layout: Layout, times: Times, random: random.Random) -> None:
        self.name = name
        self.members: dict[str, Witness] = {}
        """By the names of their Leases: all that there are, and all that are in the map."""
        self.lease = Witness(times, random)
        """The one with the map."""
        self.map: Map | None = None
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

    def _meet(self, name: str) -> Witness:
        self.members[name] = Witness(self._times, self._random)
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
        except UnusableMap as error:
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

    def others(self, besides: str) -> list[Witness]:
        """Those beside this member who hold a Lease, or may live without one."""
        return [
            seen
            for other, seen in self.members.items()
            if other != besides and (seen.record.holder or seen.body is None)
        ]

    def has_acknowledged(self, name: str, member: Member) -> bool:
        """Whether this member of the map has acted on it: it holds nothing more that the map gives to others."""
        seen = self.members[name]
        return seen.record.holder == member.process and lease_metadata.seen_map_of(seen.body) == self.version

    def kept(self, besides: str) -> frozenset[int]:
        """The slots in which something of the others still runs, though the map has given them away."""
        known = self.map.members if self.map is not None else {}
        return frozenset().union(
            *(lease_metadata.keeps_of(self.members[name].body) for name in known if name != besides)
        )

    def wanted(self) -> tuple[dict[str, Member], set[str]]:
        """Who belongs into the map, with the slots that they have in it; and who of them is about to leave."""
        known: Mapping[str, Member] = self.map.members if self.map is not None else {}
        members, leaving = {}, set()
        for name, seen in self.members.items():
            before = known.get(name)
            if seen.body is None:
                if before is not None:  # its Lease has vanished, and it may live
                    members[name] = before
            elif seen.record.holder and lease_metadata.layout_of(seen.body) == str(self._layout):
                slots = before.slots if before is not None else frozenset()
                serves, address = lease_metadata.serves_of(seen.body), lease_metadata.address_of(seen.body)
                members[name] = Member(seen.record.holder, serves, slots, address)
                if lease_metadata.is_leaving(seen.body):
                    leaving.add(name)
        return members, leaving

    def is_for_others(self) -> bool:
        """Whether replicas that put objects into other slots are at work: we wait until all of them are gone."""
        try:
            layout: str | None = str(read(note_of(self.lease.body, MAP) or "").layout)
        except UnknownFormat:
            layout = None
        except UnusableMap:
            return False
        if layout == str(self._layout):
            return False
        theirs = (lease_metadata.layout_of(seen.body) for seen in self.members.values() if seen.record.holder)
        return any(one == layout if layout is not None else one != str(self._layout) for one in theirs)
