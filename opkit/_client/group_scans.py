"""Discover the API groups of the kinds that objects name, each in its own task, so that none can delay another."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection

from opkit._core.api.protocol import Lookups
from opkit._core.api.resource import ResourceSelector
from opkit.errors import ApiError


class GroupScans:
    """Track which lookups discovery can answer, and scan the groups of the others."""

    def __init__(
        self,
        lookups: Lookups,
        scan: Callable[[set[str]], Awaitable[None]],
        is_known: Callable[[ResourceSelector], bool],
    ) -> None:
        """Create the tracker. `is_known` returns whether a resource has been discovered already."""
        self._lookups = lookups
        self._scan = scan
        self._is_known = is_known
        self._answered: set[object] = set()
        self.tasks: dict[str, asyncio.Task[None]] = {}
        self.updated = asyncio.Event()
        """Set when a scan has ended, or the lookups have changed."""

    def groups(self) -> set[str]:
        """Return the API groups of all lookups."""
        return {selector.group or "" for selector in self._lookups.selectors.values()}

    def answered(self) -> dict[object, ResourceSelector]:
        """Return the lookups that can be answered, and start the scans for the others."""
        self.updated.clear()
        selectors = self._lookups.selectors
        self._answered = {key for key, one in selectors.items() if key in self._answered or self._is_known(one)}
        self.start({one.group or "" for key, one in selectors.items() if key not in self._answered})
        return {key: one for key, one in selectors.items() if key in self._answered}

    def start(self, groups: Collection[str]) -> None:
        """Scan API groups, except those whose scan is in progress."""
        for group in sorted(groups):
            if group not in self.tasks:
                self.tasks[group] = asyncio.create_task(self._run(group), name=f"discovery of {group}")

    async def _run(self, group: str) -> None:
        asked = [key for key, selector in self._lookups.selectors.items() if selector.group == group]
        with contextlib.suppress(ApiError):  # the group is then marked as failed
            await self._scan({group})
        del self.tasks[group]
        self._answered.update(asked)
        self.updated.set()
