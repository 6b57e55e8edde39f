"""Test that the guide on other people's objects quotes code that the sample's tests run."""

import textwrap

from tests.support import ROOT
from tests.support.transcripts import sources


def test_each_excerpt_is_in_the_sample():
    code = "".join(path.read_text() for path in ROOT.glob("samples/route_proxy/*.py"))
    excerpts = sources((ROOT / "docs/guides/other-objects.md").read_text(), "py")
    assert excerpts
    for excerpt in excerpts:
        assert any(textwrap.indent(excerpt, " " * depth) in code for depth in (0, 4, 8)), excerpt
