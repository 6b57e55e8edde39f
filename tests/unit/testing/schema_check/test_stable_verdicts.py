"""Check that the verdicts of `check_schema` depend neither on the defaults nor on the words in an operator's data."""

import functools
import inspect
import re

import pytest

from . import test_correct_operators, test_seeded_bugs
from .operators import failed_checks, start

# The fields and values that mean nothing to Kubernetes. Of two that a case must tell apart, only one is listed.
_FREE_WORDS = re.compile(
    r"\b(title|shards|period|hosts|spare|exposed|users|version|mode|persistent|scaled|auth|paused"
    r"|Hello|daily|app(?=:)|web|login|license|settings|TooLarge)\b"
)

CASES = [
    *((case, (), []) for case in test_correct_operators.CASES),
    *((case, (True,), [check]) for (case, check, _), *_ in test_seeded_bugs.CASES),
    *((case, (False,), []) for (case, _, _), *_ in test_seeded_bugs.CASES),
]


def renamed(case, replacement):
    """Return a case whose free words are replaced."""
    source = inspect.getsource(case)
    header, _, body = source[source.index("def ") :].partition("\n")
    namespace = dict(case.__globals__)
    exec(compile(f"{header}\n{_FREE_WORDS.sub(replacement, body)}", __file__, "exec"), namespace)
    return namespace[case.__name__]


def replacements_for(case):
    """Return the replacement that changes nothing, and others if the case has free words."""
    has_free_words = _FREE_WORDS.search(inspect.getsource(case))
    return [r"\1", "pause", "fail", "invalid", r"\1pausefailinvalid"] if has_free_words else [r"\1"]


@pytest.mark.parametrize(
    ("case", "arguments", "checks", "replacement"),
    [(case, *rest, replacement) for case, *rest in CASES for replacement in replacements_for(case)],
)
@pytest.mark.full(keep=2)
def test_the_verdict_stays(event_injector, case, arguments, checks, replacement):
    op, example = renamed(case, replacement)(functools.partial(start, event_injector, defaults="0.4"), *arguments)
    assert failed_checks(op, example) == checks
