"""Produce the children of `cluster.sync`, which have the label `opkit/group`."""

import opkit
from opkit.testing import FakeEventInjector
from tests.compat.objects import WIDGETS, dump

# The default group, a named one, and one whose name is hashed because it is not a valid label value.
GROUPS = {"default": None, "named": "backups", "hashed": "reports/Größe"}
RESOURCES = ("widgets", "configmaps", "secrets")


def syncing_operator(password):
    """Return an operator that syncs an applied and a create-only child for each group in `spec.groups`."""
    registry = opkit.Registry()

    @opkit.reconcile(*WIDGETS, owns=["configmaps", "secrets"], registry=registry)
    async def make_children(spec, cluster):
        for name, group in GROUPS.items():
            meta = {"apiVersion": "v1", "metadata": {"name": name}}
            applied = {**meta, "kind": "ConfigMap", "data": spec["data"]}
            created = opkit.create_only({**meta, "kind": "Secret", "stringData": {"password": password}})
            await cluster.sync([applied, created] if name in spec["groups"] else [], group=group)

    return registry


def record_synced():
    with FakeEventInjector(syncing_operator("first")) as op:
        op.add("widgets", "shop", spec={"groups": list(GROUPS), "data": {"kept": "1", "dropped": "1"}})
        op.settle()
        return dump(op, *RESOURCES)
