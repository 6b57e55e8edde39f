"""Name primary and secondary objects, and find the names that a mapper or a references function returns."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from opkit._core.api.body import Raw, metadata
from opkit._core.api.resource import TrackedResource
from opkit.errors import InvalidType

Name = tuple[str | None, str]
"""A namespace and a name."""

Key = str | Name
"""A reference to a primary object, by UID or by name."""

Relate = Callable[[Raw], Iterable[Key]]
"""A function that returns the primary objects of a secondary object."""

# Stands for the secondary object's namespace. No real namespace has this name.
_IMPLIED = "."


class Lookup(NamedTuple):
    """Ask for the objects with a name, in one namespace or, with `None`, in any."""

    name: str
    namespace: str | None


def named(result: Any, namespace: str | None, *, namespaced: bool) -> Iterator[Name]:
    """
    Yield the names in the result of a mapper or references function: a name, a (namespace, name) pair, or several.

    Raises `TypeError` for anything else.
    """
    if result is None:
        return
    if isinstance(result, str):
        if result and namespaced and namespace is None:
            raise InvalidType("for a cluster-scoped object, the function must return (namespace, name), not a name")
        yield (namespace if namespaced else None, result)
    elif isinstance(result, tuple) and len(result) == 2 and isinstance(result[1], str):
        if result[0] is not None and not isinstance(result[0], str):
            raise InvalidType(f"expected a pair of namespace and name, but the first is a {type(result[0]).__name__}")
        yield ((result[0] or namespace) if namespaced else None, result[1])
    elif isinstance(result, Iterable) and not isinstance(result, (bytes, dict)):
        for item in result:
            yield from named(item, namespace, namespaced=namespaced)
    else:
        raise InvalidType(
            f"the function must return names, or pairs of namespace and name, not a {type(result).__name__}"
        )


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
