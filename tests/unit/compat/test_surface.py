"""Test the comparison of a release's public surface with the current one."""

import functools
import operator

import pytest

from tests.compat import RELEASES, read_json
from tests.compat.surface import breaks

SUCCESS = "surface|imports|opkit.success|parameters"


@pytest.mark.parametrize(
    ("path", "value", "expected"),
    [
        ("surface|imports|opkit.success", None, "opkit.success: removed"),
        ("surface|commands|opkit run|options|--embedded", None, "--embedded: removed"),
        ("classes|opkit.Cluster|members|apply", None, "opkit.Cluster > apply: removed"),
        (f"{SUCCESS}|requeue_after|default", "5", "was None, is 5"),
        (f"{SUCCESS}|added", {}, "added: is now required"),
        (f"{SUCCESS}|added", {"optional": True}, None),
        ("surface|imports|opkit.added", {}, None),
    ],
)
def test_the_comparison_reports_breaks_and_allows_additions(path, value, expected):
    released, changed = (read_json(RELEASES / "a443451/surface.json") for _ in range(2))
    *parents, name = path.split("|")
    parent = functools.reduce(operator.getitem, parents, changed)
    if value is None:
        del parent[name]
    else:
        parent[name] = value
    found = breaks(released, changed)
    assert any(expected in line for line in found) if expected else found == []
