"""Provide an embedded and a real server, for tests that compare them."""

import pytest

from opkit.testing import EmbeddedCluster
from tests.integration.behaviour.conftest import prepared
from tests.unit.apiserver.http.conftest import files, server

__all__ = ["files", "server"]


@pytest.fixture(scope="module")
def embedded():
    with EmbeddedCluster() as running, prepared(running) as api:
        yield api


@pytest.fixture(scope="module")
def newest(module_kube):
    with prepared(module_kube) as api:
        yield api
