"""Test the redaction of Secrets against the messages that a server really sends."""

import contextlib
import json
import types

import pykube
import pytest
from kubernetes.client import ApiException, CoreV1Api

from opkit._client.auth.connection_info import ConnectionInfo
from opkit._client.injected.clients import make_client
from opkit._core.api.secret_errors import redacted_response

ENCODED = "c3dvcmRmaXNo"
SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "data": {"a": ENCODED}}
BAD_ANNOTATION = {"metadata": {"name": "db", "annotations": {"a": 1}}}


@pytest.fixture
def secrets(api, namespace):
    path = f"/api/v1/namespaces/{namespace}/secrets"
    api.post(path, SECRET).ok(201)
    return path


@pytest.fixture
def credentials(api):
    info = ConnectionInfo(server=api.url.replace("//", "//me:swordfish@"), token=api.token, ca_path=api.certificate)
    return types.SimpleNamespace(current=lambda: info)


@pytest.mark.rule("21.1")
@pytest.mark.parametrize(
    "fields",
    [BAD_ANNOTATION, {"data": {"b": "sword!"}}, {"stringData": "sword"}, {"stringData": {"b": {"c": "sword"}}}],
)
def test_no_rejected_write_quotes_data(api, secrets, fields):
    body, path = {**SECRET, **fields}, f"{secrets}/db"
    operations = [{"op": "add", "path": f"/{key}", "value": value} for key, value in fields.items()]
    responses = [
        api.post(secrets, body),
        api.put(path, body),
        api.patch(path, operations, "application/json-patch+json"),
    ]
    for type in ("merge-patch+json", "strategic-merge-patch+json", "apply-patch+yaml"):
        responses.append(api.patch(path, body, f"application/{type}", fieldManager="test"))
    for response in responses:
        text = redacted_response(response.text, None)
        assert json.loads(text)["code"] in (400, 422, 500)
        assert "sword" not in text and ENCODED[:6] not in text and ENCODED[6:] not in text


def test_errors_of_the_kubernetes_client_are_redacted(credentials, secrets, namespace):
    with make_client("kubernetes", credentials) as client, pytest.raises(ApiException, match="<redacted>") as caught:
        CoreV1Api(client).patch_namespaced_secret("db", namespace, BAD_ANNOTATION)
    assert caught.value.status == 422 and ENCODED not in str(vars(caught.value))


def test_errors_of_pykube_are_redacted(credentials, secrets, namespace):
    client = make_client("pykube", credentials)
    with contextlib.closing(client.session), pytest.raises(pykube.exceptions.HTTPError, match="<redacted>") as caught:
        pykube.Secret(client, {"metadata": {"name": "db", "namespace": namespace}}).patch(BAD_ANNOTATION)
    assert caught.value.code == 422 and ENCODED not in str(caught.value)
    assert "swordfish" not in str(caught.value.__context__)
