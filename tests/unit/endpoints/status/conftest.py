"""Provide an operator in virtual time for the status API tests."""

import pytest

import opkit
from opkit._endpoints.status.state import OperatorStatus
from opkit.testing import FakeEventInjector

WIDGETS = ("example.com", "v1", "widgets")


@pytest.fixture
def registry():
    """Return a registry with one controller, which fails for objects with `spec.fail`."""
    made = opkit.Registry()

    @opkit.reconcile(*WIDGETS, registry=made)
    async def reconcile(spec):
        if spec.get("fail"):
            raise ValueError(spec["fail"])

    return made


class Seen:
    """Query the status of an operator that runs in virtual time."""

    def __init__(self, op):
        self.op = op
        self.operator = op._process.operator
        self.state = OperatorStatus(self.operator)

    def request(self, method, *args):
        """Call a method of the status in the operator's event loop."""

        async def call():
            found = getattr(self.state, method)(*args)
            return await found if hasattr(found, "__await__") else found

        task = self.op._loop.create_task(call())
        self.op._loop.run_now()
        return task.result()

    def controller(self, name="widgets"):
        self.op.advance(1)  # the overview is cached for half a second
        return next(one for one in self.request("overview")["controllers"] if one["controller"] == name)


@pytest.fixture
def seen(registry):
    """Return a function that starts an operator and wraps it in `Seen`."""
    injectors = []

    def seen(handlers=registry, **options):
        op = FakeEventInjector(handlers, **options)
        injectors.append(op)
        op.drain()
        return Seen(op)

    yield seen
    for op in injectors:
        op.close()
