"""Produce the marks that protect one team's objects from another's, and a queue entry with an edit history."""

import opkit
from opkit._sharedqueue.backends.encoding import to_text
from opkit.testing import FakeEventInjector
from tests.compat.external import SHOP, Service, bucket_operator
from tests.compat.objects import RECORDING_SEED, WIDGETS, dump
from tests.compat.queues import entry

EDITED_ENTRY = entry("edited", 30, opkit.Trigger.RETRY, edit_delay=5, failed_at=-10, edited_runs=2)


def applying_operator():
    """Return an operator that applies a child, and protects the Secret in `spec.secret`."""
    registry = opkit.Registry()

    @opkit.references("secrets", of=WIDGETS, protect=True, registry=registry)
    def credentials(spec):
        return "vault", spec["secret"]

    @opkit.reconcile(*WIDGETS, owns=["configmaps"], registry=registry)
    async def reconcile(body, name, cluster):
        await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}, owner=body)

    return registry


def record_applied():
    with FakeEventInjector(applying_operator(), seed=RECORDING_SEED) as op:
        op.add("secrets", "used", namespace="vault")
        op.add(*SHOP, spec={"secret": "used"})
        op.settle()
        return dump(op, "widgets", "secrets", "configmaps")


def record_import(is_confirmed):
    service = Service({"imported": "no token"})
    with FakeEventInjector(bucket_operator(service), seed=RECORDING_SEED) as op:
        shop = op.add(*SHOP, spec={"field": "id"}, status={"id": "imported"})
        if is_confirmed:
            op.modify(SHOP, {"metadata": {"annotations": {"opkit/owns-id": shop.uid}}})
        op.settle()
        return dump(op, "widgets")


def record_shared_cluster():
    return {
        "applied": record_applied(),
        "confirmed import": record_import(is_confirmed=True),
        "unconfirmed import": record_import(is_confirmed=False),
        "queue entry": to_text(EDITED_ENTRY, 1000),
    }
