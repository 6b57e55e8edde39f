"""Run the examples in the last release's API reference. Its own test would take them from the current docstrings."""

import pytest

from tests.support import ROOT
from tests.support.transcripts import code_blocks
from tests.unit.docs import test_examples

EXAMPLES = [
    pytest.param(block.text, id=f"{page.name}:{block.line}")
    for page in sorted(ROOT.glob("docs/reference/api/*.md"))
    for block in code_blocks(page.read_text())
    if block.language == "python"
]


@pytest.mark.parametrize("source", EXAMPLES)
def test_the_example_runs(source, request, monkeypatch, tmp_path):
    test_examples.test_the_example_runs(source, request, monkeypatch, tmp_path)
