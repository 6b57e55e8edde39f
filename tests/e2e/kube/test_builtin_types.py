"""The table of types that opkit ships is that of the newest server."""

import shutil

import pytest

from .builtin_types import make

pytestmark = pytest.mark.kube


@pytest.mark.skipif(shutil.which("go") is None, reason="needs go")
def test_the_table_is_what_its_script_makes(newest_kube):
    """Whoever changes it by hand, or forgets to make it anew, is told."""
    assert make.TARGET.read_text() == make.make(newest_kube)
