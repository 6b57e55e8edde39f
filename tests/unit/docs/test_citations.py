"""Check for broken references between the rules of the specification, the tests and the source."""

import re

from tests.support import ROOT

DOCUMENT = (ROOT / "docs/maintainers/specification.md").read_text()
RULES = set(re.findall(r"^- \*\*([\d.]+)\*\* ", DOCUMENT, re.MULTILINE))
MARKER = r"mark\.rule\([^)]*\)"
CITATION = r"\b[Rr]ules?[\s#]+\d+\.\d+(?:(?:,|[\s#]+(?:and|to))[\s#]+\d+\.\d+)*"


def numbers(folder, pattern):
    """Return the rule numbers in all matches of a pattern."""
    texts = (path.read_text() for path in (ROOT / folder).rglob("*.py"))
    return {
        number for text in texts for match in re.findall(pattern, text) for number in re.findall(r"\d+\.\d+", match)
    }


def test_cited_rules_exist():
    cited = numbers("opkit", CITATION)
    assert cited
    assert numbers("tests", MARKER) | cited <= RULES


def test_every_rule_has_a_test():
    assert RULES
    assert numbers("tests", MARKER) >= RULES
