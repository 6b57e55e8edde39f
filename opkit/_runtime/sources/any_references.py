"""Index what a function in `@opkit.references("*")` returns, and show each kind's part to its watch."""

import dataclasses
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.resource import Resource, ResourceSelector, TrackedResource
from opkit._core.safe_text import safe_repr
from opkit._crd.objects import as_json
from opkit._registry.plan.parts import Reference
from opkit._runtime.cache.store import Store
from opkit._runtime.dynamic.record import MAX_KINDS
from opkit._runtime.sources.label_index import LabelIndex
from opkit._runtime.sources.references import ReferenceIndex
from opkit._runtime.sources.secondary import Name
from opkit._runtime.sources.targets import ObjectTarget, Target
from opkit.errors import InvalidType, InvalidValue, PermanentError

# A kind's scope is unknown until it is discovered, so each reference is also indexed under this namespace.
_CLUSTER_SCOPED = ""


@dataclasses.dataclass(slots=True)
class _Summary:
    """Keep what each read needs to know of one body's references, so that it need not go through them."""

    primary: Raw
    is_readable: bool
    places: dict[ResourceSelector, dict[str | None, None]] = dataclasses.field(default_factory=dict)
    refused: dict[str, list[ObjectTarget]] = dataclasses.field(default_factory=dict)
    """By name."""


class AnyReferences(ReferenceIndex):
    """Index the cached primary objects by the kinds and names that they refer to."""

    def __init__(self, declared: Reference, call: Callable[[Raw], Any], primaries: Store) -> None:
        """Create the index. `call` calls the user's function."""
        super().__init__(
            declared.function.name, lambda raw: _targets_in(call(raw), raw, declared), primaries, LabelIndex(Store())
        )
        self._held: dict[str, _Summary] = {}

    def hold(self, primary: Raw) -> None:
        """Let the reads of one handler call share the function's result, until `release`."""
        self._held[identity(primary)] = self._summary(primary)

    def release(self, uid: str) -> None:
        """Undo `hold`."""
        self._held.pop(uid, None)

    def _summary(self, primary: Raw) -> _Summary:
        held = self._held.get(identity(primary))
        if held is not None and held.primary is primary:
            return held
        summary = _Summary(primary, super().is_readable(primary))
        for one in self._objects(primary):
            if one.is_refused:
                summary.refused.setdefault(one.name, []).append(one)
            if one.namespace != _CLUSTER_SCOPED:
                # The kind of a refused target must still be discovered, because it may have no namespaces.
                namespace = metadata(primary)["namespace"] if one.is_refused else one.namespace
                summary.places.setdefault(one.kind, {})[namespace] = None
        if held is not None:  # the handler may read with another body than `hold` got
            self._held[identity(primary)] = summary
        return summary

    def _objects(self, primary: Raw) -> Iterator[ObjectTarget]:
        return (target for target in self.targets(primary) if isinstance(target, ObjectTarget))

    def places(self, primary: Raw) -> Mapping[ResourceSelector, Collection[str | None]]:
        """Return each kind that a primary object refers to, with its namespaces."""
        return self._summary(primary).places

    def names_in(self, primary: Raw, resource: Resource, *, with_refused: bool) -> list[Name]:
        """Return the names that a primary object refers to in any version of a resource."""
        return [
            (one.namespace or None, one.name)
            for one in self._objects(primary)
            if (one.namespace != _CLUSTER_SCOPED) == resource.namespaced
            and one.kind.matches_kind(resource)
            and (with_refused or not one.is_refused)
        ]

    def check(self, primary: Raw, *, is_other: bool = False) -> None:
        if not self._summary(primary).is_readable:
            super().check(primary, is_other=is_other)

    def check_allowed(
        self, primary: Raw, resource: Resource, namespace: str | None = None, name: str | None = None
    ) -> None:
        """Raise `PermanentError` if a reference with a namespace and name is refused. `None` is a wildcard."""
        refused = self._summary(primary).refused if resource.namespaced else {}
        for targets in refused.values() if name is None else [refused.get(name, [])]:
            for one in targets:
                if namespace in (None, one.namespace) and one.kind.matches_kind(resource):
                    raise PermanentError(
                        f"the reference to {resource.kind} {one.namespace}/{one.name} leaves the object's namespace; "
                        "remove its namespace, or add cross_namespace=True to @opkit.references of the function "
                        f"{self.function}"
                    )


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
        return tuple(self._index.names_in(primary, self._resource.current, with_refused=False))

    def check(self, primary: Raw) -> None:
        """Raise `PermanentError` if a primary object's references are unknown or incomplete."""
        self._index.check(primary)
        if self._resource.current.namespaced and any(namespace is None for namespace, _ in self.targets(primary)):
            raise PermanentError(
                f"the references function {self._index.function} returned a {self._kind.name} without a namespace, "
                "which a cluster-scoped object must give"
            )

    def check_allowed(self, primary: Raw, namespace: str | None, name: str | None) -> None:
        """Raise `PermanentError` if a read asks for the target of a refused reference."""
        self._index.check_allowed(primary, self._resource.current, namespace, name)

    def referrers(self, target: Target) -> tuple[str, ...]:
        """Return the UIDs of the primary objects that refer to a name."""
        if not isinstance(target, tuple):
            return ()
        return self._index.referrers(ObjectTarget(self._kind, target[0] or _CLUSTER_SCOPED, target[1]))


def _targets_in(result: Any, primary: Raw, declared: Reference) -> Iterator[ObjectTarget]:
    """Yield the targets in a function's result. Raises `TypeError` or `ValueError`."""
    own = metadata(primary).get("namespace")
    kinds = set()
    for reference in _references_in(result):
        kind = _kind_of(reference)
        kinds.add(kind)
        if len(kinds) > MAX_KINDS:
            raise InvalidValue(f"an object can refer to at most {MAX_KINDS} kinds; divide them among several objects")
        namespace = reference.get("namespace") or own
        is_refused = bool(own) and namespace != own and not declared.cross_namespace
        yield ObjectTarget(kind, namespace, reference["name"], is_refused)
        yield ObjectTarget(kind, _CLUSTER_SCOPED, reference["name"])


def _references_in(result: Any) -> Iterator[Mapping[str, Any]]:
    """Yield the object references in a result, as JSON. One with an empty name refers to nothing."""
    if isinstance(found := as_json(result), Mapping):
        for key in ("apiVersion", "kind", "namespace", "name"):
            if not isinstance(found.get(key), str | None):
                raise InvalidType(f"the {key} of a reference must be a string")
        if found.get("name"):
            yield found
        elif found and "name" not in found:
            raise InvalidType('a reference has no name; "*" supports no selectors')
    elif isinstance(found, Iterable) and not isinstance(found, str | bytes):
        for item in found:
            yield from _references_in(item)
    elif found is not None:
        raise InvalidType('with "*", the function must return references with apiVersion, kind and name')


def _kind_of(reference: Mapping[str, Any]) -> ResourceSelector:
    """Return the kind of an object reference. Some have `apiGroup` or `group`, or nothing for the core group."""
    if not (kind := reference.get("kind")):
        raise InvalidType(f"the reference to {safe_repr(reference['name'])} needs a kind")
    if api_version := reference.get("apiVersion"):
        group, _, version = api_version.rpartition("/")
    else:
        group, version = reference.get("apiGroup") or reference.get("group") or "", None
    if not isinstance(group, str):
        raise InvalidType("the group of a reference must be a string")
    ResourceSelector.parse(group, version or "v1", kind)  # only to check the syntax
    return ResourceSelector(kind, group, version or None)
