"""Run `opkit run` on files with kopf handlers, against an embedded server that has one Widget named `w1`."""

import contextlib
import json
import signal
import textwrap
import urllib.error
import urllib.request

import pytest

from tests.integration.cli.test_run import DEFINITION, started, wait_for
from tests.support.client import Api

WIDGETS = "/apis/example.com/v1/namespaces/default/widgets"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
ELECTED = ("--leader-election", "single", "--lease", "shop", "--lease-namespace", "default")

HEAD = """
import asyncio, os, time
import kopf, opkit

WIDGETS = ("example.com", "v1", "widgets")

def say(text):
    os.write(1, f"<{text}>\\n".encode())
"""


class Operator:
    """Control one `opkit run` process."""

    def __init__(self, folder, process):
        self.folder, self.process = folder, process

    @property
    def output(self):
        return (self.folder / "output").read_text()

    def wait(self, text):
        return wait_for(self.folder, text)

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        return self.exit_status()

    def exit_status(self):
        return self.process.wait(60)


def http(port, path, body=None):
    """Send a request to a loopback port, and return the status and the decoded body, or `None` if nothing listens."""
    headers = {"Content-Type": "application/json"}
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", body and json.dumps(body).encode(), headers)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as response:
            return response.status, json.load(response)
    except urllib.error.HTTPError as error:
        with error:
            return error.code, json.load(error)
    except OSError:
        return None


@pytest.fixture
def api(embedded_cluster, tmp_path):
    (tmp_path / "manifests.yaml").write_text(DEFINITION)
    embedded_cluster.apply(tmp_path / "manifests.yaml")
    with contextlib.closing(Api(embedded_cluster.url, embedded_cluster.token)) as api:
        api.post(LEASES, {"metadata": {"name": "shop"}, "spec": {}}).ok(201)  # saves the wait for a possible holder
        yield api


@pytest.fixture
def start(api, embedded_cluster, tmp_path):
    """Return a function that starts an operator from the source of its handlers and the options of `opkit run`."""
    with contextlib.ExitStack() as stack:

        def start(source, *options):
            folder = tmp_path / f"operator{len(list(tmp_path.iterdir()))}"
            folder.mkdir()
            (folder / "handlers.py").write_text(HEAD + textwrap.dedent(source))
            process = started(folder, "run", "handlers.py", *options, kubeconfig=embedded_cluster.kubeconfig)
            return Operator(folder, stack.enter_context(process))

        yield start
