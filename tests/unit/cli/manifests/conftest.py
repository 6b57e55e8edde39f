"""Provide a registry and an installation for the manifest tests."""

import pytest

import opkit
from opkit._generate.deployment_options.installation import Installation


@pytest.fixture
def registry():
    return opkit.Registry()


@pytest.fixture
def installed():
    """Return a factory for installations with default options."""

    def installed(**options):
        usual = {"name": "shop", "namespace": "shop-system", "image": "shop:1.0", "handlers": ("/app/handlers.py",)}
        return Installation(**{**usual, **options})

    return installed
