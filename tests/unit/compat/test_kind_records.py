"""Check that a stored record of kinds still leads to the children of `owns="*"`."""

import opkit
from tests.unit.runtime.dynamic.bundles import installer

OWNER = {
    "apiVersion": "example.com/v1",
    "kind": "Bundle",
    "metadata": {"name": "shop"},
    "spec": {
        "objects": [
            {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "worker"}},
            {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "shop"}, "value": 1},
        ]
    },
}
STORED = {"opkit/kinds-installer": "priorityclasses.scheduling.k8s.io serviceaccounts"}


def test_the_first_format_is_written_and_read(event_injector):
    op = event_injector(installer(opkit.Registry(), cross_namespace=True))
    owner = op.add(OWNER)
    op.settle()
    assert op.get(owner).annotations == STORED
    op.modify(owner, {"spec": {"objects": []}})
    op.restart(kill=True)
    op.settle()
    assert not op.exists("serviceaccounts", "worker") and not op.exists("priorityclasses", "shop")
