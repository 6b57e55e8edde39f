"""Provide a group of operators with one shared queue and a slow handler."""

import pytest

import opkit
from opkit import Registry
from tests.unit.sharedqueue.group import Group, Runs


@pytest.fixture
def runs():
    runs = Runs()
    yield runs
    assert runs.at_once == []


@pytest.fixture
def registry(runs):
    registry = Registry()

    @opkit.reconcile("secrets", registry=registry)
    async def reconcile(name):
        await runs.run(name)

    return registry


@pytest.fixture
def group(registry):
    with Group(registry) as group:
        yield group
