"""Let the checks allow for an operator's `min_interval`."""

from opkit._registry.plan.plan import Plan

_RUNS_TO_CONVERGE = 5


def time_for_intervals(plan: Plan) -> float:
    """Return the extra seconds that a check gives an operator to converge."""
    intervals = (one.min_interval or 0.0 for resource in plan.resources for one in resource.controllers)
    return _RUNS_TO_CONVERGE * max(intervals, default=0.0)
