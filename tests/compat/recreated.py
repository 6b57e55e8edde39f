"""Produce a child in `opkit.recreate`, with the digest of its manifest."""

import opkit
from opkit.testing import FakeEventInjector
from tests.compat.objects import RECORDING_SEED, WIDGETS, dump
from tests.compat.ownership import SHOP


def recreating_operator():
    """Return an operator that keeps an immutable ConfigMap with `spec.color`."""
    registry = opkit.Registry()

    @opkit.reconcile(*WIDGETS, owns=["configmaps"], registry=registry)
    async def reconcile(spec, cluster):
        theme = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "theme"}, "immutable": True}
        await cluster.sync([opkit.recreate(theme | {"data": {"color": spec["color"]}})])

    return registry


def record_recreated():
    with FakeEventInjector(recreating_operator(), seed=RECORDING_SEED) as op:
        op.add(*SHOP, spec={"color": "red"})
        op.settle()
        return dump(op, "widgets", "configmaps")
