"""Limit the memory of entries that are safe to forget."""

import itertools

# Finding a dict's first key scans the deleted ones, so a large dict drops one more entry for this many.
_ENTRIES_PER_EXTRA_DROP = 20_000


class BoundedDict[K, V](dict[K, V]):
    """
    Drop the oldest entries when an assignment or `setdefault` exceeds `limit`.

    Reads cost as little time and memory as a plain dict's, because the cache does some for each event.
    """

    def __init__(self, limit: int) -> None:
        super().__init__()
        self.limit = limit

    def __setitem__(self, key: K, value: V) -> None:
        super().__setitem__(key, value)
        if (excess := len(self) - self.limit) > 0:
            for oldest in list(itertools.islice(self, excess + self.limit // _ENTRIES_PER_EXTRA_DROP)):
                del self[oldest]

    def setdefault(self, key: K, default: V, /) -> V:
        if key not in self:
            self[key] = default
        return self[key]

    def renew(self, key: K, default: V) -> V:
        """Make an entry the newest, and return its value. A missing entry gets `default`."""
        value = self.pop(key, default)
        self[key] = value
        return value
