"""What the tests of the state share: widgets, and questions about a running operator in virtual time."""

import pytest

import opkit
from opkit._endpoints.status.state import OperatorStatus
from opkit.testing import FakeEventInjector

WIDGETS = ("example.com", "v1", "widgets")


@pytest.fixture
def registry():
    """One controller, whose runs fail for objects that say so."""
    made = opkit.Registry()

    @opkit.reconcile(*WIDGETS, registry=made)
    async def reconcile(spec):
        if spec.get("fail"):
            raise ValueError(spec["fail"])

    return made


class Seen:
    """An operator in virtual time, and what is seen of it."""

    def __init__(self, op):
        self.op = op
        self.operator = op._process.operator
        self.state = OperatorStatus(self.operator)

    def ask(self, method, *args):
        """Ask the state in the operator's loop."""

        async def ask():
            found = getattr(self.state, method)(*args)
            return await found if hasattr(found, "__await__") else found

        task = self.op._loop.create_task(ask())
        self.op._loop.run_now()
        return task.result()

    def controller(self, name="widgets"):
        self.op.advance(1)  # an overview is given to all who ask within half a second
        return next(one for one in self.ask("overview")["controllers"] if one["controller"] == name)


@pytest.fixture
def seen(registry):
    """Look at an operator in virtual time."""
    injectors = []

    def seen(handlers=registry, **options):
        op = FakeEventInjector(handlers, **options)
        injectors.append(op)
        op.drain()
        return Seen(op)

    yield seen
    for op in injectors:
        op.close()
