"""Test with a real API server's errors that a rejected status field loses no other field."""

import pytest

import opkit
from tests.e2e.kube.conftest import CRDS, GROUP, Things, definition
from tests.support.client import eventually
from tests.unit.runtime.patching.test_rejected_status import CASES, STATUS


@pytest.mark.smoke
@pytest.mark.rule("7.3")
def test_the_other_fields_are_stored(api, namespace, registry, running):
    crd = definition("snapshots", "Snapshot")
    crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"] = {"status": STATUS}
    has_rules = "x-kubernetes-validations" in str(api.post(CRDS, crd).ok(201)["spec"])
    cases = {name.replace(" ", "-"): case for name, case in CASES.items() if has_rules or name != "rule"}
    snapshots = Things(api, namespace, "snapshots", "Snapshot")
    eventually(lambda: api.get(snapshots.path).status == 200)
    retried = set()

    @opkit.reconcile(f"snapshots.v1.{GROUP}", registry=registry)
    async def reconcile(name, status, patch, attempt):
        patch.status.update(cases[name][0], snapshot=status.get("snapshot") or f"snap-{attempt}")
        if attempt > 1:
            retried.add(name)

    for name in cases:
        snapshots.create(name)
    with running(registry):
        eventually(lambda: retried == cases.keys(), 30)
    for name, (_, kept) in cases.items():
        assert snapshots.get(name)["status"] == {"snapshot": "snap-1", **kept}
