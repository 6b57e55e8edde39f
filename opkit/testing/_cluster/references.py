"""Resolve the resource names and object references that tests use."""

import dataclasses
from collections.abc import Sequence

from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._crd.objects import ResourceClass, resource_args_of
from opkit._registry.plan.plan import Plan
from opkit.errors import NotFound, OpkitError
from opkit.testing._crds.guesses import PlaceholderCrds, named_resources


class UnknownResource(OpkitError):
    """Report a resource that the simulated cluster does not serve."""


@dataclasses.dataclass(frozen=True, slots=True)
class Handle:
    """Identify one object by UID, so that a recreated object with the same name does not match."""

    resource: Resource
    name: str
    namespace: str | None
    uid: str

    def __str__(self) -> str:
        where = f"{self.namespace}/{self.name}" if self.namespace else self.name
        return f"{self.resource.plural} {where}"


Reference = Handle | Sequence[str] | tuple[ResourceClass, str] | tuple[ResourceClass, str, str]
"""
A test's reference to an object: the handle that `add` returned, `("plural", "name")` or `("kind", "name",
"namespace")`. A class, such as `V1Secret`, can stand for the plural.
"""

ResourceName = str | Sequence[str] | Resource | ResourceClass


@dataclasses.dataclass(frozen=True, slots=True)
class Target:
    """Identify an object that a test refers to. `uid` is set only if the test passed the handle that `add` returned."""

    resource: Resource
    name: str
    namespace: str | None
    uid: str | None = None


class NameResolver:
    """Resolve names to resources. For an ambiguous name, prefer the resources that the handlers declare."""

    def __init__(self, store: ClusterStore, plan: Plan, guesses: PlaceholderCrds) -> None:
        self._guesses = guesses
        self._store = store
        self._planned = named_resources(plan)
        self._served: list[Resource] = []
        self._known: dict[ResourceName, Resource] = {}

    def resource(self, name: ResourceName) -> Resource:
        """Return the resource for a name. Raises `UnknownResource`."""
        if isinstance(name, Resource):
            return self._guesses.current(name)
        served = self._store.resources()
        if served is not self._served:  # the CRDs have changed
            self._served = served
            self._known.clear()
        if isinstance(name, type):
            name = resource_args_of(name)
        key = name if isinstance(name, str) else tuple(name)
        found = self._known.get(key)
        if found is None:
            found = self._known[key] = self._find(key)
        return found

    def _find(self, name: str | tuple[str, ...]) -> Resource:
        selector = ResourceSelector.parse(*((name,) if isinstance(name, str) else name))
        self._guesses.learn(selector)
        found = selector.select(self._store.resources())
        if len(found) > 1:
            found = [one for one in found if any(plan.select([one]) for plan in self._planned)] or found
        if len(found) == 1:
            return found[0]
        if found:
            names = ", ".join(sorted(map(str, found)))
            raise UnknownResource(f"the resource name {selector} is ambiguous ({names}); add its API group and version")
        raise UnknownResource(
            f"the simulated cluster does not serve {selector}: no handler uses it, and it is not built in; "
            "install its CRD with `apply(...)`"
        )

    def endpoint_for(self, body: Raw) -> Endpoint:
        """
        Return the simulated API server's endpoint for a manifest's kind.

        Raises `ValueError` if `apiVersion` or `kind` is missing, and `NotFound` if the server does not have that kind.
        """
        if missing := [key for key in ("apiVersion", "kind") if not body.get(key)]:
            raise ValueError(f"the manifest has no {' or '.join(missing)}, which every object needs")
        group, _, version = str(body["apiVersion"]).rpartition("/")
        selector = ResourceSelector(str(body["kind"]), group, version)
        self._guesses.learn(selector)
        try:
            return self._store.endpoint_of(body)
        except NotFound:
            raise NotFound(f"the simulated cluster does not serve {selector}; add its CRD with `apply(...)`") from None

    def target(self, reference: Reference | ResourceClass) -> Target:
        """Resolve an object reference. Raises `UnknownResource`, or `TypeError` for an invalid reference."""
        if isinstance(reference, Handle):
            resource = self._as_served(self._guesses.current(reference.resource))
            namespace = (reference.namespace or "default") if resource.namespaced else None  # the scope may be new
            return Target(resource, reference.name, namespace, reference.uid)
        if isinstance(reference, str) or not isinstance(reference, Sequence) or not 2 <= len(reference) <= 3:
            shown = repr(reference) if isinstance(reference, Sequence | type) else f"a {type(reference).__name__}"
            raise TypeError(
                'an object reference must be the handle that add() returned, ("plural", "name") or '
                f'("kind", "name", "namespace"), not {shown}'
            )
        resource = self.resource(reference[0])
        if isinstance(reference[0], Resource):  # a handle in a replay
            resource = self._as_served(resource)
        namespace = reference[2] if len(reference) == 3 else "default"
        return Target(resource, reference[1], namespace if resource.namespaced else None)

    def _as_served(self, resource: Resource) -> Resource:
        """Switch a resource to its preferred API version if the cluster no longer serves its own."""
        kind = self._store.kind_at(resource.kind_key)
        if kind is None or kind.endpoint(resource.version) is not None or not kind.served_versions:
            return resource
        return kind.preferred.resource()
