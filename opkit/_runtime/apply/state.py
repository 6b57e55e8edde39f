"""Hold what a process remembers about its applies. Losing any of it only costs requests."""

import asyncio
import collections
import dataclasses
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource
from opkit._core.bounded_dict import BoundedDict
from opkit._runtime.apply.manager_migration import ManagerMigration
from opkit._runtime.apply.request import Uncached
from opkit._runtime.observers.observer import Write

_MAX_REMEMBERED = 100_000
_MAX_UNWATCHED = 1000


def name_key(resource: Resource, meta: Raw) -> int:
    """Return the hash of an object's kind, namespace and name, which is the same in all API versions."""
    return hash((resource.kind_key, meta.get("namespace"), meta.get("name")))


def bounded() -> BoundedDict[Any, Any]:
    """Return an empty dict that can hold the children of a large operator."""
    return BoundedDict(_MAX_REMEMBERED)


@dataclasses.dataclass(eq=False, slots=True)
class ApplyState:
    migration: ManagerMigration = dataclasses.field(default_factory=ManagerMigration)
    creating: asyncio.Lock = dataclasses.field(default_factory=asyncio.Lock)
    uncached: dict[int, Uncached] = dataclasses.field(default_factory=bounded)
    """By `name_key`: each applied child that is not cached."""
    forced: dict[str, dict[int, int]] = dataclasses.field(default_factory=lambda: collections.defaultdict(bounded))
    """By controller's field manager and `name_key`: the hashed UID of the child for which a forced apply succeeded."""
    needs_nulls: dict[int, None] = dataclasses.field(default_factory=bounded)
    """The objects whose last write succeeded only with nulls."""
    warned_of_admission: dict[tuple[str, str], None] = dataclasses.field(default_factory=bounded)
    """The kinds and field managers for which a change by admission has been logged."""
    unwatched: dict[str, dict[int, None]] = dataclasses.field(default_factory=bounded)
    """By the UID of a handled object: the `name_key` of each applied object whose deletion no watch will show."""

    def forget(self, key: int, uid: str | None = None) -> None:
        """Forget a deleted object. With a UID, keep what is known about a newer one with its name."""
        if key in self.uncached and uid in (None, self.uncached[key].precondition.get("uid")):
            del self.uncached[key]
        for manager, forced in self.forced.items():
            self.migration.forget(uid or "", manager)
            if uid is None or forced.get(key) == hash(uid):
                forced.pop(key, None)
        self.needs_nulls.pop(key, None)
        for child in self.unwatched.pop(uid or "", ()):
            self.forget(child)

    def note_unwatched_write(self, write: Write, handled: str) -> None:
        """Follow a write for a handled object to a kind that is not watched."""
        key = name_key(write.resource, {"namespace": write.namespace, "name": write.name})
        if write.verb == "apply":
            if key not in self.unwatched.get(handled, ()):
                self.unwatched.setdefault(handled, BoundedDict(_MAX_UNWATCHED))[key] = None
        elif write.verb == "delete":
            self.unwatched.get(handled, {}).pop(key, None)
            self.forget(key)
