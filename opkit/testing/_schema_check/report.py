"""Turn problems into findings, with the schema rules that would prevent them, and format them, grouped by cause."""

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from opkit.testing._cluster.state import MISSING
from opkit.testing._schema_check.results import Problem
from opkit.testing._schema_check.variants import Variant

CHECKS = {
    "crash": "A handler crashes",
    "rejected": "A request is rejected",
    "edit": "An edit has the wrong result",
    "rollback": "A failed rollout can't be undone",
    "replaced": "An edit replaces a volume or a password",
    "collision": "Two objects collide",
    "deletion": "A deletion hangs",
    "leftover": "A deletion leaves something behind",
}
"""The heading of each check, by the name that `allow` takes."""

_SHOWN = 10


class Finding(NamedTuple):
    """Describe a problem with the variant and the step that caused it. A note does not fail the check."""

    problem: Problem
    variant: str
    step: str
    rule: str = ""
    is_note: bool = False

    @property
    def cause(self) -> tuple[str, object]:
        return self.problem.check, self.problem.cause


def causes(findings: Sequence[Finding]) -> set[tuple[str, object]]:
    return {finding.cause for finding in findings if not finding.is_note}


def format_report(subject: str, tried: int, findings: Sequence[Finding], remarks: Sequence[str]) -> str:
    """Return the report: the problems, then the notes, then the remarks about what was not checked."""
    known = causes(findings)
    problems = _grouped([finding for finding in findings if not finding.is_note])
    notes = _grouped([finding for finding in findings if finding.cause not in known])
    count = f"{len(problems) or 'no'} problem{'' if len(problems) == 1 else 's'}"
    scope = f"{tried} variant{'' if tried == 1 else 's'} of {subject}" if tried else f"{subject}, and tried no variant"
    parts = [f"check_schema found {count} in {scope}."]
    parts += ["\n   ".join(_lines(f"{number}.", group)) for number, group in enumerate(problems, 1)]
    if problems and tried:
        parts.append("If this is intended, add the field to ignore=[...], or the bracketed word to allow=[...].")
    if notes:
        parts.append("These notes concern values that users are unlikely to set, and do not fail the check:")
        parts += ["\n   ".join(_lines("Note:", group)) for group in notes]
    return "\n\n".join([*parts, *remarks])


def _grouped(findings: Sequence[Finding]) -> list[list[Finding]]:
    groups: dict[object, list[Finding]] = {}
    for finding in findings:
        groups.setdefault(finding.cause, []).append(finding)
    return list(groups.values())


def _lines(label: str, group: Sequence[Finding]) -> Iterator[str]:
    first = group[0]
    yield f"{label} {CHECKS[first.problem.check]} [{first.problem.check}]"
    yield f"With {first.variant}, {first.step}: {first.problem.text}"
    if first.variant == "the example":  # so every variant has it, and no schema rule helps
        return
    if others := list(dict.fromkeys(finding.variant for finding in group))[1:]:
        more = f"; and {len(others) - _SHOWN} more" if len(others) > _SHOWN else ""
        yield f"Also with: {'; '.join(others[:_SHOWN])}{more}"
    # Of `minimum: 1` and `minimum: 0`, keep the first, which is the stricter one.
    rules: dict[str, str] = {}
    for finding in group:
        if finding.rule:
            rules.setdefault(finding.rule.partition(":")[0], finding.rule)
    for rule in list(rules.values())[:3]:
        yield f"Fix the handler, or in the schema, {rule}"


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
