"""Test the strategic merge patch features that kubectl uses."""

import pytest

from opkit._apiserver.merging.patches import apply_strategic_patch
from opkit._kubemodel.field_rules import type_rules
from opkit.errors import ApiError

POD, SERVICE, NETWORKPOLICY = (
    type_rules(f"{name}") for name in ("core.v1.Pod", "core.v1.Service", "networking.v1.NetworkPolicy")
)
DEPLOYMENT = type_rules("apps.v1.Deployment")

CONTAINERS = [
    {"name": "a", "image": "a:1", "env": [{"name": "X", "value": "1"}]},
    {"name": "b", "image": "b:1"},
]


def containers(patch):
    document = {"spec": {"containers": [dict(item) for item in CONTAINERS]}}
    return apply_strategic_patch(document, {"spec": patch}, POD)["spec"].get("containers")


@pytest.mark.parametrize(
    ("patch", "expected"),
    [
        pytest.param({"containers": [{"name": "b", "image": "b:2"}]}, [("a", "a:1"), ("b", "b:2")], id="merge-by-key"),
        pytest.param(
            {"containers": [{"name": "c", "image": "c:1"}]},
            [("c", "c:1"), ("a", "a:1"), ("b", "b:1")],
            id="add-comes-first",
        ),
        pytest.param({"containers": [{"name": "a", "$patch": "delete"}]}, [("b", "b:1")], id="delete"),
        pytest.param({"containers": [{"$patch": "replace"}, {"name": "z", "image": "z"}]}, [("z", "z")], id="replace"),
        pytest.param(
            {
                "$setElementOrder/containers": [{"name": "b"}, {"name": "a"}],
                "containers": [{"name": "a", "image": "a:2"}],
            },
            [("b", "b:1"), ("a", "a:2")],
            id="order",
        ),
        pytest.param(
            {"$setElementOrder/containers": [{"name": "b"}, {"name": "a"}]},
            [("b", "b:1"), ("a", "a:1")],
            id="order-alone",
        ),
    ],
)
def test_list_items_merge_by_key_and_follow_directives(patch, expected):
    assert [(item["name"], item["image"]) for item in containers(patch)] == expected


def test_nested_lists_merge_by_key():
    merged = containers({"containers": [{"name": "a", "env": [{"name": "Y", "value": "2"}]}]})
    assert [item["name"] for item in merged[0]["env"]] == ["Y", "X"]


def test_null_removes_a_list():
    assert containers({"containers": None}) is None


def test_finalizers_merge_as_a_set():
    document = {"metadata": {"finalizers": ["a/b", "c/d"]}}
    added = apply_strategic_patch(document, {"metadata": {"finalizers": ["e/f", "a/b"]}}, POD)
    assert added["metadata"]["finalizers"] == ["e/f", "a/b", "c/d"]
    patch = {"metadata": {"$deleteFromPrimitiveList/finalizers": ["a/b", "c/d", "e/f"]}}
    assert apply_strategic_patch(added, patch, POD) == {"metadata": {"finalizers": []}}


def test_retain_keys_removes_all_other_keys():
    document = {"spec": {"strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1}}}}
    patch = {"spec": {"strategy": {"$retainKeys": ["type"], "type": "Recreate"}}}
    assert apply_strategic_patch(document, patch, DEPLOYMENT) == {"spec": {"strategy": {"type": "Recreate"}}}


def test_merge_key_of_ports_depends_on_the_kind():
    service = {"spec": {"ports": [{"port": 1, "name": "a"}]}}
    merged = apply_strategic_patch(service, {"spec": {"ports": [{"port": 1, "name": "b"}, {"port": 2}]}}, SERVICE)
    assert merged["spec"]["ports"] == [{"port": 1, "name": "b"}, {"port": 2}]
    policy = {"spec": {"ports": [{"port": 1}]}}
    assert apply_strategic_patch(policy, {"spec": {"ports": [{"port": 2}]}}, NETWORKPOLICY)["spec"]["ports"] == [
        {"port": 2}
    ]


@pytest.mark.parametrize(
    ("patch", "status"),
    [
        pytest.param([], 400, id="list"),
        pytest.param("text", 400, id="text"),
        pytest.param({"spec": {"strategy": {"$retainKeys": ["a"], "b": 1}}}, 400, id="keys-that-are-not-retained"),
        pytest.param({"spec": {"$patch": "merge"}}, 500, id="unknown-directive"),
        pytest.param({"spec": {"containers": [{"image": "x"}]}}, 500, id="item-without-its-key"),
        pytest.param({"spec": {"containers": ["x"]}}, 500, id="text-among-objects"),
    ],
)
def test_invalid_patch_is_rejected(patch, status):
    """kube-apiserver responds to some of these with a 500."""
    with pytest.raises(ApiError) as caught:
        apply_strategic_patch({"spec": {"containers": [{"name": "a"}], "strategy": {}}}, patch, POD)
    assert caught.value.status == status
