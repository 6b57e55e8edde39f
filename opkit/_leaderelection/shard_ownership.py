"""
Determine whether this replica owns an object when sharding is enabled.

Ownership is checked before an event is filtered, and again when a reconcile starts.
"""

import dataclasses
import functools
from collections.abc import Callable, Mapping
from typing import Protocol

from opkit._core.api.body import Body, Raw, identity, metadata
from opkit._core.bounded_dict import BoundedDict
from opkit._core.sharding import MAX_SHARDS, ShardLayout, shard_of, shard_of_text
from opkit._leaderelection.elector import ElectionStatus
from opkit._leaderelection.state import ElectionState

Key = Callable[[str | None, str, str], str]
"""A function from an object's namespace, name and UID to a shard key. Objects with equal keys share a shard."""

# The size of the shard lookup cache. Each event looks up its object several times.
_REMEMBERED = 1 << 17

_NOTHING: frozenset[int] = frozenset()


@dataclasses.dataclass(frozen=True, slots=True)
class Shards:
    """
    Configure how objects are divided among replicas, in the leader election mode `SHARDED`.

    `by` is `"uid"`, `"namespace"`, or a function of namespace, name and UID that returns a string. Objects with the
    same value stay on the same replica. `count` is the number of shards, a power of two from 16 to 1024. Replicas that
    differ in `by` or `count` never work at the same time: the new ones wait until the old ones have stopped.

    ```python
    @opkit.startup()
    def configure(settings: opkit.Settings):
        settings.leader_election.mode = "sharded"
        settings.leader_election.lease_name = "widgets"
        settings.leader_election.sharding = opkit.Shards(by="namespace", count=64)
    ```
    """

    by: str | Key = "uid"
    count: int = 128

    def __post_init__(self) -> None:
        if not callable(self.by) and self.by not in ("uid", "namespace"):
            raise ValueError(f'Shards(by=...) must be "uid", "namespace" or a function, not {self.by!r}')
        if self.count not in {2**power for power in range(4, MAX_SHARDS.bit_length())}:
            raise ValueError(f"Shards(count=...) must be a power of two from 16 to {MAX_SHARDS}, not {self.count!r}")

    @property
    def layout(self) -> ShardLayout:
        """Return the shard key and the number of shards, on which all replicas must agree."""
        key = f"{self.by.__module__}.{self.by.__qualname__}" if callable(self.by) else self.by
        return ShardLayout(key, self.count)


class Sharder(Protocol):
    """
    Divide objects among replicas by your own rule, in the leader election mode `SHARDED`.

    ```python
    import asyncio
    import os


    class ByRegion:
        async def run(self, changed):
            await asyncio.Event().wait()  # the assignment never changes

        def owns(self, body):
            return body.spec.get("region") == os.environ["REGION"]

        def until(self):
            return None
    ```
    """

    async def run(self, changed: Callable[[], None]) -> None:
        """
        Keep track of which objects this replica owns, until cancelled. Call `changed` when the results of `owns`
        change.
        """

    def owns(self, body: Body) -> bool:
        """
        Return whether this replica owns an object. It is called for every event and reconcile, so it must be fast.
        """

    def until(self) -> float | None:
        """
        Return the time at which the results of `owns` expire, or `None` if they hold until `changed` is called.

        The clock is `time.clock_gettime(time.CLOCK_BOOTTIME)` on Linux, and `CLOCK_MONOTONIC` on other Unix systems.
        """


@dataclasses.dataclass(frozen=True, slots=True)
class OwnershipChange:
    """Describe which objects of one kind this replica has gained or lost in a shard rebalance."""

    has_lost: bool
    """Whether some objects now belong to another replica."""
    is_new: Callable[[Raw], bool] | None
    """A function that returns whether this replica has just gained an object; `None` if it gained no objects."""


class ShardOwnership(Protocol):
    """Determine which objects this replica owns."""

    def has(self, kind: str, raw: Raw) -> bool:
        """Return whether this replica owns an object."""

    def shard_of(self, raw: Raw) -> int:
        """Return the shard of an object."""

    def count(self, kind: str) -> int:
        """Return the number of shards of a kind that this replica owns."""

    def follow(self, status: ElectionStatus) -> Callable[[str], OwnershipChange]:
        """
        Update the owned objects from an election status. Return a function that gives each kind's `OwnershipChange`.
        """


class ShardMapOwnership:
    """
    Determine which objects this replica owns, by hashing them to shards and looking those up in the shard map.

    A replica that caches only its own shards must list the objects of a new shard before it reconciles them. The
    attribute `given` has the shards to list, and `known` the shards whose caches are synced.
    """

    def __init__(self, shards: Shards) -> None:
        self.shards = shards
        self._held: Mapping[str, frozenset[int]] = {}
        self.shard_of = _shard_function(shards)
        self.known: Mapping[str, frozenset[int]] | None = None
        """For each kind, the shards whose objects are cached and synced, or `None` if all objects are cached."""
        self.given: Mapping[str, frozenset[int]] = {}
        """The shards that this replica owns or will own. Updated only if it caches just its own shards."""

    def has(self, kind: str, raw: Raw) -> bool:
        return self.shard_of(raw) in self._held.get(kind, _NOTHING)

    def count(self, kind: str) -> int:
        return len(self._held.get(kind, _NOTHING))

    def follow(self, status: ElectionStatus) -> Callable[[str], OwnershipChange]:
        before, self._held = self._held, status.shares or {}
        if self.known is not None:
            known, self.given = self.known, _assigned_shards(status) or self.given
            self._held = {kind: shards & known.get(kind, _NOTHING) for kind, shards in self._held.items()}
        after = self._held

        def change(kind: str) -> OwnershipChange:
            old, new = before.get(kind, _NOTHING), after.get(kind, _NOTHING)
            gained = new - old
            return OwnershipChange(bool(old - new), (lambda raw: self.shard_of(raw) in gained) if gained else None)

        return change


def _assigned_shards(status: ElectionStatus) -> Mapping[str, frozenset[int]] | None:
    """
    Return the shards that the shard map assigns to this replica, whether or not their previous owners have released
    them.

    Return `None` if this replica is not in the shard map. The replica is then joining or leaving, and keeps its caches.
    """
    shard_map = status.shard_map
    if shard_map is None:
        return None
    name = next((name for name, one in shard_map.members.items() if one.process == status.identity), None)
    if name is None:
        return None
    return {kind: shard_map.share(name, kind) for kind in shard_map.members[name].serves}


class ScopeOwnership:
    """Determine which objects this replica owns by asking the user's `opkit.Sharder`."""

    def __init__(self, scope: Sharder) -> None:
        self._scope = scope
        self._is_held = False
        self._known: BoundedDict[str, bool] = BoundedDict(_REMEMBERED)
        """The last result of `Sharder.owns` for each UID, to detect a new owner. Forgetting one costs a reconcile."""

    def has(self, kind: str, raw: Raw) -> bool:
        self._known[identity(raw)] = found = self._is_held and bool(self._scope.owns(Body.of(raw)))
        return found

    def shard_of(self, raw: Raw) -> int:
        return 0

    def count(self, kind: str) -> int:
        return int(self._is_held)

    def follow(self, status: ElectionStatus) -> Callable[[str], OwnershipChange]:
        self._is_held = status.state in (ElectionState.LEADING, ElectionState.SUSPECT)
        before = self._known
        self._known = BoundedDict(_REMEMBERED)
        return lambda kind: OwnershipChange(
            True, lambda raw: self.has(kind, raw) and not before.get(identity(raw), False)
        )


def _shard_function(shards: Shards) -> Callable[[Raw], int]:
    by, count = shards.by, shards.count
    if callable(by):
        return lambda raw: shard_of_text(
            by(metadata(raw).get("namespace"), metadata(raw).get("name", ""), identity(raw)), count
        )
    if by == "namespace":
        of_text = functools.lru_cache(_REMEMBERED)(functools.partial(shard_of_text, count=count))
        return lambda raw: of_text(metadata(raw).get("namespace") or "")
    of_uid = functools.lru_cache(_REMEMBERED)(functools.partial(shard_of, count=count))
    return lambda raw: of_uid(identity(raw))
