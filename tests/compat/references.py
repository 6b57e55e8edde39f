"""Produce the finalizers that protect referenced objects while they are in use."""

import opkit
from opkit.testing import FakeEventInjector
from tests.compat.objects import RECORDING_SEED, WIDGETS, dump

# The operator's name and its watched namespaces, which are both in the finalizer's name.
SCOPES = {"cluster": ("opkit", []), "namespace": ("Shop Operator", ["default"])}


def protecting_injector(scope, seed=0):
    """Return an injector whose operator protects the Secrets in `spec.secrets`."""
    registry = opkit.Registry()

    @opkit.references("secrets", of=WIDGETS, protect=True, registry=registry)
    def credentials(spec):
        return spec["secrets"]

    @opkit.reconcile(*WIDGETS, registry=registry)
    async def reconcile(): ...

    settings = opkit.Settings()
    settings.name, namespaces = SCOPES[scope]
    return FakeEventInjector(registry, settings, seed, namespaces=namespaces)


def record_scope(scope):
    with protecting_injector(scope, RECORDING_SEED) as op:
        op.add("secrets", "used")
        op.add("secrets", "terminating")
        op.add("widgets", "shop", spec={"secrets": ["used", "terminating"]})
        op.settle()
        op.delete(("secrets", "terminating"))
        op.drain()
        return dump(op, "widgets", "secrets")


def record_protected():
    return {scope: record_scope(scope) for scope in SCOPES}
