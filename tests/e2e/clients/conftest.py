"""An embedded server with a kind of its own, and what tests of other people's clients share."""

import os

import pytest

from opkit.testing._embedded import EmbeddedCluster
from tests.support.client import Api
from tests.unit.apiserver.http.conftest import DEFINITION


@pytest.fixture
def server(tmp_path):
    """As `opkit apiserver` runs it, with the kind Shop."""
    definition = tmp_path / "crd.yaml"
    definition.write_text(DEFINITION)
    with EmbeddedCluster([definition], collect_garbage=True) as running:
        yield running


@pytest.fixture
def api(server):
    """To look at the server from outside."""
    client = Api(server.url, server.token)
    yield client
    client.close()


@pytest.fixture
def environment(server, tmp_path):
    """The environment of a client in a process of its own: it finds the server, and no settings of anybody."""
    folders = {name: str(tmp_path / "helm") for name in ("HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME")}
    return {**os.environ, "KUBECONFIG": str(server.kubeconfig), "HOME": str(tmp_path), **folders}
