"""Describe the state of the watches of dynamic kinds. Each belongs to one controller."""

import asyncio
import dataclasses
from collections.abc import Callable

import msgspec

from opkit._core.api.protocol import Lookups
from opkit._core.api.resource import ResourceSelector
from opkit._registry.plan.parts import Reference
from opkit._runtime.cache.progress import Scope, WatchProgress
from opkit._runtime.dynamic.record import kind_of
from opkit._runtime.resource.object_reader import ObjectReader
from opkit.errors import ApiError


@dataclasses.dataclass(eq=False, slots=True)
class DynamicWatch:
    """Hold what is known about a kind that some objects need. The manager adds what API discovery has found."""

    reference: Reference | None
    """The function that has returned the kind, or `None` for a kind of children."""
    kind: ResourceSelector
    started: float
    """The time when the kind was first needed, or got another namespace or CRD."""
    last_used: float
    expiry: asyncio.TimerHandle | None = None
    users: dict[str, None] = dataclasses.field(default_factory=dict)
    """The UIDs of the cached objects that need the kind."""
    waiting: dict[str, dict[Scope, bool]] = dataclasses.field(default_factory=dict)
    """The objects that could not go on, by UID: for each namespace, whether its list was still pending."""
    changed: asyncio.Event = dataclasses.field(default_factory=asyncio.Event)
    is_looked_up: bool = False
    unserved: ApiError | None = None
    """Why the kind has no watch: status 404 if it does not exist, 503 if discovery fails, and otherwise 400."""
    reader: ObjectReader | None = None
    """The reader of the cache. A kind that `owns=` also names has none here, nor has one that is only awaited."""
    progress: WatchProgress | None = None
    scopes: frozenset[Scope] = frozenset()
    count_children: Callable[[str], int] | None = None
    was_listed: bool = False

    @property
    def is_uncertain(self) -> bool:
        """Return whether it is unknown if the API server has the kind."""
        return not self.is_looked_up or (self.unserved is not None and self.unserved.status == 503)

    @property
    def is_only_awaited(self) -> bool:
        """Return whether this only tells when the server has a manifest's kind. Children are watched in any version."""
        return self.reference is None and self.kind.version is not None

    def list_errors(self, namespace: Scope) -> list[ApiError | None]:
        """Return the last error of each unfinished list that covers a namespace, or with `None` of all."""
        if self.progress is None or not (unsynced := self.progress.unsynced):
            return []
        scopes = unsynced if namespace is None else unsynced & {None, namespace}
        return [self.progress.errors.get(scope) for scope in sorted(scopes, key=str)]

    def is_listing(self, namespace: Scope) -> bool:
        """Return whether a list is unfinished, and not for lack of a permission."""
        if self.progress is None or not self.progress.unsynced:
            return False
        return any(error is None or error.status != 403 for error in self.list_errors(namespace))


class DynamicWatches(Lookups):
    """Hold the watches of all controllers, as the keys of the lookups that API discovery answers."""

    def __init__(self) -> None:
        super().__init__()
        self._by_owner: dict[tuple[str, str], dict[DynamicWatch, None]] = {}

    def start(self, owner: tuple[str, str], watch: DynamicWatch) -> None:
        """Ask for a kind on behalf of the primary resource with this group and plural."""
        self._by_owner.setdefault(owner, {})[watch] = None
        self.add(watch, watch.kind)

    def stop(self, owner: tuple[str, str], watch: DynamicWatch) -> None:
        """Undo `start`."""
        del self._by_owner[owner][watch]
        if not self._by_owner[owner]:
            del self._by_owner[owner]
        self.remove(watch)

    def kinds_with_children(self, owner: tuple[str, str], uid: str) -> list[ResourceSelector]:
        """Return the kinds whose caches show a child of an object, whatever its record says."""
        return [
            kind_of(watch.reader.resource)
            for watch in self._by_owner.get(owner, ())
            if watch.reader and watch.count_children and watch.count_children(uid)
        ]


class Need(msgspec.Struct, frozen=True):
    """Name a kind that an object needs in one namespace, or with `None` in all that are watched."""

    watch: DynamicWatch
    namespace: Scope
