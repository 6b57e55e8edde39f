"""Keep results that can be computed again, up to a total size."""

import collections


class SizedDict[K, V](dict[K, V]):
    """Drop the oldest entries when the sizes of all exceed a limit. The newest always stays."""

    def __init__(self, limit: int) -> None:
        super().__init__()
        self._free = limit
        self._sizes: collections.deque[tuple[K, int]] = collections.deque()

    def put(self, key: K, value: V, size: int) -> None:
        """Add an entry with a new key."""
        self._free -= size
        while self._free < 0 and self._sizes:
            oldest, freed = self._sizes.popleft()
            del self[oldest]
            self._free += freed
        self[key] = value
        self._sizes.append((key, size))
