"""Test validation, pruning and defaulting by a CRD's schema."""

import pytest


@pytest.mark.parametrize(
    ("spec", "field", "reason"),
    [
        pytest.param({}, "spec.size", "FieldValueRequired", id="required"),
        pytest.param({"size": "x"}, "spec.size", "FieldValueTypeInvalid", id="type"),
        pytest.param({"size": 1.5}, "spec.size", "FieldValueTypeInvalid", id="integer"),
        pytest.param({"size": True}, "spec.size", "FieldValueTypeInvalid", id="boolean-is-no-integer"),
        pytest.param({"size": 0}, "spec.size", "FieldValueInvalid", id="minimum"),
        pytest.param({"size": 10}, "spec.size", "FieldValueInvalid", id="maximum"),
        pytest.param({"size": 1, "color": "green"}, "spec.color", "FieldValueNotSupported", id="enum"),
        pytest.param({"size": 1, "name": "A"}, "spec.name", "FieldValueInvalid", id="pattern"),
        pytest.param({"size": 1, "tags": [1]}, "spec.tags", "FieldValueTypeInvalid", id="items"),
        pytest.param({"size": 1, "weights": {"a": "x"}}, "spec.weights.a", "FieldValueTypeInvalid", id="additional"),
        pytest.param([], "spec", "FieldValueTypeInvalid", id="spec-type"),
    ],
)
def test_violations_are_422_with_causes(api, stricts, spec, field, reason):
    status = api.post(stricts.path, stricts.body("a", spec)).refused(422, reason="Invalid")
    assert status["details"]["kind"] == "Strict" and status["details"]["name"] == "a"
    causes = [(cause["field"].lstrip(".").partition("[")[0], cause["reason"]) for cause in status["details"]["causes"]]
    # Old servers report a wrong type as FieldValueInvalid.
    assert (field, reason) in causes or (api.minor < 37 and (field, reason.replace("Type", "")) in causes)


def test_violations_by_patch_are_422(api, stricts):
    before = stricts.create("a", {"size": 1})
    api.patch(stricts.at("a"), {"spec": {"size": 100}}).refused(422, reason="Invalid")
    assert stricts.get("a") == before


def test_unknown_fields_are_pruned_unless_preserved(stricts):
    spec = {"size": 1, "unknown": 1, "nested": {"unknown": 1, "depth": 7}, "free": {"any": {"thing": [1]}}}
    made = stricts.create("a", spec, unknown={"top": 1})
    assert made["spec"] == {
        "size": 1,
        "nested": {"depth": 7},
        "free": {"any": {"thing": [1]}},
        "mode": "fast",
    }
    assert "unknown" not in made


def test_defaults_are_applied_on_write(stricts):
    made = stricts.create("a", {"size": 1, "nested": {}})
    assert made["spec"] == {"size": 1, "mode": "fast", "nested": {"depth": 3}}
    assert stricts.patch("a", {"spec": {"mode": "slow"}})["spec"]["mode"] == "slow"
    assert stricts.patch("a", {"spec": {"mode": None}})["spec"]["mode"] == "fast"


def test_nulls_are_dropped_unless_nullable(stricts, widgets):
    assert stricts.create("a", {"size": 1, "maybe": None, "color": None})["spec"] == {
        "size": 1,
        "maybe": None,
        "mode": "fast",
    }
    body = widgets.body("a") | {"spec": None}
    assert "spec" not in widgets.api.post(widgets.path, body).ok(201)
