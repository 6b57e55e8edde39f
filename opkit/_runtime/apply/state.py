"""Hold what a process remembers about its applies. Losing any of it only costs requests."""

from __future__ import annotations

import asyncio
import dataclasses
from typing import Any

from opkit._core.api.resource import Resource
from opkit._core.bounded_dict import BoundedDict
from opkit._runtime.apply.manager_migration import ManagerMigration
from opkit._runtime.apply.request import Uncached

_MAX_REMEMBERED = 100_000


def bounded() -> BoundedDict[Any, Any]:
    """Return an empty dict that can hold the children of a large operator."""
    return BoundedDict(_MAX_REMEMBERED)


@dataclasses.dataclass(eq=False, slots=True)
class ApplyState:
    """Store what the applies of all handler calls share."""

    migration: ManagerMigration
    creating: asyncio.Lock = dataclasses.field(default_factory=asyncio.Lock)
    uncached: dict[str, Uncached] = dataclasses.field(default_factory=bounded)
    """By URL path: each applied child that is not cached."""
    forced: dict[int, int] = dataclasses.field(default_factory=bounded)
    """By the hash of URL path and field manager: the hashed UID of the child for which a forced apply has succeeded."""
    needs_nulls: dict[tuple[Resource, str], None] = dataclasses.field(default_factory=bounded)
    """The objects whose last write succeeded only with nulls."""
    warned_of_admission: dict[tuple[str, str], None] = dataclasses.field(default_factory=bounded)
    """The kinds and field managers for which a change by admission has been logged."""
