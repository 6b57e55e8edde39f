"""Report a test's findings, and print what the fault search has tried, excused and left out."""

import collections
from collections.abc import Callable, Mapping, Sequence
from typing import Any

lazy from opkit.testing._search.search import Result

# The tests or attempts that are named for one reason, and the causes in a report, unless pytest is verbose.
_NAMED = 3
_LISTED = 8


def report(result: Result, replay: Callable[[str], str], is_verbose: bool) -> str:
    """Describe the failed attempts of a test, grouped by their first problem. `replay` returns an attempt's options."""
    causes = collections.defaultdict(list)
    for finding in result.findings:
        causes[finding.cause].append(finding)
    lines = []
    for first, *others in list(causes.values())[: None if is_verbose else _LISTED]:
        lines += [str(first), *(f"  and {problem}" for problem in first.problems[1 : _LISTED + 1])]
        lines += ["", first.details.strip("\n"), ""] if first.details else []
        # A checkpoint helps only if each attempt with this problem has missed a state.
        suggestions = dict.fromkeys(finding.suggestion for finding in (first, *others))
        lines += suggestions if all(suggestions) else []
        lines.append(f"To repeat only this attempt: pytest {replay(first.name)}")
        lines += [f"The same problem in {_counted(len(others), 'more attempt')}:"] if others else []
        lines += [*_listed([f"{other}\n    {replay(other.name)}" for other in others], is_verbose), ""]
    lines.append(f"{len(result.findings)} of {result.attempts} attempts failed, with {_counted(len(causes), 'cause')}.")
    return "\n".join(lines) + (" -v lists them all." if len(causes) > _LISTED and not is_verbose else "")


def describe_skips(result: Result) -> list[tuple[str, str]]:
    """Return the reason and the evidence of each skipped attempt, as text that pytest-xdist can pass on."""
    return [(skip.rule.value, f"rule {skip.rule}: {skip.evidence}") for skip in result.skipped]


def write_summary(reporter: Any, searches: Mapping[str, Mapping[str, Any]]) -> None:
    """Write the summary of the searches, which are given by test."""
    totals: collections.Counter[str] = collections.Counter()
    skipped = collections.defaultdict(list)
    excused = collections.defaultdict(list)
    warnings = collections.defaultdict(list)
    for test, search in searches.items():
        totals.update(search.get("totals"))
        for reason, evidence in search.get("skipped", ()):
            skipped[reason].append(f"{test}: {evidence}")
        for assertion, reason in search.get("excused", {}).items():
            excused[reason].append(f"{test}: {assertion}")
        for warning, subject in search["warnings"].items():
            warnings[warning].append(f"{test}: {subject}" if subject else test)
    reporter.write_sep("-", "opkit faults")
    reporter.write_line(
        f"{_counted(totals['attempts'], 'attempt')} in {_counted(totals['tests'], 'test')}: "
        f"{totals['failed']} failed, {sum(map(len, skipped.values()))} skipped"
    )
    is_verbose = reporter.verbosity > 0
    for reason, cases in skipped.items():
        reporter.write_line(f"  {len(cases)} skipped, because {reason}")
        for line in _listed(list(dict.fromkeys(cases)), is_verbose):
            reporter.write_line(f"  {line}")
    for reason, assertions in excused.items():
        hint = ":" if is_verbose else "; -v lists them"
        reporter.write_line(f"{_counted(len(assertions), 'failed assertion')} excused, because {reason}{hint}")
        for assertion in assertions if is_verbose else ():
            reporter.write_line(f"  {assertion}")
    for warning, tests in warnings.items():
        reporter.write_line("\n".join([warning, *_listed(tests, is_verbose)]), yellow=True)


def _listed(items: Sequence[str], is_verbose: bool) -> list[str]:
    if len(items) > _NAMED and not is_verbose:
        items = [*items[:_NAMED], f"and {len(items) - _NAMED} more; -v lists them"]
    return [f"  {item}" for item in items]


def _counted(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"
