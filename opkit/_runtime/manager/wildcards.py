"""Decide which kinds each `"*.group"` stands for, and give each kind its own plan. No I/O."""

import copy
from collections.abc import Iterator, Sequence

from opkit._core.api.protocol import Topology
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._registry.plan.compiler import named_for_metrics
from opkit._registry.plan.parts import ResourcePlan
from opkit._runtime.manager.grouping import ResourceKey, wildcard_key_of


def wildcard_kinds(plans: Sequence[ResourcePlan], topology: Topology) -> dict[ResourceKey, Resource]:
    """Return the kinds that API discovery has found for all wildcards, in the same order in every process."""
    wildcards = [plan.resource for plan in plans if plan.resource.is_wildcard]
    return {
        wildcard_key_of(wildcard, resource): resource
        for wildcard in wildcards
        for resource in _kinds_of(wildcard, topology)
    }


def _kinds_of(wildcard: ResourceSelector, topology: Topology) -> Iterator[Resource]:
    return filter(None, map(topology.resource_for, wildcard.expand(topology.resources, topology.claims)))


def is_named(resource: Resource, plans: Sequence[ResourcePlan], topology: Topology) -> bool:
    """Return whether a reconcile handler names a kind, in any version and even in one that is not served."""
    for name in (plan.resource for plan in plans if not plan.resource.is_wildcard):
        found = topology.resource_for(name)
        if name.matches_kind(resource) if found is None else found.kind_key == resource.kind_key:
            return True
    return False


def plan_of_kind(resource_key: ResourceKey, resource: Resource, plans: Sequence[ResourcePlan]) -> ResourcePlan:
    """Return the plan of a wildcard as if its decorators had named one of its kinds."""
    (own,) = (plan for plan in plans if wildcard_key_of(plan.resource, resource) == resource_key)
    # Another wildcard may get the same plural at any time, and a controller's name must not depend on which came first.
    others = [_narrowed(plan, resource) if plan.resource.is_wildcard else plan for plan in plans if plan is not own]
    return named_for_metrics([_narrowed(own, resource), *others])[0]


def _narrowed(plan: ResourcePlan, resource: Resource) -> ResourcePlan:
    name = plan.resource.narrowed_to(resource)
    controllers = tuple(copy.replace(one, resource=name, metrics_name="") for one in plan.controllers)
    return copy.replace(plan, resource=name, controllers=controllers)
