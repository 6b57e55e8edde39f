"""Test that the bundled table of built-in types matches the newest server."""

import pytest

from .builtin_types import make

pytestmark = [pytest.mark.full, pytest.mark.kube_version("==1.37")]


def test_type_table_matches_the_generator_output(kube):
    assert make.TARGET.read_text() == make.make(kube)
