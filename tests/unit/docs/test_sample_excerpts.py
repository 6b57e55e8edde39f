"""Test that the guides that explain a sample quote code that its tests run."""

import textwrap

import pytest

from tests.support import ROOT
from tests.support.transcripts import sources


@pytest.mark.parametrize(("guide", "sample"), [("other-objects", "route_proxy"), ("charts", "addon")])
def test_each_excerpt_is_in_the_sample(guide, sample):
    code = "".join(path.read_text() for path in ROOT.glob(f"samples/{sample}/*.py"))
    excerpts = sources((ROOT / f"docs/guides/{guide}.md").read_text(), "py")
    assert excerpts
    for excerpt in excerpts:
        assert any(textwrap.indent(excerpt, " " * depth) in code for depth in (0, 4, 8)), excerpt
