"""Select the API server of the conformance suite."""

import pytest

from opkit.testing import EmbeddedCluster


@pytest.fixture(scope="session")
def server_class():
    """Run `behaviour` against the embedded server."""
    return EmbeddedCluster
