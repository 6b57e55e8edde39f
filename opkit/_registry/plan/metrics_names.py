"""
Metrics names: how each controller is called in metrics, where no resource stands beside its name.

Takes the plans of resources; gives them with `metrics_name` filled in: the author's own `controller=`, or the resource,
as in controller-runtime. Longer only where that would mean two controllers.
"""

from __future__ import annotations

import collections
import dataclasses
from collections.abc import Iterator, Sequence

from opkit._registry.plan.parts import ControllerPlan, ResourcePlan


def named_for_metrics(plans: Sequence[ResourcePlan]) -> tuple[ResourcePlan, ...]:
    """The plans, in which each controller has a name of its own for metrics."""
    wishes = [[list(_candidates(plan, controller)) for controller in plan.controllers] for plan in plans]
    uses = collections.Counter(name for names in wishes for one in names for name in one)
    return tuple(
        dataclasses.replace(
            plan,
            controllers=tuple(
                dataclasses.replace(controller, metrics_name=next((name for name in one if uses[name] == 1), one[-1]))
                for controller, one in zip(plan.controllers, names, strict=True)
            ),
        )
        for plan, names in zip(plans, wishes, strict=True)
    )


def _candidates(plan: ResourcePlan, controller: ControllerPlan) -> Iterator[str]:
    """Its possible names, the best first; the last one is its own."""
    name, group = plan.resource.name.lower(), plan.resource.group
    if controller.metrics_name:
        yield controller.metrics_name
    elif len(plan.controllers) == 1:
        yield name
        if group:
            yield f"{name}.{group}"
    yield f"{name}/{controller.name}"
    yield f"{plan.resource}/{controller.name}"
