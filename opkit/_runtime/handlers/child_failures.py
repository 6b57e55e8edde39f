"""Keep the errors of some children from blocking the children in other namespaces (guarantee 13.30)."""

from __future__ import annotations

from collections.abc import Hashable
from types import TracebackType

from opkit._core.api.body import Raw, metadata, reference
from opkit.errors import ApiError, is_not_leading

# The errors that are named after the first.
_NAMED = 3


class Failures:
    """Collect the first error in each namespace. Each cluster-scoped child counts as a namespace of its own."""

    def __init__(self, *, is_enabled: bool) -> None:
        """Create the collection. Without `is_enabled`, every error is raised at once."""
        self.errors: dict[Hashable, ApiError] = {}
        self._is_enabled = is_enabled
        self._child: Raw = {}

    def blocks(self, child: Raw) -> bool:
        """Return whether an earlier child in the same namespace has failed."""
        return bool(self.errors) and _place_of(child) in self.errors

    def catching(self, child: Raw) -> Failures:
        """Return a context manager that records the error of a request for this child."""
        self._child = child
        return self

    def __enter__(self) -> None:
        pass

    def __exit__(self, type_: object, error: BaseException | None, traceback: TracebackType | None) -> bool:
        # Without a response or without leadership, the other requests would fail too.
        if not (self._is_enabled and isinstance(error, ApiError)) or not error.status or is_not_leading(error):
            return False
        if (name := reference(self._child)) not in error.message:  # a quota or a policy may not name the namespace
            error.message = f"{self._child.get('kind')} {name}: {error.message}"
        self.errors.setdefault(_place_of(self._child), error)
        return True

    def check(self) -> None:
        """Raise the first error, with the others in its message."""
        if not self.errors:
            return
        first, *others = self.errors.values()
        if others:
            more = f"; and {len(others) - _NAMED} more" if len(others) > _NAMED else ""
            first.message = f"{first.message}; also {'; '.join(map(str, others[:_NAMED]))}{more}"
        raise first


def _place_of(child: Raw) -> Hashable:
    meta = metadata(child)
    return meta.get("namespace") or (child.get("kind"), meta.get("name"))
