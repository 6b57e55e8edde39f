"""The table of types that opkit ships is that of the newest server."""

import pytest

from .builtin_types import make

pytestmark = pytest.mark.kube_version("==1.37")


def test_the_table_is_what_its_script_makes(kube):
    """Whoever changes it by hand, or forgets to make it anew, is told."""
    assert make.TARGET.read_text() == make.make(kube)
