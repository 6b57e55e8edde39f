"""Test that common error messages match those of the newest kube-apiserver."""

import pytest

from tests.support.client import APPLY, GROUP

pytestmark = pytest.mark.kube_version("==1.37")

QUALIFIED = (
    "name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric "
    "character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is "
    "'([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
)
UNREADABLE = 'Widget in version "v1" cannot be handled as a Widget: json: cannot unmarshal '


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ({"fieldSelector": "spec.x=1"}, "field label not supported: spec.x"),
        ({"limit": "x"}, 'strconv.ParseInt: parsing "x": invalid syntax'),
        (
            {"resourceVersion": "x"},
            'invalid resource version: resourceVersion: Invalid value: "x": strconv.ParseUint: parsing "x": '
            "invalid syntax",
        ),
    ],
)
def test_invalid_query_message_names_the_value(api, widgets, query, message):
    assert api.get(widgets.path, **query).refused(400)["message"] == message


@pytest.mark.parametrize(
    ("metadata", "message"),
    [
        ({"labels": {"a": 1}}, "number into Go struct field ObjectMeta.labels of type string"),
        ({"annotations": {"a": True}}, "bool into Go struct field ObjectMeta.annotations of type string"),
        ({"finalizers": "a"}, "string into Go struct field ObjectMeta.finalizers of type []string"),
        ([], "array into Go value of type v1.ObjectMeta"),
    ],
)
def test_wrong_metadata_type_message_names_the_field_and_type(api, widgets, metadata, message):
    body = {**widgets.body("a", {}), "metadata": metadata}
    assert api.post(widgets.path, body).refused(400)["message"] == UNREADABLE + message


def test_apply_conflict_message_names_the_manager(api, widgets):
    widgets.create("a", {})
    for manager in ("one", "two"):
        body = widgets.body("a", {"x": manager})
        answer = api.patch(widgets.at("a"), body, type=APPLY, fieldManager=manager)
    assert answer.refused(409)["message"] == 'Apply failed with 1 conflict: conflict with "one": .spec.x'


def test_invalid_option_message_names_the_options_kind(api, widgets):
    widgets.create("a", {})
    answers = {
        "CreateOptions": api.post(widgets.path, widgets.body("b", {}), dryRun="Some"),
        "PatchOptions": api.patch(widgets.at("a"), {}, dryRun="Some"),
        "UpdateOptions": api.put(widgets.at("a"), widgets.get("a"), dryRun="Some"),
        "DeleteOptions": api.delete(widgets.at("a"), dryRun="Some"),
    }
    text = '{}.meta.k8s.io "" is invalid: dryRun: Unsupported value: ["Some"]: supported values: "All"'
    assert {kind: answer.refused(422)["message"] for kind, answer in answers.items()} == {
        kind: text.format(kind) for kind in answers
    }


def test_missing_status_subresource_reports_the_object_as_not_found(api, gadgets):
    gadgets.create("a", {})
    status = api.get(gadgets.at("a", "status")).refused(404, reason="NotFound")
    assert status["message"] == f'gadgets.{GROUP} "a" not found'


@pytest.mark.parametrize(
    ("metadata", "message"),
    [
        pytest.param({"name": "a.b"}, "must not contain dots", id="dots"),
        pytest.param({"name": "a", "labels": {"a": "x" * 64}}, "must be no more than 63 bytes", id="label"),
        pytest.param({"name": "a", "labels": {"x" * 64: "a"}}, "name part must be no more than 63 bytes", id="key"),
        pytest.param({"name": "a", "labels": {"a b": "a"}}, QUALIFIED, id="qualified"),
    ],
)
def test_invalid_namespace_name_and_label_messages(api, metadata, message):
    assert api.post("/api/v1/namespaces", {"metadata": metadata}).refused(422)["message"].endswith(f": {message}")


def test_invalid_container_name_message_includes_the_regex(api):
    spec = {"containers": [{"name": "A", "image": "a"}]}
    template = {"metadata": {"labels": {"a": "b"}}, "spec": spec}
    body = {"metadata": {"name": "a"}, "spec": {"selector": {"matchLabels": {"a": "b"}}, "template": template}}
    status = api.post("/apis/apps/v1/namespaces/default/deployments", body).refused(422)
    assert status["message"].endswith("regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')")
