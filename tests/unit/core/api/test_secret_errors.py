"""Test that API errors keep their cause and lose the data of Secrets."""

import traceback

import pytest

import opkit
from opkit._client.permissions import with_rbac_hint
from opkit.errors import ApiError

PATH = "/api/v1/namespaces/shop/secrets/db"
PLAIN, ENCODED = "swordfish", "c3dvcmRmaXNo"


def redacted(message, payload=None, path=PATH, status=422):
    error = ApiError.of(status, message=message, details={"causes": [{"field": "patch", "message": message}]})
    return with_rbac_hint(error, "PATCH", path, payload=payload)


@pytest.mark.parametrize(
    ("template", "quotation"),
    [
        ("patch: Invalid value: %s: of type map[string][]uint8", r'"{\"data\":{\"a\":\"swordfish\"}}"'),
        ('patch: Invalid value: %s: unknown field "dta"', r'"{\"data\":{\"a\":\"sword...'),
        ("patch: Invalid value: %s: cannot convert int64 to string", '"map[data:map[a:swordfish]]"'),
        ("decode base64, error found in #10 byte of %s", '...|dfish"}|..., bigger context ...|wordfish"}|...'),
        (".stringData.a: expected string, got %s", "&value.valueUnstructured{Value:123}"),
        (".data: expected map, got %s\n  .type: expected string", "&{sword\nfish}"),
        ("unknown patch type: x in map: %s", "map[$patch:x a:sword]fish]"),
        ("Object 'Kind' is missing in '%s", '{"data":{"a":"sword}fish'),
        ("cannot unmarshal number %s into Go struct field Secret.data", "4711"),
    ],
)
def test_data_quoted_by_the_server_is_removed(template, quotation):
    error, expected = redacted(template % quotation), template % "<redacted>"
    assert (error.message, error.args) == (expected, (expected,))
    assert error.details == {"causes": [{"field": "patch", "message": expected}]}


@pytest.mark.parametrize(
    "payload",
    [{"data": {"a": ENCODED}}, {"stringData": {"a": PLAIN}}, [{"op": "add", "path": "/data/a", "value": ENCODED}]],
)
def test_values_that_a_webhook_quotes_are_removed(payload):
    assert redacted(f"{PLAIN} ({ENCODED}) is weak", payload, status=403).message == "<redacted> (<redacted>) is weak"


@pytest.mark.parametrize("path", ["/api/v1/namespaces/secrets/configmaps/secrets", "/apis/example.com/v1/secrets"])
def test_errors_of_other_resources_are_unchanged(path):
    assert redacted("map[a:b]", path=path).message == "map[a:b]"


def test_the_rbac_rule_is_kept():
    message = 'cannot patch resource "secrets" in API group "" in the namespace "shop"'
    assert "Role in the namespace shop" in redacted(message, {"stringData": {"a": "shop"}}, status=403).message


@pytest.mark.rule("21.1")
@pytest.mark.parametrize("size", [1, 1000])
@pytest.mark.parametrize(
    ("type", "patch", "cause"),
    [
        ("merge", {"metadata": {"annotations": {"a": 1}}}, "annotations of type string"),
        ("strategic", {"data": {"b": "!"}}, "illegal base64"),
        ("json", [{"op": "test", "path": "/data/a", "value": ""}], "rejected"),
    ],
)
def test_a_rejected_patch_publishes_no_data(event_injector, caplog, type, patch, cause, size):
    registry = opkit.Registry()

    @opkit.reconcile("v1", "secrets", registry=registry)
    async def reconcile(cluster, name, namespace):
        await cluster.patch("secrets", name, namespace, patch, type=type)

    op = event_injector(registry)
    secret = op.add("secrets", "db", data={"a": ENCODED * size})
    op.advance(1)
    error = op.calls()[0].error
    for place in (caplog.text, op.list("events"), op.explain(secret), traceback.format_exception(error), vars(error)):
        assert cause in str(place) and ENCODED not in str(place)
