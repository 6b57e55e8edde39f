"""Test that malformed requests get the right error status, and never a 500 or a hang."""

import http.client
import json
import socket
import urllib.parse

import pytest

from opkit.testing import EmbeddedCluster

WHERE = "/api/v1/namespaces/default/configmaps"


@pytest.fixture(scope="module")
def server():
    with EmbeddedCluster() as running:
        yield running


@pytest.fixture
def send_request(server):
    """Return a function that sends one request on a new connection."""
    address = urllib.parse.urlsplit(server.url)

    def send(method, path, body=None, **headers):
        connection = http.client.HTTPConnection(address.hostname, address.port, timeout=20)
        headers = {"Authorization": f"Bearer {server.token}", **headers}
        headers = {key.replace("_", "-"): value for key, value in headers.items() if value is not None}
        try:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            text = response.read()
        finally:
            connection.close()
        return response.status, json.loads(text) if response.headers.get_content_type() == "application/json" else None

    return send


@pytest.mark.parametrize(
    "body",
    [
        pytest.param(b"", id="empty"),
        pytest.param(b"{", id="half"),
        pytest.param(b"[1, 2]", id="list"),
        pytest.param(b"NaN", id="nan"),
        pytest.param(b'{"metadata": {"name": "a"}, "data": {"a": NaN}}', id="nan-inside"),
        pytest.param(b'{"metadata": {"name": "a"}, "data": {"a": 1e999}}', id="infinite"),
        pytest.param(b'{"a": ' + b"9" * 10_000 + b"}", id="endless-number"),
        pytest.param(b"[" * 100_000, id="deep-list"),
        pytest.param(
            b'{"metadata": {"name": "a"}, "data": ' + b'{"a":' * 5_000 + b"1" + b"}" * 5_001, id="deep-object"
        ),
        pytest.param(b"\xff\xfe\x00", id="no-text"),
        pytest.param(b'{"metadata": "text"}', id="metadata-type"),
        pytest.param(b'{"metadata": {"name": 1}}', id="name-type"),
        pytest.param(b'{"metadata": {"name": "a", "finalizers": "x"}}', id="finalizers-type"),
        pytest.param(b'{"metadata": {"name": "a", "ownerReferences": [1]}}', id="owners-type"),
        pytest.param(b'{"metadata": {"name": "a", "labels": ["x"]}}', id="labels-type"),
        pytest.param(b'{"metadata": {"name": "a"}, "data": "text"}', id="data-type"),
        pytest.param(b'{"apiVersion": 1, "kind": {}, "metadata": {"name": "a"}}', id="kind-type"),
    ],
)
def test_bad_bodies_are_400(send_request, body):
    status, answer = send_request("POST", WHERE, body, Content_Type="application/json")
    assert (status, answer["kind"], answer["reason"]) == (400, "Status", "BadRequest")


@pytest.mark.parametrize(
    "text",
    [
        pytest.param(b"a: [", id="broken"),
        pytest.param(b"a: &x [1]\nb: *x", id="alias"),
        pytest.param(b"? [a, b]\n: c", id="list-as-key"),
        pytest.param(b"metadata: {name: a}\ndata: {a: !!binary aGVsbG8=}", id="binary"),
        pytest.param(b"!!python/object/apply:os.getcwd []", id="python"),
        pytest.param(b"metadata: {name: a}\ndata: {a: .inf}", id="infinite"),
        pytest.param(b"a: 1\n---\nb: 2", id="two-documents"),
    ],
)
def test_bad_yaml_is_400(send_request, text):
    status, answer = send_request("POST", WHERE, text, Content_Type="application/yaml")
    assert (status, answer["reason"]) == (400, "BadRequest")


@pytest.mark.parametrize(
    ("body", "code"),
    [
        pytest.param(b"k8s\x00", 400, id="no-kind"),
        pytest.param(b"nothing", 400, id="no-magic"),
        pytest.param(b"k8s\x00\xff\xff\xff", 400, id="cut-number"),
        pytest.param(b"k8s\x00\x0a\x7fabc", 400, id="cut-text"),
        pytest.param(b"k8s\x00\x0a\x0a\x0a\x02v1\x12\x04Shop\x12\x00", 400, id="unknown-kind"),
    ],
)
def test_invalid_protobuf_is_400(send_request, body, code):
    status, answer = send_request("POST", WHERE, body, Content_Type="application/vnd.kubernetes.protobuf")
    assert (status, answer["kind"]) == (code, "Status")


def test_body_of_50_mb_is_413(server):
    """The body isn't buffered, with or without a Content-Length."""
    address = urllib.parse.urlsplit(server.url)
    head = f"POST {WHERE} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {server.token}\r\n"
    for length in ("Content-Length: 52428800", "Transfer-Encoding: chunked"):
        with socket.create_connection((address.hostname, address.port), timeout=20) as connection:
            connection.sendall(f"{head}Content-Type: application/json\r\n{length}\r\n\r\n".encode())
            block = b"x" * 65536 if "Content" in length else b"10000\r\n" + b"x" * 65536 + b"\r\n"
            try:
                for _ in range(800):
                    connection.sendall(block)
            except BrokenPipeError, ConnectionResetError:
                pass  # the server has already responded and closed
            assert b" 413 " in connection.recv(200).splitlines()[0]


@pytest.mark.parametrize(
    "query",
    [
        "labelSelector=%21%21",
        "labelSelector=" + "a" * 7000,
        "labelSelector=a+in+(" + "b%2C" * 2000,
        "labelSelector=" + "(" * 3000,
        "fieldSelector=a%3Db%3Dc",
        "fieldSelector=spec.nothing%3D1",
        "limit=many",
        "limit=" + "9" * 100,
        "continue=%ff%fe",
        "continue=eyJydiI6ICJ4In0%3D",
        "resourceVersion=-1",
        "resourceVersion=1e3",
        "resourceVersion=%D9%A3",
        "watch=1&timeoutSeconds=soon",
    ],
)
def test_invalid_query_parameters_are_400(send_request, query):
    status, answer = send_request("GET", f"{WHERE}?{query}")
    assert (status, answer["reason"]) == (400, "BadRequest")


@pytest.mark.parametrize(
    "path",
    ["/nope", "/apis/no.group/v1/things", "/api/v1/a/b/c/d/e/f", "//", "/api/v1/namespaces//x", "/%00"],
)
def test_unknown_paths_are_404(send_request, path):
    """The exception is `//`, which is the root."""
    assert send_request("GET", path)[0] == (200 if path == "//" else 404)


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("PUT", WHERE),
        ("PATCH", WHERE),
        ("OPTIONS", WHERE),
        ("TRACE", f"{WHERE}/a"),
        ("DELETE", "/api/v1/namespaces"),
        ("GET", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"),
    ],
)
def test_unsupported_methods_are_405(send_request, method, path):
    assert send_request(method, path, b"{}")[0] == 405


@pytest.mark.parametrize(
    "authorization",
    [None, "", "Bearer", "Bearer wrong", "Basic dXNlcjpwYXNz", "Bearer " + "x" * 4000, "Bearer \u00e9"],
)
def test_wrong_tokens_are_401(send_request, authorization):
    status, answer = send_request("GET", WHERE, Authorization=authorization)
    assert (status, answer["reason"]) == (401, "Unauthorized")


def test_health_and_version_need_no_token_but_reject_a_wrong_one(send_request):
    for path in ("/healthz", "/readyz", "/version"):
        assert send_request("GET", path, Authorization=None)[0] == 200
        assert send_request("GET", path, Authorization="Bearer wrong")[0] == 401


def test_non_http_input_gets_an_error_and_the_server_continues(server, send_request):
    address = urllib.parse.urlsplit(server.url)
    with socket.create_connection((address.hostname, address.port), timeout=20) as connection:
        connection.sendall(b"\x16\x03\x01 this is no http\r\n\r\n")
        assert connection.recv(100).startswith(b"HTTP/1.")
    assert send_request("GET", WHERE)[0] == 200


def test_lone_surrogates_are_stored_as_replacement_characters(send_request):
    """This matches Go."""
    body = b'{"metadata": {"name": "odd"}, "data": {"k": "a\\ud800b"}}'
    status, answer = send_request("POST", WHERE, body, Content_Type="application/json")
    assert status == 201 and answer["data"] == {"k": "a\ufffdb"}


def test_exponentially_growing_json_patch_is_413(send_request):
    send_request("POST", WHERE, json.dumps({"metadata": {"name": "bomb"}, "data": {"k": "x" * 1000}}))
    patch = [{"op": "add", "path": "/a", "value": ["x" * 100]}]
    patch += [{"op": "copy", "from": "/a", "path": "/a/-"} for _ in range(40)]
    status, answer = send_request(
        "PATCH", f"{WHERE}/bomb", json.dumps(patch), Content_Type="application/json-patch+json"
    )
    assert (status, answer["reason"]) == (413, "RequestEntityTooLarge")
