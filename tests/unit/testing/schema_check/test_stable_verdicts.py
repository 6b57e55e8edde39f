"""Check that the verdicts of `check_schema` don't depend on the words in an operator's data."""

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


def variants():
    """Yield each case that has free words with other ones."""
    for case, *rest in CASES:
        if _FREE_WORDS.search(inspect.getsource(case)):
            yield from ((case, *rest, words) for words in ("pause", "fail", "invalid", r"\1pausefailinvalid"))


def marked(number, variant):
    """Return a variant with its marks."""
    marks = [pytest.mark.exhaustive] if number % 13 else []  # a prime, so that `.ci/run full` has each replacement
    return pytest.param(*variant, marks=marks)


@pytest.mark.parametrize(
    ("case", "arguments", "checks", "replacement"), [marked(*numbered) for numbered in enumerate(variants())]
)
@pytest.mark.full(keep=2)
def test_the_verdict_stays(event_injector, case, arguments, checks, replacement):
    make = functools.partial(start, event_injector)
    op, example = renamed(case, replacement)(make, *arguments)
    assert failed_checks(op, example) == checks
