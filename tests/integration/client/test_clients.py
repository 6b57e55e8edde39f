"""Test that injected `kubernetes` and pykube clients follow the operator's credentials."""

import contextlib
import http.server
import sys
import threading

import kopf
import pytest

from opkit._client.injected.clients import make_client
from opkit.errors import CredentialsError


class Server(http.server.ThreadingHTTPServer):
    """Return an empty list for valid tokens, and record each token received."""

    def __init__(self):
        self.good, self.shown, self.bodies = {"Bearer one"}, [], []
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        token = self.headers.get("Authorization")
        self.server.shown.append(token)
        self.server.bodies.append(self.rfile.read(int(self.headers.get("Content-Length") or 0)))
        text = b'{"kind": "NamespaceList", "apiVersion": "v1", "metadata": {}, "items": []}'
        self.send_response(200 if token in self.server.good else 401)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_POST = do_GET

    def log_message(self, *_):
        """Suppress the request log."""


@pytest.fixture
def server():
    with Server() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True)
        thread.start()
        yield server
        server.shutdown()
        thread.join()


class Source:
    """Fake changing credentials: `now` is current, and `next` replaces it after a rejection."""

    def __init__(self, url, **given):
        self.url, self.accepted, self.refusals = url, 0, 0
        self.now, self.next = self.make(token="one", **given), None

    def make(self, **given):
        return kopf.ConnectionInfo(server=self.url, **given)

    def current(self):
        return self.now

    def after_rejection(self, rejected):
        self.refusals += 1
        if self.next is not None:
            self.now, self.next = self.next, None
        return self.now if self.now is not rejected else None

    def mark_accepted(self):
        self.accepted += 1


def send_with_kubernetes(client):
    from kubernetes.client import ApiException, CoreV1Api

    try:
        return len(CoreV1Api(client).list_namespace().items)
    except ApiException as error:
        return error.status


def send_with_pykube(client):
    return client.get(url="namespaces").status_code - 200 or 0


@pytest.fixture(params=["kubernetes", "pykube"])
def client(request, server):
    """Yield the credential source and a function that sends a request with one long-lived client."""
    source = Source(server.url)
    made = make_client(request.param, source)
    send = {"kubernetes": send_with_kubernetes, "pykube": send_with_pykube}[request.param]
    with contextlib.closing(made.session if request.param == "pykube" else contextlib.ExitStack()):
        yield source, lambda: send(made)
    if request.param == "kubernetes":
        made.rest_client.pool_manager.clear()


def test_client_uses_the_current_token(client, server):
    source, send = client
    for token in ("one", "two", "three"):
        source.now = source.make(token=token)
        server.good = {f"Bearer {token}"}
        assert send() == 0
    assert server.shown == ["Bearer one", "Bearer two", "Bearer three"] and source.refusals == 0


def test_rejected_request_is_retried_with_a_new_token(client, server):
    source, send = client
    assert send() == 0
    server.good, source.next = {"Bearer two"}, source.make(token="two")
    assert send() == 0 and send() == 0
    assert server.shown == ["Bearer one", "Bearer one", "Bearer two", "Bearer two"]
    assert (source.refusals, source.accepted) == (1, 1)


def test_client_reports_401_if_there_are_no_new_credentials(client, server):
    source, send = client
    server.good = set()
    assert send() in (401, 201)
    assert server.shown == ["Bearer one"] and source.accepted == 0


def test_non_bearer_scheme_is_kept(client, server):
    source, send = client
    source.now = source.make(scheme="Basic", token="dTpw")
    server.good = {"Basic dTpw"}
    assert send() == 0


def test_rejected_write_is_retried_with_its_body(server):
    from kubernetes.client import CoreV1Api

    source = Source(server.url)
    source.next = source.make(token="two")
    server.good = {"Bearer two"}
    api = make_client("kubernetes", source)
    CoreV1Api(api).create_namespace({"metadata": {"name": "a"}}, _preload_content=False).close()
    assert server.bodies[0] == server.bodies[1] and b'"a"' in server.bodies[1]
    api.rest_client.pool_manager.clear()


def test_auth_settings_return_the_current_token(server):
    """`kubernetes.stream` uses them to open its own WebSocket."""
    source = Source(server.url)
    api = make_client("kubernetes", source)
    source.now = source.make(token="two")
    assert api.configuration.auth_settings()["BearerToken"]["value"] == "Bearer two"


@pytest.mark.parametrize("library", ["kubernetes", "pykube"])
def test_rotated_certificate_is_written_to_the_clients_file(server, library):
    pem = "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n"
    source = Source(server.url, certificate_data=pem.format("old"), private_key_data=pem.format("key"))
    made = make_client(library, source)
    if library == "kubernetes":
        path = made.configuration.cert_file
    else:
        path = made.config.user["client-certificate"].filename()
    source.now = source.make(token="one", certificate_data=pem.format("new"), private_key_data=pem.format("key"))
    {"kubernetes": send_with_kubernetes, "pykube": send_with_pykube}[library](made)
    with open(path) as file:
        assert "new" in file.read()
    if library == "kubernetes":
        made.rest_client.pool_manager.clear()
    else:
        made.session.close()


@pytest.mark.parametrize(
    ("library", "package"),
    [("kubernetes", "kubernetes"), ("kubernetes_asyncio", "kubernetes_asyncio"), ("pykube", "pykube-ng")],
)
def test_a_missing_library_is_reported_with_its_package(monkeypatch, library, package):
    monkeypatch.setitem(sys.modules, library, None)
    monkeypatch.delitem(sys.modules, f"opkit._client.injected.{library}_client", raising=False)
    with pytest.raises(CredentialsError, match=f"not installed: pip install {package}$"):
        make_client(library, Source("http://127.0.0.1:1"))
