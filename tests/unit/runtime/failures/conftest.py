"""Provide an operator for webapps in virtual time."""

import pytest

import opkit

WEBAPPS = ("example.com", "v1", "webapps")


@pytest.fixture
def registry():
    """Return an empty registry private to the test."""
    return opkit.Registry()


@pytest.fixture
def webapps(registry, event_injector):
    """Return a factory: `op = webapps(reconcile, settings, **options)`."""

    def make(reconcile, settings=None, **options):
        opkit.reconcile(*WEBAPPS, registry=registry, **options)(reconcile)
        return event_injector(registry, settings)

    return make
