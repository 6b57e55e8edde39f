"""Test the default filters for Pods that have a generation."""

import pytest

import opkit
from opkit._registry.predicates.defaults import by_generation


@pytest.mark.parametrize("error", [None, opkit.PermanentError, RuntimeError])
def test_a_phase_change_triggers_a_run_and_own_writes_do_not(event_injector, error):
    registry, phases = opkit.Registry(), []

    @opkit.reconcile("v1", "pods", registry=registry)
    async def reconcile(status, patch):
        phases.append(status["phase"])
        patch.metadata["annotations"] = {"runs": str(len(phases))}
        patch.status["message"] = str(len(phases))
        if error and status["phase"] == "Pending":
            raise error

    op = event_injector(registry)
    pod = op.add("pods", "web", spec={"containers": [{"name": "web", "image": "web"}]})
    op.drain()
    op.modify_status(pod, {"phase": "Failed"})
    op.advance(60)
    assert op.get(pod).meta["generation"] == 1
    assert phases == ["Pending", "Failed"]


def test_a_custom_kind_named_pod_is_filtered_by_generation():
    old = {"apiVersion": "example.com/v1", "kind": "Pod", "metadata": {"generation": 1}}
    assert not by_generation({**old, "status": {"phase": "Failed"}}, old)
