"""Test how unknown and duplicate fields are warned about, rejected or ignored."""

import pytest

from tests.support.client import APPLY, GROUP, JSON_PATCH, MERGE, STRATEGIC

from .definitions import CRDS, definition, version

pytestmark = pytest.mark.kube_version("==1.37")

UNKNOWN = {"size": 1, "nested": {"y": 1}, "x": 1}


@pytest.mark.parametrize("query", [{}, {"fieldValidation": ""}, {"fieldValidation": "Warn"}])
def test_unknown_fields_cause_warnings_by_default(api, stricts, query):
    answer = api.post(stricts.path, stricts.body("a", UNKNOWN, wibble=1, metadata={"foo": 1}), **query)
    assert answer.ok(201)["spec"] == {"size": 1, "nested": {"depth": 3}, "mode": "fast"}
    fields = ("metadata.foo", "spec.nested.y", "spec.x", "wibble")
    assert answer.warnings == [f'unknown field "{field}"' for field in fields]
    assert api.patch(stricts.at("a"), {"spec": {"x": 1}}, **query).warnings == ['unknown field "spec.x"']


def test_ignore_suppresses_warnings(api, stricts):
    answer = api.post(stricts.path, stricts.body("a", UNKNOWN), fieldValidation="Ignore")
    assert answer.status == 201 and answer.warnings == []


def test_strict_create_and_replace_report_all_unknown_fields(api, stricts):
    text = 'Strict in version "v1" cannot be handled as a Strict: strict decoding error: '
    body = stricts.body("a", {**UNKNOWN, "size": 100}, wibble=1, metadata={"foo": 1})
    status = api.post(stricts.path, body, fieldValidation="Strict").refused(400, reason="BadRequest")
    fields = ("metadata.foo", "spec.nested.y", "spec.x", "wibble")
    assert status["message"] == text + ", ".join(f'unknown field "{field}"' for field in fields)
    made = stricts.create("a", {"size": 1})
    made["spec"]["x"] = 1
    status = api.put(stricts.at("a"), made, fieldValidation="Strict").refused(400, reason="BadRequest")
    assert status["message"] == text + 'unknown field "spec.x"'


def test_strict_writes_without_unknown_fields_succeed(api, stricts):
    assert api.post(stricts.path, stricts.body("a", {"size": 1}), fieldValidation="Strict").ok(201)
    answer = api.patch(stricts.at("a"), {"spec": {"size": 2}}, fieldValidation="Strict")
    assert answer.ok(200)["spec"]["size"] == 2 and answer.warnings == []


@pytest.mark.parametrize(
    ("type", "patch", "error"),
    [
        pytest.param(MERGE, {"spec": {"x": 1}}, 'unknown field "spec.x"', id="merge"),
        pytest.param(JSON_PATCH, [{"op": "add", "path": "/spec/x", "value": 1}], 'unknown field "spec.x"', id="json"),
        pytest.param(
            JSON_PATCH,
            [{"op": "add", "path": "/spec/size", "value": 1, "foo": 1}],
            'json patch unknown field "[0].foo"',
            id="json-operation",
        ),
    ],
)
def test_strict_patch_with_unknown_fields_is_422(api, stricts, type, patch, error):
    stricts.create("a", {"size": 1})
    status = api.patch(stricts.at("a"), patch, type=type, fieldValidation="Strict").refused(422, reason="Invalid")
    assert status["details"]["causes"][0]["field"] == "patch"
    assert status["message"].startswith(' "" is invalid: patch: Invalid value: ')
    assert status["message"].endswith(f": strict decoding error: {error}")


def test_duplicate_fields_warn_or_fail_in_strict_mode(api, stricts):
    text = (
        f'{{"apiVersion":"{GROUP}/v1","kind":"Strict","metadata":{{"name":"a"}},'
        '"spec":{"size":1,"size":2,"name":"a","name":"b"}}'
    ).encode()
    duplicates = ['duplicate field "spec.size"', 'duplicate field "spec.name"']
    status = api.post(stricts.path, text, fieldValidation="Strict").refused(400, reason="BadRequest")
    assert status["message"].endswith("strict decoding error: " + ", ".join(duplicates))
    answer = api.post(stricts.path, text)
    assert answer.ok(201)["spec"] == {"size": 2, "name": "b", "mode": "fast"} and answer.warnings == duplicates


def test_apply_always_rejects_unknown_fields(api, stricts):
    for query in ({}, {"fieldValidation": "Ignore"}):
        body = stricts.body("a", {"size": 1, "x": 1})
        answer = api.patch(stricts.at("a"), body, type=APPLY, fieldManager="me", **query)
        assert answer.refused(500)["message"].endswith(".spec.x: field not declared in schema")


def test_field_validation_applies_to_built_in_kinds(api, configmaps):
    body = configmaps.body("a", data={"a": "b"}, foo=1, metadata={"x": 1})
    unknown = ['unknown field "metadata.x"', 'unknown field "foo"']
    status = api.post(configmaps.path, body, fieldValidation="Strict").refused(400, reason="BadRequest")
    text = 'ConfigMap in version "v1" cannot be handled as a ConfigMap: strict decoding error: '
    assert status["message"] == text + ", ".join(unknown)
    answer = api.post(configmaps.path, body)
    assert answer.status == 201 and answer.warnings == unknown
    patched = api.patch(configmaps.at("a"), {"foo": 1}, type=STRATEGIC, fieldValidation="Strict")
    assert patched.refused(422)["message"].endswith('strict decoding error: unknown field "foo"')


def test_unsupported_schema_keyword_is_an_unknown_field_of_the_crd(api):
    body = definition("tests", "Test", version("v1", extra={"type": "string", "const": "x"}), group="fields.dev")
    error = 'unknown field "spec.versions[0].schema.openAPIV3Schema.properties.extra.const"'
    status = api.post(CRDS, body, fieldValidation="Strict").refused(400, reason="BadRequest")
    assert status["message"].endswith(f"strict decoding error: {error}")
    answer = api.post(CRDS, body, dryRun="All")
    assert answer.status == 201 and answer.warnings == [error]


def test_unknown_field_validation_value_is_422(api, stricts):
    status = api.post(stricts.path, stricts.body("a", {"size": 1}), fieldValidation="Maybe").refused(422)
    assert status["message"] == (
        'CreateOptions.meta.k8s.io "" is invalid: fieldValidation: Unsupported value: "Maybe": '
        'supported values: "", "Ignore", "Strict", "Warn"'
    )


def test_finalizer_without_a_domain_causes_a_warning(api, widgets):
    answer = api.post(widgets.path, widgets.body("a", {}, metadata={"finalizers": ["plain"]}))
    assert answer.status == 201 and answer.warnings == [
        'metadata.finalizers: "plain": prefer a domain-qualified finalizer name to avoid accidental conflicts with '
        "other finalizer writers"
    ]
    widgets.patch("a", {"metadata": {"finalizers": None}})
