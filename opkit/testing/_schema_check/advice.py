"""Decide whether a problem is only a note, and suggest the schema rule that would prevent it."""

import re

from opkit.testing._cluster_state import MISSING
from opkit.testing._schema_check.report import Finding
from opkit.testing._schema_check.results import Problem
from opkit.testing._schema_check.variants import Variant


def finding_of(variant: Variant, step: str, problem: Problem) -> Finding:
    """Return a problem as a finding or a note, with the schema rule that would prevent it."""
    if problem.check == "leftover":
        return Finding(problem, str(variant), step)
    if step in ("on creation", "on deletion"):
        is_note = not re.search(variant.counted_errors, problem.text)
        return Finding(problem, str(variant), step, variant.rule.replace("{field}", variant.field), is_note)
    if problem.check == "crash" or len(variant.path) == 1:
        return Finding(problem, str(variant), step)
    field = variant.field.partition("[")[0]
    if "can not be less than" in problem.text:
        rule = f"let {field} only grow, as the rule `self >= oldSelf` does for a number"
    elif MISSING in (variant.value, variant.old_value) and field == variant.field:
        parent, _, key = field.rpartition(".")
        rule = f"give {parent} the rule `has(self.{key}) == has(oldSelf.{key})`"
    else:
        rule = f"make {field} immutable with the rule `self == oldSelf`"
    return Finding(problem, str(variant), step, rule)
