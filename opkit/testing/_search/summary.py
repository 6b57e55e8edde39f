"""Print how many attempts the fault search has made, and what it has left out."""

from __future__ import annotations

import collections
from collections.abc import Mapping
from typing import Any

# The tests that are named for one reason, unless pytest is verbose.
_NAMED = 3


def write_summary(reporter: Any, searches: Mapping[str, Mapping[str, Any]]) -> None:
    """Write the summary of the searches, which are given by test."""
    totals: collections.Counter[str] = collections.Counter()
    skipped: collections.Counter[str] = collections.Counter()
    obstacles: dict[str, list[str]] = {}
    for test, search in searches.items():
        if "obstacle" in search:
            obstacles.setdefault(search["obstacle"], []).append(test)
        elif search:
            totals.update(tests=1, attempts=search["attempts"], failed=search["failed"])
            skipped.update(search["skipped"])
    reporter.write_sep("-", "opkit faults")
    reporter.write_line(
        f"{_counted(totals['attempts'], 'attempt')} in {_counted(totals['tests'], 'test')}: "
        f"{totals['failed']} failed, {skipped.total()} skipped"
    )
    for reason, count in skipped.most_common():
        reporter.write_line(f"  {count} skipped, because {reason}")
    for test, search in searches.items():
        if left := search.get("beyond_limit"):
            needed = search["attempts"] + left
            line = f"{test}: the limit left out {left} of {needed} attempts; use opkit_faults(limit={needed})"
            reporter.write_line(line, yellow=True)
    for reason, tests in obstacles.items():
        named = tests if reporter.verbosity > 0 else tests[:_NAMED]
        reporter.write_line(f"not searched, because {reason}", yellow=True)
        for test in named:
            reporter.write_line(f"  {test}")
        if len(named) < len(tests):
            reporter.write_line(f"  and {len(tests) - len(named)} more; -v lists them")


def _counted(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"
