"""Provide handler files and a decoy cluster for the tests of kopf handlers and of handlers' own clients."""

import http.server
import json
import sys
import textwrap
import threading
import types

import pytest

PRELUDE = """
import asyncio, time
import opkit
from notebook import notes

THINGS = ("example.com", "v1", "things")
"""


@pytest.fixture
def notes(monkeypatch):
    """Return a list that handlers can append to, and that outlasts their restarts."""
    notebook = types.ModuleType("notebook")
    notebook.notes = []
    monkeypatch.setitem(sys.modules, "notebook", notebook)
    return notebook.notes


@pytest.fixture
def handlers(tmp_path, notes):
    """Return a function that writes a handler file, and returns its path."""

    def write(*parts, name="handlers"):
        path = tmp_path / f"{name}.py"
        path.write_text(PRELUDE + "".join(map(textwrap.dedent, parts)))
        return path

    return write


class Decoy(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests.append(self.path)
        self.send_error(404)

    do_POST = do_GET

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def decoy_server():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Decoy) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def decoy(decoy_server, tmp_path, monkeypatch):
    """Point the kubeconfig and a pod's environment at a server that must get no request."""
    decoy_server.requests = []
    config = {
        "current-context": "decoy",
        "contexts": [{"name": "decoy", "context": {"cluster": "decoy", "user": "decoy"}}],
        "clusters": [{"name": "decoy", "cluster": {"server": f"http://127.0.0.1:{decoy_server.server_port}"}}],
        "users": [{"name": "decoy", "user": {"token": "decoy"}}],
    }
    path = tmp_path / "kubeconfig"
    path.write_text(json.dumps(config))
    monkeypatch.setenv("KUBECONFIG", str(path))
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(decoy_server.server_port))
    monkeypatch.setattr("kubernetes.config.kube_config.KUBE_CONFIG_DEFAULT_LOCATION", str(path))
    monkeypatch.setattr("kubernetes.client.Configuration._default", None)
    yield path
    assert decoy_server.requests == []
