"""
Who owns whom, and where each object is.

Takes notes of objects that are stored and gone; gives places. Never looks into storage, and never decides what follows.
"""

from __future__ import annotations

from opkit._apiserver.storage.storage import Key

Place = tuple[Key, str, str]
"""Where an object is: the kind's key, namespace, name."""


class Ownership:
    """The owners of each place, and what each owner owns. Owners are known by their UIDs."""

    def __init__(self) -> None:
        self._owners: dict[Place, frozenset[str]] = {}
        self._dependents: dict[str, set[Place]] = {}
        self._places: dict[str, Place] = {}

    def put(self, place: Place, uid: str, owners: frozenset[str]) -> list[Place]:
        """Record a stored object. Return the owners that it has left, which may have been waiting for it."""
        before = self._link(place, owners)
        self._places[uid] = place
        return [self._places[owner] for owner in sorted(before - owners) if owner in self._places]

    def drop(self, place: Place, uid: str) -> list[Place]:
        """An object is gone. Gives those whom that concerns: what it owned, then its own owners."""
        owners = self._link(place, frozenset())
        self._places.pop(uid, None)
        # In an order of their own: sets have another one in each process.
        dependents = sorted(self._dependents.pop(uid, ()))
        return dependents + [self._places[owner] for owner in sorted(owners) if owner in self._places]

    def place_of(self, uid: str) -> Place | None:
        return self._places.get(uid)

    def dependents(self, uid: str) -> list[Place]:
        """What this object owns, in order."""
        return sorted(self._dependents.get(uid, ()))

    def _link(self, place: Place, owners: frozenset[str]) -> frozenset[str]:
        """Give a place these owners; gives those that it had."""
        before = self._owners.pop(place, frozenset())
        for uid in before - owners:
            self._dependents.get(uid, set()).discard(place)
        if owners:
            self._owners[place] = owners
            for uid in owners:
                self._dependents.setdefault(uid, set()).add(place)
        return before
