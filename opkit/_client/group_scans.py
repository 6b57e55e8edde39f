"""Discover the API groups of the kinds that objects name, each in its own task, so that none can delay another."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Sequence

from opkit._core.api.protocol import Lookups
from opkit._core.api.resource import ResourceSelector
from opkit.errors import ApiError

# Before more scans than this, one request finds the groups that exist. Objects can name any number of others.
_FEW_GROUPS = 10


class GroupScans:
    """Track which lookups discovery can answer, and scan the groups of the others."""

    def __init__(
        self,
        lookups: Lookups,
        *,
        list_groups: Callable[[], Awaitable[Sequence[str]]],
        scan: Callable[[str, bool | None], Awaitable[None]],
        is_known: Callable[[ResourceSelector], bool],
    ) -> None:
        """
        Create the tracker. `scan` gets a group, and whether it exists, or `None` if the list of groups has failed.
        `is_known` returns whether a resource has been discovered already.
        """
        self._lookups = lookups
        self._list_groups = list_groups
        self._scan = scan
        self._is_known = is_known
        self._scanning: set[str] = set()
        self.tasks: set[asyncio.Task[None]] = set()
        self.updated = asyncio.Event()
        """Set when a scan has ended, or the lookups have changed."""

    def groups(self) -> set[str]:
        return {selector.group or "" for selector in self._lookups.selectors.values()}

    def answered(self) -> dict[object, ResourceSelector]:
        """Return the lookups that can be answered, and start the scans for the others."""
        self.updated.clear()
        selectors, pending = self._lookups.selectors, self._lookups.pending
        pending -= {key for key in pending if self._is_known(selectors[key])}
        self.start({selectors[key].group or "" for key in pending})
        return {key: selector for key, selector in selectors.items() if key not in pending}

    def start(self, groups: Collection[str]) -> None:
        """Scan API groups, except those whose scan is in progress."""
        asked: dict[str, list[object]] = {group: [] for group in sorted(groups) if group not in self._scanning}
        for key in self._lookups.pending:
            asked.get(self._lookups.selectors[key].group or "", []).append(key)
        if asked:
            self._scanning.update(asked)
            task = asyncio.create_task(self._scan_all(asked), name="discovery of dynamic kinds")
            self.tasks.add(task)
            task.add_done_callback(self.tasks.discard)

    async def _scan_all(self, asked: dict[str, list[object]]) -> None:
        try:
            existing = set(await self._list_groups()) if len(asked) > _FEW_GROUPS else set(asked)
        except ApiError:
            existing = None

        async def scan(group: str) -> None:
            with contextlib.suppress(ApiError):  # the group is then marked as failed
                await self._scan(group, None if existing is None else group in existing)
            self._scanning.remove(group)
            self._lookups.pending.difference_update(asked[group])
            self.updated.set()

        await asyncio.gather(*map(scan, asked))
