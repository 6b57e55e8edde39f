"""Test mapping a secondary object to its primaries."""

import pytest

from opkit import Resource
from opkit._core.api.resource import TrackedResource
from opkit._runtime.sources.relations import owners
from opkit._runtime.sources.secondary import named

WEBS = Resource("example.com", "v1", "webs", kind="Web")
OWNER = {"apiVersion": "example.com/v1", "kind": "Web", "name": "a", "uid": "u1"}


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
def test_owner_must_match_kind_and_group_and_have_a_uid(difference):
    relate = owners(TrackedResource(WEBS))
    older = {**OWNER, "apiVersion": "example.com/v1alpha1", "uid": "u2"}
    stranger = {**OWNER, **difference}
    assert list(relate({"metadata": {"ownerReferences": [stranger, OWNER, older]}})) == ["u1", "u2"]


@pytest.mark.parametrize("metadata", [{}, {"ownerReferences": None}, {"ownerReferences": []}])
def test_object_without_owners_maps_to_nothing(metadata):
    assert list(owners(TrackedResource(WEBS))({"metadata": metadata})) == []


def test_core_group_owner_has_no_group_in_its_api_version():
    relate = owners(TrackedResource(Resource("", "v1", "configmaps", kind="ConfigMap")))
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "a", "uid": "u1"}
    assert list(relate({"metadata": {"ownerReferences": [owner, {**owner, "apiVersion": "a.io/v1"}]}})) == ["u1"]


@pytest.mark.parametrize(
    ("result", "names"),
    [
        (None, []),
        ("a", [("ns", "a")]),
        (("other", "a"), [("other", "a")]),
        ((None, "a"), [("ns", "a")]),
        (["a", None, ("other", "b")], [("ns", "a"), ("other", "b")]),
        (("a", "b", "c"), [("ns", "a"), ("ns", "b"), ("ns", "c")]),
        (("a",), [("ns", "a")]),
        ((), []),
        ((("other", "a"), ("other", "b")), [("other", "a"), ("other", "b")]),
        ({"a"}, [("ns", "a")]),
    ],
)
def test_mapper_may_return_names_pairs_or_collections(result, names):
    assert list(named(result, "ns", namespaced=True)) == names


@pytest.mark.parametrize("result", ["a", ("other", "a"), (None, "a")])
def test_namespace_is_ignored_for_cluster_scoped_primaries(result):
    assert list(named(result, "ns", namespaced=False)) == [(None, "a")]


@pytest.mark.parametrize("result", [1, True, b"a", {"a": "b"}, (1, "a"), [1], ["a", {"b": 1}]])
def test_other_mapper_results_are_rejected(result):
    with pytest.raises(TypeError, match=r"expected a pair|must return names"):
        list(named(result, "ns", namespaced=True))
