"""Produce the status of an object that has failed permanently, with the condition `Stalled`."""

import opkit
from opkit.testing import FakeEventInjector
from tests.compat.objects import RECORDING_SEED, WIDGETS, dump
from tests.compat.ownership import SHOP


def reporting_operator():
    """Return an operator that reports health, and fails permanently unless `spec.isValid` is true."""
    registry = opkit.Registry()

    @opkit.reconcile(*WIDGETS, health=True, registry=registry)
    async def reconcile(spec, conditions):
        if not spec["isValid"]:
            raise opkit.PermanentError("the spec is invalid")
        conditions.set("Ready", True, "Valid")

    return registry


def record_stalled():
    with FakeEventInjector(reporting_operator(), seed=RECORDING_SEED) as op:
        op.add(*SHOP, spec={"isValid": False})
        op.settle()
        return dump(op, "widgets")
