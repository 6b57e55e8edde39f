"""
Changes: files, and whether they have changed.

Takes a function that finds the files, which may be others each time. Looks at their times and sizes twice a second:
that needs no library, and works on every file system.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterable
from pathlib import Path

# Seconds between two looks.
_LOOK = 0.5

Stamp = tuple[int, int]


class Watched:
    """What is found now, as it is now."""

    def __init__(self, find: Callable[[], Iterable[Path]], since: float = math.inf) -> None:
        """What was written after `since`, in nanoseconds of the time of day, has changed already."""
        self._find = find
        self._seen = {path: stamp if stamp[0] < since else None for path, stamp in self._look().items()}

    async def change(self) -> list[Path]:
        """Wait for files that are new, changed or gone."""
        while True:
            now = self._look()
            if changed := [path for path in now.keys() | self._seen if now.get(path) != self._seen.get(path)]:
                self._seen = dict(now)
                return sorted(changed)
            await asyncio.sleep(_LOOK)

    def _look(self) -> dict[Path, Stamp]:
        return {path: stamp for path in self._find() if (stamp := _stamp(path))}


def _stamp(path: Path) -> Stamp | None:
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_mtime_ns, found.st_size
