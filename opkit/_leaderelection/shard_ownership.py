"""
Shares: which objects are this replica's, where several share them.

Takes what an election gives; says of an object whether that is in it. It is asked before the filters, and once more
when a run begins. Never decides who has what.
"""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable, Mapping
from typing import Protocol

from opkit._core.api.body import Body, Raw, identity, metadata
from opkit._core.sharding import MOST_SLOTS, ShardLayout, slot_of, slot_of_text
from opkit._leaderelection.elector import Standing
from opkit._leaderelection.state import ElectionState

Key = Callable[[str | None, str, str], str]
"""Tells from the namespace, the name and the UID of an object, which never change, with which others it stays."""

# Objects whose slots are remembered: each is asked for several times per event.
_REMEMBERED = 1 << 17

_NOTHING: frozenset[int] = frozenset()


@dataclasses.dataclass(frozen=True, slots=True)
class Shards:
    """
    How replicas share the objects, for the mode `SCOPED`.

    `by` is `"uid"`, `"namespace"`, which keeps the objects of a namespace together, or a function of namespace, name
    and UID that gives a text: objects with the same text stay together. `slots` is the number of parts that are given
    to replicas, a power of two from 16 to 1024. Replicas that differ in one of them don't share anything: the new ones
    wait until the old ones are gone.
    """

    by: str | Key = "uid"
    slots: int = 128

    def __post_init__(self) -> None:
        if not callable(self.by) and self.by not in ("uid", "namespace"):
            raise ValueError(f'Shards(by=...) must be "uid", "namespace" or a function, not {self.by!r}')
        if self.slots not in {2**power for power in range(4, MOST_SLOTS.bit_length())}:
            raise ValueError(f"Shards(slots=...) must be a power of two from 16 to {MOST_SLOTS}, not {self.slots!r}")

    @property
    def layout(self) -> ShardLayout:
        """What all replicas have to agree on."""
        key = f"{self.by.__module__}.{self.by.__qualname__}" if callable(self.by) else self.by
        return ShardLayout(key, self.slots)


class Scope(Protocol):
    """An agreement of the author's own on who has which objects, for the mode `SCOPED`."""

    async def run(self, changed: Callable[[], None]) -> None:
        """Take part in the agreement until cancelled. Call `changed` when `owns` gives other answers than before."""

    def owns(self, body: Body) -> bool:
        """Whether an object is this replica's. Asked for each event and each run: it must be quick."""

    def until(self) -> float | None:
        """Until when these answers hold, in the seconds of `opkit.clock.moment`; `None`: until they change."""


@dataclasses.dataclass(frozen=True, slots=True)
class Change:
    """What has become of the objects of one kind."""

    has_lost: bool
    """Some of them are another replica's by now."""
    is_new: Callable[[Raw], bool] | None
    """Tells those that have become ours; `None`: there are none."""


class ShardOwnership(Protocol):
    """What this replica has of the objects."""

    def has(self, kind: str, raw: Raw) -> bool:
        """Whether an object is this replica's."""

    def slot(self, raw: Raw) -> int:
        """The part of the objects that one belongs to."""

    def count(self, kind: str) -> int:
        """How many parts of a kind are this replica's."""

    def follow(self, standing: Standing) -> Callable[[str], Change]:
        """Take what an election gives; what has changed by that, for each kind."""


class Slots:
    """
    Shares by the slots of a ring.

    A replica that does not keep the objects of the others has to list those that become its own. So it may have a slot
    and not work in it yet: `known` tells where it can, and `given` what there is to list.
    """

    def __init__(self, shards: Shards) -> None:
        self.shards = shards
        self._held: Mapping[str, frozenset[int]] = {}
        self.slot = _slotting(shards)
        self.known: Mapping[str, frozenset[int]] | None = None
        """The slots of each kind whose objects are all here; `None`: those of all replicas are."""
        self.given: Mapping[str, frozenset[int]] = {}
        """The slots that this replica has, or is about to have. Only kept up to date together with `known`."""

    def has(self, kind: str, raw: Raw) -> bool:
        return self.slot(raw) in self._held.get(kind, _NOTHING)

    def count(self, kind: str) -> int:
        return len(self._held.get(kind, _NOTHING))

    def follow(self, standing: Standing) -> Callable[[str], Change]:
        before, self._held = self._held, standing.shares or {}
        if self.known is not None:
            known, self.given = self.known, _given(standing) or self.given
            self._held = {kind: slots & known.get(kind, _NOTHING) for kind, slots in self._held.items()}
        after = self._held

        def change(kind: str) -> Change:
            old, new = before.get(kind, _NOTHING), after.get(kind, _NOTHING)
            gained = new - old
            return Change(bool(old - new), (lambda raw: self.slot(raw) in gained) if gained else None)

        return change


def _given(standing: Standing) -> Mapping[str, frozenset[int]] | None:
    """
    What the map gives to this replica, whether others have let go of it or not; `None` if it is not in the map.

    Whoever is not in it will be soon, or leaves: it keeps what it has until then.
    """
    ring = standing.ring
    if ring is None:
        return None
    name = next((name for name, one in ring.members.items() if one.process == standing.identity), None)
    if name is None:
        return None
    return {kind: ring.share(name, kind) for kind in ring.members[name].serves}


class Agreed:
    """Shares by a scope of the author's own."""

    def __init__(self, scope: Scope) -> None:
        self._scope = scope
        self._is_held = False
        self._known: dict[str, bool] = {}
        """The last answers, by UID: what has changed since is what changes hands."""

    def has(self, kind: str, raw: Raw) -> bool:
        if len(self._known) >= _REMEMBERED:
            self._known.clear()  # what is not known looks new, and is reconciled once more than needed
        self._known[identity(raw)] = found = self._is_held and bool(self._scope.owns(Body.of(raw)))
        return found

    def slot(self, raw: Raw) -> int:
        return 0

    def count(self, kind: str) -> int:
        return int(self._is_held)

    def follow(self, standing: Standing) -> Callable[[str], Change]:
        self._is_held = standing.state in (ElectionState.LEADING, ElectionState.SUSPECT)
        before, self._known = self._known, {}
        return lambda kind: Change(True, lambda raw: self.has(kind, raw) and not before.get(identity(raw), False))


def _slotting(shards: Shards) -> Callable[[Raw], int]:
    by, slots = shards.by, shards.slots
    if callable(by):
        return lambda raw: slot_of_text(
            by(metadata(raw).get("namespace"), metadata(raw).get("name", ""), identity(raw)), slots
        )
    if by == "namespace":
        of_text = functools.lru_cache(_REMEMBERED)(functools.partial(slot_of_text, slots=slots))
        return lambda raw: of_text(metadata(raw).get("namespace") or "")
    of_uid = functools.lru_cache(_REMEMBERED)(functools.partial(slot_of, slots=slots))
    return lambda raw: of_uid(identity(raw))
