"""Check that a program written against a release keeps working."""

import functools
import operator

import pytest

from tests.compat import RELEASES, each_release, read_json
from tests.compat.surface import breaks, snapshot

# Defaults that gave wrong results. The changelog explains each.
CORRECTED = {"settings > settings.watch.cached_first_list: was True, is False"}


@each_release
def test_nothing_public_was_removed_or_narrowed(release):
    released = read_json(release / "surface.json")
    installed = snapshot(released["documents"], released["surface"]["commands"])
    if found := [line for line in breaks(released, installed) if line not in CORRECTED]:
        heading = f"These changes break programs written for {release.name}. Keep the old forms working:"
        pytest.fail("\n".join([heading, *found, 'See "Two promises" in docs/versioning.md.']), pytrace=False)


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
