"""Hold what a process remembers about its applies. Losing any of it only costs requests."""

from __future__ import annotations

import asyncio
import dataclasses
from typing import TypeVar

from opkit._core.api.resource import Resource
from opkit._runtime.apply.manager_migration import ManagerMigration
from opkit._runtime.apply.request import Uncached

K = TypeVar("K")
V = TypeVar("V")

_MAX_REMEMBERED = 100_000


@dataclasses.dataclass(eq=False, slots=True)
class ApplyState:
    """Store what the applies of all handler calls share."""

    migration: ManagerMigration
    creating: asyncio.Lock = dataclasses.field(default_factory=asyncio.Lock)
    uncached: dict[str, Uncached] = dataclasses.field(default_factory=dict)
    """By URL path: each applied child that is not cached."""
    forced: dict[int, int] = dataclasses.field(default_factory=dict)
    """By the hash of URL path and field manager: the hashed UID of the child for which a forced apply has succeeded."""
    needs_nulls: dict[tuple[Resource, str], None] = dataclasses.field(default_factory=dict)
    """The objects whose last write succeeded only with nulls."""
    warned_of_admission: dict[tuple[str, str], None] = dataclasses.field(default_factory=dict)
    """The kinds and field managers for which a change by admission has been logged."""


def remember(entries: dict[K, V], key: K, value: V) -> None:
    """Set an entry, and drop the oldest ones if there are too many."""
    if len(entries) >= _MAX_REMEMBERED and key not in entries:
        for oldest in list(entries)[: _MAX_REMEMBERED // 10]:
            del entries[oldest]
    entries[key] = value
