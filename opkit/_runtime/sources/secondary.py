"""Name primary and secondary objects, and find the primary objects in owner references and in a mapper's result."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from opkit._core.api.body import Raw, metadata
from opkit._core.api.children import is_kept, labeled_owner_of
from opkit._core.api.resource import TrackedResource
from opkit._runtime.children.marks import owner_in_origin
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


def owners(resource: TrackedResource, *, cross_namespace: bool = False) -> Relate:
    """
    Return a function that returns the UIDs of an object's owners of the kind `resource`, whether controlling or not.

    For a child without an owner reference, it adds the owner's name, which outlasts the UID.
    """

    def relate(raw: Raw) -> list[Key]:
        found: list[Key] = []
        primary = resource.current
        for owner in metadata(raw).get("ownerReferences") or ():
            if owner.get("kind") == primary.kind and (uid := owner.get("uid")):
                version = owner.get("apiVersion")
                if version == primary.api_version or str(version or "").rpartition("/")[0] == primary.group:
                    found.append(str(uid))
        is_referenced = bool(found)
        if (cross_namespace or (not is_referenced and is_kept(raw))) and (uid := labeled_owner_of(raw)) is not None:
            found.append(uid)
        if not is_referenced and (name := owner_in_origin(raw, primary)) is not None:
            found.append(name)
        return found

    return relate


def name_of(raw: Raw) -> Name:
    """Return the namespace and name of an object."""
    meta = metadata(raw)
    return meta.get("namespace"), str(meta.get("name"))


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
