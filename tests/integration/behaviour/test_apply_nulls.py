"""Test nulls in server-side applies."""

import pytest

from tests.support.client import APPLY


@pytest.fixture(autouse=True)
def recent_server(api):
    if api.minor < 34:
        pytest.skip("older servers handle nulls in applies differently")


def apply(collection, spec=None, manager="a", **fields):
    body = collection.body("one", spec, **fields)
    return collection.api.patch(collection.at("one"), body, type=APPLY, fieldManager=manager)


@pytest.mark.parametrize("exists", [False, True])
@pytest.mark.parametrize(
    ("spec", "field"),
    [({"name": None}, "spec.name"), ({"tags": None}, "spec.tags"), ({"weights": {"a": None}}, "spec.weights.a")],
)
def test_a_null_is_invalid_in_a_custom_resource(stricts, exists, spec, field):
    if exists:
        apply(stricts, {"size": 1}).ok(201)
    causes = apply(stricts, {"size": 1, **spec}).refused(422)["details"]["causes"]
    assert [(cause["field"], cause["reason"]) for cause in causes] == [(field, "FieldValueTypeInvalid")]


def test_a_null_is_kept_if_nullable_and_replaced_by_a_default(stricts):
    spec = apply(stricts, {"size": 1, "mode": None, "maybe": None, "free": {"a": None}}).ok(201)["spec"]
    assert spec == {"size": 1, "mode": "fast", "maybe": None, "free": {"a": None}}


def test_emptying_a_map_makes_it_null_and_omitting_it_removes_it(stricts):
    apply(stricts, {"size": 1, "weights": {"a": 1}}).ok(201)
    apply(stricts, {"size": 1, "weights": {}}).refused(422)
    assert "weights" not in apply(stricts, {"size": 1}).ok(200)["spec"]


def test_a_null_leaves_the_entries_of_other_managers(stricts):
    apply(stricts, {"size": 1, "weights": {"a": 1}}, "b").ok(201)
    assert apply(stricts, {"size": 1, "weights": None}).ok(200)["spec"]["weights"] == {"a": 1}


@pytest.mark.parametrize(("theirs", "ours"), [({}, None), (1, {"b": None})])
def test_a_change_of_type_conflicts(widgets, theirs, ours):
    apply(widgets, {"a": theirs}, "b").ok(201)
    apply(widgets, {"a": ours}).refused(409)


def test_a_null_resource_version_is_invalid_in_an_update(widgets):
    apply(widgets, metadata={"resourceVersion": None}).ok(201)
    apply(widgets, metadata={"resourceVersion": None}).refused(422)


def test_built_in_kinds_accept_null_fields_but_no_null_items(configmaps):
    assert "data" not in apply(configmaps, data=None).ok(201)
    assert "explicit null" in apply(configmaps, metadata={"finalizers": [None]}).refused(500)["message"]
