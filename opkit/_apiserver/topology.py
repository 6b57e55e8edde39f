"""Work out which resources and namespaces of a simulated cluster an operator should watch."""

from collections.abc import Callable, Collection

from opkit._apiserver.kinds import crds
from opkit._apiserver.storage.watchers import Selection, Watcher
from opkit._apiserver.store import ClusterStore
from opkit._core.api import namespace_patterns
from opkit._core.api.protocol import Lookups, Topology
from opkit._core.api.resolution import lookup_error, unresolved
from opkit._core.api.resource import Resource, ResourceSelector


def watch(store: ClusterStore, notify: Callable[[], None]) -> list[Watcher]:
    """Watch the resources whose changes can alter what an operator should watch: CRDs and namespaces."""
    endpoints = (store.endpoint(crds.GROUP, "v1", crds.PLURAL), store.endpoint("", "v1", "namespaces"))
    return [store.watch(endpoint, Selection(), store.version, notify) for endpoint in endpoints]


def of(
    store: ClusterStore,
    selectors: Collection[ResourceSelector],
    patterns: frozenset[str],
    clusterwide: bool,
    before: Topology | None = None,
    lookups: Lookups | None = None,
) -> Topology:
    """
    Return the resources that match an operator's selectors, and the namespaces that match its patterns.

    `before` is the previous result. Empty `patterns` mean all namespaces.
    """
    served = store.resources()
    answered = lookups.selectors if lookups is not None else {}
    selectors = [name for one in selectors for name in one.expand(served, before.claims if before is not None else {})]
    claims = {}
    for selector in dict.fromkeys([*selectors, *answered.values()]):
        last = before.claims.get(selector) if before is not None else None
        # Keep the previously resolved kind, even if another one with that name appears.
        found = selector.follow(served, last) if last is not None else None
        if found is None and len(matching := selector.select(served)) == 1:
            found = matching[0]
        if found is None and last is not None and store.kind_at(last.kind_key) is not None:
            found = last  # its version is no longer served, but its objects exist
        if found is not None:
            claims[selector] = found
    disabled = disabled_kinds(store)
    omitted = [one for one in dict.fromkeys([*selectors, *claims]) if claims.get(one) not in served]
    reasons = unresolved(omitted, served, disabled=disabled)
    errors = {one: lookup_error(one, served, disabled=disabled) for one in answered.values() if one not in claims}
    if clusterwide or not patterns:
        return Topology.of(claims, {None}, reasons, answered, errors)
    names = [record.name for record in store.records(store.endpoint("", "v1", "namespaces"))]
    return Topology.of(
        claims,
        (name for name in names if any(namespace_patterns.matches(name, pattern) for pattern in patterns)),
        reasons,
        answered,
        errors,
        patterns,
    )


def disabled_kinds(store: ClusterStore) -> list[Resource]:
    return [
        Resource(kind.group, "", kind.plural, kind.kind, kind.singular, frozenset(kind.short_names))
        for kind in store.kinds()
        if not kind.served_versions
    ]
