"""Relations: which primaries a secondary object concerns."""

import pytest

from opkit._core.api.resource import Resource
from opkit._runtime.sources.secondary import named, owners

WEBS = Resource("example.com", "v1", "webs", kind="Web")
OWNER = {"apiVersion": "example.com/v1", "kind": "Web", "name": "a", "uid": "u1"}


@pytest.mark.rule("13.1")
@pytest.mark.parametrize(
    "difference",
    [
        {"kind": "Other"},
        {"apiVersion": "elsewhere.com/v1"},
        {"apiVersion": "v1"},
        {"apiVersion": None},
        {"uid": None},
        {"uid": ""},
    ],
)
def test_an_owner_is_of_the_kind_and_the_group_and_has_a_uid(difference):
    """Whatever version it is named in."""
    relate = owners(WEBS)
    older = {**OWNER, "apiVersion": "example.com/v1alpha1", "uid": "u2"}
    stranger = {**OWNER, **difference}
    assert list(relate({"metadata": {"ownerReferences": [stranger, OWNER, older]}})) == ["u1", "u2"]


@pytest.mark.parametrize("metadata", [{}, {"ownerReferences": None}, {"ownerReferences": []}])
def test_an_object_without_owners_concerns_nobody(metadata):
    """However it says so."""
    assert list(owners(WEBS)({"metadata": metadata})) == []


def test_an_owner_of_the_core_group_is_named_without_a_group():
    """As in `v1`."""
    relate = owners(Resource("", "v1", "configmaps", kind="ConfigMap"))
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "a", "uid": "u1"}
    assert list(relate({"metadata": {"ownerReferences": [owner, {**owner, "apiVersion": "a.io/v1"}]}})) == ["u1"]


@pytest.mark.rule("13.2")
@pytest.mark.parametrize(
    ("result", "names"),
    [
        (None, []),
        ("a", [("ns", "a")]),
        (("other", "a"), [("other", "a")]),
        ((None, "a"), [(None, "a")]),
        (["a", None, ("other", "b")], [("ns", "a"), ("other", "b")]),
        (("a", "b", "c"), [("ns", "a"), ("ns", "b"), ("ns", "c")]),
        (("a",), [("ns", "a")]),
        ((), []),
        ((("other", "a"), ("other", "b")), [("other", "a"), ("other", "b")]),
        ({"a"}, [("ns", "a")]),
    ],
)
def test_a_mapper_names_its_primaries_in_many_ways(result, names):
    """A pair of strings is one name in a namespace; any other collection holds names."""
    assert list(named(result, "ns", namespaced=True)) == names


@pytest.mark.parametrize("result", ["a", ("other", "a"), (None, "a")])
def test_a_primary_without_a_namespace_has_none_whatever_a_mapper_says(result):
    """As its index is by name alone."""
    assert list(named(result, "ns", namespaced=False)) == [(None, "a")]


@pytest.mark.rule("13.2")
@pytest.mark.parametrize("result", [1, True, b"a", {"a": "b"}, (1, "a"), [1], ["a", {"b": 1}]])
def test_anything_else_is_refused(result):
    """It would be a name by chance."""
    with pytest.raises(TypeError, match=r"expected a pair|must return names"):
        list(named(result, "ns", namespaced=True))
