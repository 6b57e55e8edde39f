"""Extend the references of each primary resource with those of the objects that it refers to (rule 13.23)."""

import dataclasses
from collections.abc import Iterator, Sequence

from opkit._core.api.resource import ResourceSelector
from opkit._registry.plan.parts import Reference, ResourcePlan


def with_chains(plans: Sequence[ResourcePlan], indirect: Sequence[Reference]) -> list[ResourcePlan]:
    """Return the plans with their `chained` references. `indirect` are those of resources without a controller."""
    declared = [*(one for plan in plans for one in plan.references), *indirect]
    return [
        dataclasses.replace(
            plan, chained=tuple(link for one in plan.references for link in _following(one, declared, [plan.resource]))
        )
        for plan in plans
    ]


def _following(
    last: Reference, declared: Sequence[Reference], passed: Sequence[ResourceSelector]
) -> Iterator[Reference]:
    """Yield the references that continue a chain, each before those that continue it in turn."""
    # A references function needs the whole object. A chain passes each resource once, so that a cycle ends.
    if last.watch.metadata_only or any(last.resource.may_equal(one) for one in passed):
        return
    for one in declared:
        if one.of.may_equal(last.resource):
            yield (link := dataclasses.replace(one, via=last))
            yield from _following(link, declared, [*passed, last.resource])
