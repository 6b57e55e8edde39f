"""Test server-side apply with map lists, sets and shared ownership."""

import copy
import random

import pytest

from opkit._apiserver.store import ClusterStore
from opkit._apiserver.writes.options import Options
from opkit.errors import Conflict
from tests.unit.apiserver.conftest import DEFINITION, Clock

SPEC = {
    "type": "object",
    "properties": {
        "parts": {
            "type": "array",
            "x-kubernetes-list-type": "map",
            "x-kubernetes-list-map-keys": ["name"],
            "items": {
                "type": "object",
                "required": ["name"],
                "properties": {
                    "name": {"type": "string"},
                    "size": {"type": "integer"},
                    "color": {"type": "string"},
                },
            },
        },
        "tags": {"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "string"}},
        "plain": {"type": "array", "items": {"type": "string"}},
        "whole": {
            "type": "object",
            "x-kubernetes-map-type": "atomic",
            "additionalProperties": {"type": "string"},
        },
        "open": {"type": "object", "additionalProperties": {"type": "string"}},
    },
}


@pytest.fixture
def apply():
    """Return a function that applies a spec as a field manager and returns the resulting spec."""
    store = ClusterStore(Clock(), random.Random(0))
    definition = copy.deepcopy(DEFINITION)
    definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"] = {
        "type": "object",
        "properties": {"spec": SPEC},
    }
    store.create(store.endpoint("apiextensions.k8s.io", "v1", "customresourcedefinitions"), definition)
    shops = store.endpoint("example.com", "v1", "shops")

    def run(manager, spec, force=False):
        body = {
            "apiVersion": "example.com/v1",
            "kind": "Shop",
            "metadata": {"name": "a"},
            "spec": copy.deepcopy(spec),
        }
        record, _ = store.apply(shops, "a", "default", body, Options(manager=manager, force=force))
        return record.body().get("spec")

    return run


def test_each_manager_owns_its_own_list_items(apply):
    apply("one", {"parts": [{"name": "a", "size": 1}]})
    both = apply("two", {"parts": [{"name": "b", "size": 2}]})
    assert [item["name"] for item in both["parts"]] == ["a", "b"]
    assert apply("one", {"parts": []})["parts"] == [{"name": "b", "size": 2}]


def test_fields_of_one_item_may_have_different_managers(apply):
    apply("one", {"parts": [{"name": "a", "size": 1}]})
    apply("two", {"parts": [{"name": "a", "color": "red"}]})
    assert apply("one", {})["parts"] == [{"name": "a", "color": "red"}]


def test_conflict_names_the_item(apply):
    apply("one", {"parts": [{"name": "a", "size": 1}]})
    with pytest.raises(Conflict) as caught:
        apply("two", {"parts": [{"name": "a", "size": 2}]})
    assert caught.value.details["causes"][0]["field"] == '.spec.parts[name="a"].size'


def test_sets_are_merged_and_each_manager_owns_its_values(apply):
    apply("one", {"tags": ["x", "y"]})
    assert apply("two", {"tags": ["y", "z"]})["tags"] == ["x", "y", "z"]
    assert apply("one", {"tags": ["y"]})["tags"] == ["y", "z"]


@pytest.mark.parametrize(
    ("field", "first", "second"),
    [("plain", ["a"], ["b"]), ("whole", {"a": "1"}, {"b": "2"})],
)
def test_atomic_lists_and_maps_are_owned_as_a_whole(apply, field, first, second):
    apply("one", {field: first})
    with pytest.raises(Conflict):
        apply("two", {field: second})
    assert apply("two", {field: second}, force=True)[field] == second


def test_equal_values_are_shared_until_the_last_owner_drops_them(apply):
    apply("one", {"open": {"a": "1", "b": "2"}})
    apply("two", {"open": {"a": "1"}})
    assert apply("one", {})["open"] == {"a": "1"}
    assert "open" not in apply("two", {"plain": ["a"]})


def test_an_empty_list_removes_the_items_and_the_field(apply):
    apply("one", {"tags": ["a"], "plain": ["a"]})
    assert apply("one", {"tags": [], "plain": []}) == {"plain": []}


def test_forced_apply_takes_ownership(apply):
    apply("one", {"open": {"a": "1"}})
    apply("two", {"open": {"a": "2"}}, force=True)
    with pytest.raises(Conflict):
        apply("one", {"open": {"a": "1"}})


@pytest.fixture
def apply_builtin():
    """Return a function that applies the spec of a built-in kind as a field manager."""
    store = ClusterStore(Clock(), random.Random(0))

    def run(manager, kind, spec):
        endpoint = store.endpoint_of({"apiVersion": "v1", "kind": kind})
        body = {"apiVersion": "v1", "kind": kind, "metadata": {"name": "a"}, "spec": copy.deepcopy(spec)}
        return store.apply(endpoint, "a", "default", body, Options(manager=manager))[0].body()["spec"]

    return run


def test_resources_of_a_container_may_have_different_managers(apply_builtin):
    container = {"name": "c", "image": "i"}
    apply_builtin("one", "Pod", {"containers": [{**container, "resources": {"limits": {"cpu": "1"}}}]})
    spec = apply_builtin("two", "Pod", {"containers": [{"name": "c", "resources": {"requests": {"cpu": "1"}}}]})
    assert spec["containers"][0]["resources"] == {"limits": {"cpu": "1"}, "requests": {"cpu": "1"}}


def test_service_selector_is_atomic(apply_builtin):
    apply_builtin("one", "Service", {"selector": {"app": "a"}, "ports": [{"port": 80}]})
    with pytest.raises(Conflict, match=r"\.spec\.selector"):
        apply_builtin("two", "Service", {"selector": {"tier": "web"}})
