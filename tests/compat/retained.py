"""Produce retained children, before and after their owner's deletion."""

import opkit
from opkit.testing import FakeEventInjector
from tests.compat.objects import RECORDING_SEED, WIDGETS, dump
from tests.compat.ownership import SHOP, manifests

RESOURCES = ("secrets", "persistentvolumeclaims")


def retaining_operator(password):
    """Return an operator that retains a create-only Secret and a volume, and lists them while `spec.listed` is true."""
    registry = opkit.Registry()
    bodies = {body["metadata"]["name"]: body for body in manifests({}, password)}

    @opkit.reconcile(*WIDGETS, owns=RESOURCES, registry=registry)
    async def reconcile(spec, cluster):
        children = [opkit.retain(opkit.create_only(bodies["password"])), opkit.retain(bodies["volume"])]
        await cluster.sync(children if spec["listed"] else [])

    return registry


def record_retained():
    with FakeEventInjector(retaining_operator("first"), seed=RECORDING_SEED) as op:
        op.add(*SHOP, spec={"listed": True})
        op.settle()
        with_owner = dump(op, "widgets", *RESOURCES)
        op.delete(SHOP)
        op.settle()
        return {"with owner": with_owner, "without owner": dump(op, "widgets", *RESOURCES)}
