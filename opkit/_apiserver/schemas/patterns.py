"""
Regular expressions as Go reads them, by RE2, which has the same syntax.

Takes patterns and texts; gives answers. Never reads a pattern in Python's own syntax: that one takes look-arounds,
which a server refuses, and refuses `^(?i)a`, which a server takes.
"""

from __future__ import annotations

import functools
from typing import Any

# What RE2 and Go call the same mistakes.
_PROBLEMS = {
    "missing )": "missing closing )",
    "missing ]": "missing closing ]",
    "unexpected )": "unexpected )",
    "invalid perl operator": "invalid or unsupported Perl syntax",
    "bad repetition operator": "invalid nested repetition operator",
    "no argument for repetition operator": "missing argument to repetition operator",
    "invalid repetition size": "invalid repeat count",
    "invalid named capture group": "invalid named capture",
    "trailing \\": "trailing backslash at end of expression",
}


def matches(pattern: str, text: str) -> bool:
    """Whether a text has a match anywhere. A bad pattern matches nothing, as on a server."""
    compiled = _compiled(pattern)
    return not isinstance(compiled, str) and compiled.search(text) is not None


def problem(pattern: str) -> str | None:
    """What is wrong with a pattern, in Go's words; nothing for a good one."""
    compiled = _compiled(pattern)
    return compiled if isinstance(compiled, str) else None


@functools.lru_cache(maxsize=4096)
def _compiled(pattern: str) -> Any:
    # Loaded with the first pattern: an operator on a real cluster never needs it.
    import re2

    options = re2.Options()
    options.log_errors = False
    try:
        return re2.compile(pattern, options)
    except re2.error as error:
        text = error.args[0].decode(errors="replace") if error.args else ""
        what, _, where = text.partition(": ")
        return f"error parsing regexp: {_PROBLEMS.get(what, what)}: `{where}`"


def find(pattern: str, text: str) -> str:
    """The first match in a text; the empty text if there is none."""
    compiled = _compiled(pattern)
    found = None if isinstance(compiled, str) else compiled.search(text)
    return "" if found is None else str(found.group())
