"""
The scribe: writes the next map of a ring, when the last one does not fit its members any more.

Every member has one, and all would write the same: they take turns, and the server accepts one map for each version.
Knows the Lease with the map also when it is none yet, and does not come by the watch: a single holder has it then, and
is waited for.
"""

from __future__ import annotations

import math
import random
from collections.abc import Collection, Mapping

from opkit._core.api.body import Raw
from opkit._core.sharding import Layout, Member, balanced, written
from opkit._leaderelection import lease_metadata
from opkit._leaderelection.elector import Request, Times
from opkit._leaderelection.record import MAP, empty_lease, note_of
from opkit._leaderelection.roster import Roster
from opkit.errors import ApiError

RANK = 0.5
"""Seconds between those who want to do the same for all: mostly the first has done it by then."""

# Seconds for which joins are collected, from the last one and from the first one on: each map costs everybody a write.
_JOINS, _ALL_JOINS = 1.0, 5.0


class Scribe:
    """Writes maps for one member."""

    def __init__(
        self, member: str, namespace: str, roster: Roster, layout: Layout, times: Times, random: random.Random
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

    def _fits(self, wanted: Mapping[str, Member], leaving: Collection[str]) -> bool:
        if not wanted:
            return True
        map = self._roster.map
        if not self._roster.is_usable or map is None or map.layout != self._layout:
            return False
        return wanted == map.members and not any(wanted[name].slots for name in leaving)

    def _loses_somebody(self, wanted: Mapping[str, Member], leaving: Collection[str]) -> bool:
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
