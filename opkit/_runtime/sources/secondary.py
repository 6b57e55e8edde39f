"""Name primary and secondary objects, and find the names in the result of a user's function."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from opkit._core.api.body import Raw
from opkit.errors import InvalidType

Name = tuple[str | None, str]
"""A namespace and a name."""

Key = str | Name
"""A reference to a primary object, by UID or by name."""

Relate = Callable[[Raw], Iterable[Key]]
"""A function that returns the primary objects of a secondary object."""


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
