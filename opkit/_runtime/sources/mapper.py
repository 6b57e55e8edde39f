"""Call a mapper, and learn from its results whether it relates objects across namespaces."""

from collections.abc import Callable, Iterator
from typing import Any

from opkit._core.api.body import Raw, metadata
from opkit._core.api.resource import TrackedResource
from opkit._runtime.sources.secondary import Name, named

# Stands for the secondary object's namespace. No real namespace has this name.
_IMPLIED = "."


class Mapper:
    """Find the primary objects of a secondary object with an `@opkit.secondary` function."""

    def __init__(self, call: Callable[[Raw], Any], primary: TrackedResource) -> None:
        self._call = call
        self._primary = primary
        self._is_local: bool | None = None

    def names(self, raw: Raw) -> Iterator[Name]:
        """Yield the names of a secondary object's primary objects."""
        own = metadata(raw).get("namespace")
        for namespace, name in named(self._call(raw), own and _IMPLIED, namespaced=self._primary.current.namespaced):
            is_implied = namespace == _IMPLIED
            self._is_local = is_implied and self._is_local is not False
            yield (own if is_implied else namespace), name

    def is_local(self) -> bool:
        """Return whether the function has returned names, and never a namespace."""
        return bool(self._is_local)
