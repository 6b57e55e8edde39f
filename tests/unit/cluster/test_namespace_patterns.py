"""Patterns of namespaces, as kopf reads them."""

import pytest

from opkit.cluster.namespace_patterns import exact, matches


@pytest.mark.parametrize(
    ("pattern", "name", "expected"),
    [
        pytest.param("default", "default", True, id="name"),
        pytest.param("default", "default2", False, id="other-name"),
        pytest.param("team-*", "team-a", True, id="glob"),
        pytest.param("team-*,!team-b", "team-b", False, id="excluded"),
        pytest.param("team-*, !team-b*, team-b1", "team-b1", True, id="included-again"),
        pytest.param("team-*, other", "other", False, id="never-included"),
        pytest.param("!kube-*", "kube-system", False, id="only-exclusion-excludes"),
        pytest.param("!kube-*", "default", True, id="only-exclusion-includes-the-rest"),
        pytest.param("", "default", False, id="empty"),
    ],
)
def test_patterns(pattern, name, expected):
    """Globs in order; the first says which may be meant at all."""
    assert matches(name, pattern) is expected


def test_names_are_told_from_patterns():
    """They need no permission to watch namespaces."""
    assert exact(["a", "b*", "!c", "d,e", "f?"]) == {"a"}
