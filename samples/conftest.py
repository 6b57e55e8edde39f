"""Apply the samples' `opkit_production_rbac` when they run together, because pytest then reads no sample's ini file."""

import functools

import pytest


@pytest.fixture
def event_injector(event_injector):
    return functools.partial(event_injector, production_rbac=True)


@pytest.fixture
def replicas(replicas):
    return functools.partial(replicas, production_rbac=True)
