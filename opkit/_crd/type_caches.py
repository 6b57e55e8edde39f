"""Cache results by the user's classes. Each test and each simulated restart defines those again."""

import functools
from collections.abc import Callable

_clearers: list[Callable[[], None]] = []


def cached_by_type[T](function: Callable[..., T]) -> Callable[..., T]:
    """Cache a function's results. The cache is bounded, because a class keeps its module alive."""
    cached = functools.lru_cache(maxsize=256)(function)
    _clearers.append(cached.cache_clear)
    return cached


def clear_type_caches() -> None:
    """Release the classes of modules that have been unloaded."""
    for clear in _clearers:
        clear()
