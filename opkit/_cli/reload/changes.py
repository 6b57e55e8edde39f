"""Detect file changes by polling modification times and sizes, which works on every file system without a library."""

import asyncio
import math
from collections.abc import Callable, Iterable
from pathlib import Path

# Seconds between polls.
_POLL_INTERVAL = 0.5

Stamp = tuple[int, int]


class FileWatcher:
    """Watch the files that a function returns. The set of files may change between polls."""

    def __init__(self, find: Callable[[], Iterable[Path]], since: float = math.inf) -> None:
        """Record the files' current state. Files modified after `since` (Unix time in nanoseconds) count as changed."""
        self._find = find
        self._seen = {path: stamp if stamp[0] < since else None for path, stamp in self._snapshot().items()}

    async def change(self) -> list[Path]:
        """Wait until files are created, modified or deleted, and return them."""
        while True:
            now = self._snapshot()
            if changed := [path for path in now.keys() | self._seen if now.get(path) != self._seen.get(path)]:
                self._seen = dict(now)
                return sorted(changed)
            await asyncio.sleep(_POLL_INTERVAL)

    def _snapshot(self) -> dict[Path, Stamp]:
        return {path: stamp for path in self._find() if (stamp := _stamp(path))}


def _stamp(path: Path) -> Stamp | None:
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_mtime_ns, found.st_size
