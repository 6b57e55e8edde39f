"""Check for broken references between the documented guarantees, the tests and the source."""

import re

import pytest

from tests.support import ROOT


def exists(file, name):
    path = ROOT / file if file.startswith("samples/") else ROOT / "tests" / file
    return path.exists() and f"def {name}(" in path.read_text()


@pytest.mark.parametrize("document", ["docs/semantics.md", "docs/failure-modes.md", "tests/coverage.md"])
def test_cited_tests_exist(document):
    """A documented guarantee cannot lose its test unnoticed."""
    cited = re.findall(r"`([\w./]+\.py)::(\w+)`", (ROOT / document).read_text())
    assert cited
    assert [f"{file}::{name}" for file, name in cited if not exists(file, name)] == []


def test_cited_rules_exist():
    document = (ROOT / "docs/semantics.md").read_text()
    cited = set(re.findall(r"(?:\(| of )(\d+\.\d+)\b", document))
    for path in [*ROOT.glob("opkit/**/*.py"), *ROOT.glob("tests/**/*.py")]:
        for citation in re.findall(r"\(semantics:([\s#][^)]*)\)", path.read_text()):
            cited.update(re.findall(r"\d+\.\d+", citation))
    assert cited
    assert cited <= set(re.findall(r"^- \*\*([\d.]+)\*\* ", document, re.MULTILINE))
