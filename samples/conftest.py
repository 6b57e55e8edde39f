"""
Apply the samples' `opkit_production_rbac` when they run together, because pytest then reads no sample's ini file.

Also check that no sample gets a warning about a loop through a child.
"""

import functools

import pytest


@pytest.fixture(autouse=True)
def no_loop_warning(request, caplog):
    yield
    if "addon" not in request.path.parts:  # its tests may show what a chart's random value does
        assert not [record for record in caplog.get_records("call") if "is in a loop" in record.getMessage()]


@pytest.fixture
def event_injector(event_injector):
    return functools.partial(event_injector, production_rbac=True)


@pytest.fixture
def replicas(replicas):
    return functools.partial(replicas, production_rbac=True)
