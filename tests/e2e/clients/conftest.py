"""Provide an embedded server with a CRD for the tests of third-party clients."""

import os

import pytest

from opkit.testing import EmbeddedCluster
from tests.support.client import Api
from tests.unit.apiserver.http.conftest import DEFINITION


@pytest.fixture
def server(tmp_path):
    """Start a server configured like `opkit apiserver`, with the Shop CRD."""
    definition = tmp_path / "crd.yaml"
    definition.write_text(DEFINITION)
    with EmbeddedCluster([definition], collect_garbage=True) as running:
        yield running


@pytest.fixture
def api(server):
    """Yield an HTTP client for inspecting the server."""
    client = Api(server.url, server.token)
    yield client
    client.close()


@pytest.fixture
def environment(server, tmp_path):
    """Return an environment that points a client at the server and hides the user's own configuration."""
    folders = {name: str(tmp_path / "helm") for name in ("HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME")}
    return {**os.environ, "KUBECONFIG": str(server.kubeconfig), "HOME": str(tmp_path), **folders}
