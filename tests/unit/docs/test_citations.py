"""Check for broken references between the documented guarantees, the tests and the source."""

import re

from tests.support import ROOT

DOCUMENT = (ROOT / "docs/specification.md").read_text()
RULES = set(re.findall(r"^- \*\*([\d.]+)\*\* ", DOCUMENT, re.MULTILINE))


def numbers(folder, pattern):
    """Return the rule numbers in all matches of a pattern."""
    texts = (path.read_text() for path in (ROOT / folder).rglob("*.py"))
    return {
        number for text in texts for match in re.findall(pattern, text) for number in re.findall(r"\d+\.\d+", match)
    }


def test_cited_rules_exist():
    assert numbers("tests", r"mark\.rule\([^)]*\)") | numbers("opkit", r"\(guarantees?[\s#][^)]*\)") <= RULES


def test_every_rule_has_a_test():
    assert RULES
    assert numbers("tests", r"mark\.rule\([^)]*\)") >= RULES
