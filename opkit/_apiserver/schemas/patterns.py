"""
Match regular expressions with RE2, whose syntax is that of Go.

Python's `re` is unsuitable: it accepts lookarounds, which the API server rejects, and rejects `^(?i)a`.
"""

import functools
from typing import Any

lazy import re2

# RE2's error messages and their Go equivalents.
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
    """Return whether a pattern matches anywhere in a string. An invalid pattern matches nothing."""
    compiled = _compiled(pattern)
    return not isinstance(compiled, str) and compiled.search(text) is not None


def problem(pattern: str) -> str | None:
    """Return Go's error message for an invalid pattern, or `None`."""
    compiled = _compiled(pattern)
    return compiled if isinstance(compiled, str) else None


@functools.lru_cache(maxsize=4096)
def _compiled(pattern: str) -> Any:
    options = re2.Options()
    options.log_errors = False
    try:
        return re2.compile(pattern, options)
    except re2.error as error:
        text = error.args[0].decode(errors="replace") if error.args else ""
        what, _, where = text.partition(": ")
        return f"error parsing regexp: {_PROBLEMS.get(what, what)}: `{where}`"


def find(pattern: str, text: str) -> str:
    """Return the first match of a regular expression in a string, or an empty string."""
    compiled = _compiled(pattern)
    found = None if isinstance(compiled, str) else compiled.search(text)
    return "" if found is None else str(found.group())
