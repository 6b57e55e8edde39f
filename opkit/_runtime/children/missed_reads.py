"""
Keep a handler from overwriting a child that `secondary()` has not shown it (rule 13.14).

The handler may have generated a new password for it. The cache can lack a child because its watch lags or has just
begun, and can't tell from a cached body whether every child is the owner's.
"""

import dataclasses
from collections.abc import Callable, Collection, Iterable
from typing import NamedTuple

from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.resource import Resource, ResourceSelector
from opkit.errors import Conflict


class Read(NamedTuple):
    """Describe a list, or a read by name that has found nothing."""

    kind: ResourceSelector
    found: Collection[str]
    """The UIDs of the objects that it has returned."""
    repeat: Callable[[], Iterable[Raw]]


@dataclasses.dataclass(eq=False, slots=True)
class MissedReads:
    """Compare the reads of one reconcile with the children that its applies find on the API server."""

    show: Callable[[Resource, Raw], None]
    """A function that makes an object known to `secondary()`."""
    reads: dict[str | None, list[Read]] = dataclasses.field(default_factory=dict)
    written: set[str] = dataclasses.field(default_factory=set)
    """The UIDs of the objects that the handler has written, and so knows of."""

    def add(self, name: str | None, read: Read) -> None:
        """Record a read of a name or, with `None`, a list."""
        self.reads.setdefault(name, []).append(read)

    def reads_without(self, resource: Resource, child: Raw) -> list[Read]:
        if not self.reads or (uid := identity(child)) in self.written:
            return []
        reads = [*self.reads.get(metadata(child)["name"], ()), *self.reads.get(None, ())]
        return [read for read in reads if uid not in read.found and read.kind.matches_kind(resource)]

    def check(self, reads: Iterable[Read], resource: Resource, child: Raw) -> None:
        """Raise `Conflict` if one of these reads returns a child now, so that the handler is called again."""
        self.show(resource, child)
        if any(identity(found) == identity(child) for read in reads for found in read.repeat()):
            raise Conflict(f"{resource.kind} {reference(child)} exists, but secondary() did not show it to this run")
