"""What the tests of generation share: a plan of a few declarations, and an operator that is installed."""

import pytest

import opkit
from opkit._cli.manifests.installation import Installation


@pytest.fixture
def registry():
    return opkit.Registry()


@pytest.fixture
def installed():
    """An installation with these options."""

    def installed(**options):
        usual = {"name": "shop", "namespace": "shop-system", "image": "shop:1.0", "handlers": ("/app/handlers.py",)}
        return Installation(**{**usual, **options})

    return installed
