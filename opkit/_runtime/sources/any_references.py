"""Index what a function in `@opkit.references("*")` returns, and show each kind's part to its watch (rule 13.38)."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from opkit._core.api.body import Raw, metadata
from opkit._core.api.resource import Resource, ResourceSelector, TrackedResource
from opkit._core.safe_text import safe_repr
from opkit._crd.objects import as_json
from opkit._runtime.cache.store import Store
from opkit._runtime.dynamic.record import MAX_KINDS
from opkit._runtime.sources.label_index import LabelIndex
from opkit._runtime.sources.references import ReferenceIndex
from opkit._runtime.sources.secondary import Name
from opkit._runtime.sources.targets import ObjectTarget, Target
from opkit.errors import PermanentError

# A kind's scope is unknown until it is discovered, so each reference is also indexed under this namespace.
_CLUSTER_SCOPED = ""


class AnyReferences(ReferenceIndex):
    """Index the cached primary objects by the kinds and names that they refer to."""

    def __init__(self, function: str, call: Callable[[Raw], Any], primaries: Store) -> None:
        """Create the index. `call` calls the user's function, which is named `function`."""
        super().__init__(function, lambda raw: _targets_in(call(raw), raw), primaries, LabelIndex(Store()))

    def _objects(self, primary: Raw) -> Iterator[ObjectTarget]:
        return (target for target in self.targets(primary) if isinstance(target, ObjectTarget))

    def places(self, primary: Raw) -> Iterable[tuple[ResourceSelector, str | None]]:
        """Return each kind that a primary object refers to, with each of its namespaces."""
        objects = self._objects(primary)
        return dict.fromkeys((one.kind, one.namespace) for one in objects if one.namespace != _CLUSTER_SCOPED)

    def names_in(self, primary: Raw, resource: Resource) -> list[Name]:
        """Return the names that a primary object refers to in any version of a resource."""
        return [
            (one.namespace or None, one.name)
            for one in self._objects(primary)
            if (one.namespace != _CLUSTER_SCOPED) == resource.namespaced and one.kind.matches_kind(resource)
        ]


class KindIndex:
    """Relate primary objects to the objects of one kind, among all that they refer to."""

    def __init__(self, index: AnyReferences, kind: ResourceSelector, resource: TrackedResource) -> None:
        self._index = index
        self._kind = kind
        self._resource = resource
        self.labels = index.labels
        self.is_readable = index.is_readable

    def targets(self, primary: Raw) -> tuple[Name, ...]:
        """Return the names that a primary object refers to."""
        return tuple(self._index.names_in(primary, self._resource.current))

    def check(self, primary: Raw) -> None:
        """Raise `PermanentError` if a primary object's references are unknown or incomplete."""
        self._index.check(primary)
        if self._resource.current.namespaced and any(namespace is None for namespace, _ in self.targets(primary)):
            raise PermanentError(
                f"the references function {self._index.function} returned a {self._kind.name} without a namespace, "
                "which a cluster-scoped object must give"
            )

    def referrers(self, target: Target) -> tuple[str, ...]:
        """Return the UIDs of the primary objects that refer to a name."""
        if not isinstance(target, tuple):
            return ()
        return self._index.referrers(ObjectTarget(self._kind, target[0] or _CLUSTER_SCOPED, target[1]))


def _targets_in(result: Any, primary: Raw) -> Iterator[ObjectTarget]:
    """Yield the targets in a function's result. Raises `TypeError` or `ValueError`."""
    kinds = set()
    for reference in _references_in(result):
        kind = _kind_of(reference)
        kinds.add(kind)
        if len(kinds) > MAX_KINDS:
            raise ValueError(f"an object can refer to at most {MAX_KINDS} kinds; divide them among several objects")
        yield ObjectTarget(kind, reference.get("namespace") or metadata(primary).get("namespace"), reference["name"])
        yield ObjectTarget(kind, _CLUSTER_SCOPED, reference["name"])


def _references_in(result: Any) -> Iterator[Mapping[str, Any]]:
    """Yield the object references in a result, as JSON. One with an empty name refers to nothing."""
    if isinstance(found := as_json(result), Mapping):
        if not all(isinstance(found.get(key), str | None) for key in ("name", "namespace")):
            raise TypeError("the name and the namespace of a reference must be strings")
        if found.get("name"):
            yield found
        elif found and "name" not in found:
            raise TypeError('a reference has no name; "*" supports no selectors')
    elif isinstance(found, Iterable) and not isinstance(found, str | bytes):
        for item in found:
            yield from _references_in(item)
    elif found is not None:
        raise TypeError(
            f'with "*", the function must return references with apiVersion, kind and name, not {safe_repr(result)}'
        )


def _kind_of(reference: Mapping[str, Any]) -> ResourceSelector:
    """Return the kind of an object reference. Some have `apiGroup` or `group` in place of `apiVersion`."""
    kind, api_version = reference.get("kind"), reference.get("apiVersion")
    group = reference.get("apiGroup", reference.get("group"))
    if isinstance(api_version, str) and api_version:
        group, _, version = api_version.rpartition("/")
    else:
        version = None
    if not (isinstance(kind, str) and kind and isinstance(group, str)):
        raise TypeError(f"the reference to {safe_repr(reference['name'])} needs an apiVersion and a kind")
    ResourceSelector.parse(group, version or "v1", kind)  # only to check the syntax
    return ResourceSelector(kind, group, version or None)
