"""Produce an owner that records the kinds of its children, for `owns="*"`."""

import opkit
from opkit.testing import FakeEventInjector
from tests.compat.objects import RECORDING_SEED, WIDGETS, dump
from tests.compat.ownership import SHOP

CHILDREN = [
    {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "worker"}},
    {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "shop"}, "value": 1},
]


def installing_operator():
    """Return an operator that syncs the objects in `spec.objects`."""
    registry = opkit.Registry()

    @opkit.startup(registry=registry)
    def configure(settings):
        settings.name = "installer"

    @opkit.reconcile(*WIDGETS, owns="*", cross_namespace=True, registry=registry)
    async def reconcile(spec, cluster):
        await cluster.sync(spec["objects"])

    return registry


def record_kinds():
    with FakeEventInjector(installing_operator(), seed=RECORDING_SEED) as op:
        op.add(*SHOP, spec={"objects": CHILDREN})
        op.settle()
        return dump(op, "widgets", "serviceaccounts", "priorityclasses", "controllerrevisions")
