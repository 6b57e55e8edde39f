"""Find the missing names with which an operator would not start, for `opkit check` and `opkit generate`."""

from collections.abc import Iterator

from opkit._registry.plan.missing_names import may_name_operator, missing_names
from opkit._registry.plan.plan import Plan


def notes(plan: Plan) -> Iterator[str]:
    """Yield a line for each. They are no errors, because tests and the embedded API server need no names."""
    for line in missing_names(plan, has_operator_name=may_name_operator(plan)):
        yield f"{line}. Until then, the operator does not start on a real cluster"
