"""Test a handler that uses the `kubernetes` client, which a mock replaces."""

from pathlib import Path

import kubernetes.client
import pytest

HANDLERS = Path(__file__).with_name("handlers.py")


@pytest.fixture
def core(mocker):
    """Mock the API that the handler uses."""
    return mocker.patch("kubernetes.client.CoreV1Api").return_value


@pytest.fixture
def op(event_injector, mocker, core):
    return event_injector(HANDLERS, clients={"kubernetes": mocker.sentinel.client})


def claim(size, phase="Bound"):
    owner = kubernetes.client.V1OwnerReference(api_version="example.com/v1", kind="Disk", name="data", uid="1")
    return kubernetes.client.V1PersistentVolumeClaim(
        metadata=kubernetes.client.V1ObjectMeta(owner_references=[owner]),
        spec=kubernetes.client.V1PersistentVolumeClaimSpec(
            resources=kubernetes.client.V1VolumeResourceRequirements(requests={"storage": size})
        ),
        status=kubernetes.client.V1PersistentVolumeClaimStatus(phase=phase),
    )


def test_creates_an_owned_claim(op, core):
    core.read_namespaced_persistent_volume_claim.side_effect = kubernetes.client.ApiException(status=404)
    core.create_namespaced_persistent_volume_claim.return_value = claim("1Gi", "Pending")
    disk = op.add("disks", "data", spec={"size": "1Gi"})
    op.drain()
    ((namespace, body), _) = core.create_namespaced_persistent_volume_claim.call_args
    assert namespace == "default"
    assert body["metadata"]["ownerReferences"][0]["uid"] == disk.uid
    assert op.get(disk).status == {"size": "1Gi", "phase": "Pending"}


def test_expands_the_claim(op, core):
    core.read_namespaced_persistent_volume_claim.return_value = claim("1Gi")
    op.add("disks", "data", spec={"size": "2Gi"})
    op.drain()
    core.patch_namespaced_persistent_volume_claim.assert_called_once()


def test_shrinking_fails_until_the_spec_changes(op, core):
    core.read_namespaced_persistent_volume_claim.return_value = claim("2Gi")
    disk = op.add("disks", "data", spec={"size": "1Gi"})
    op.settle()
    assert [call.outcome for call in op.calls("claim")] == ["failure"]
    op.modify(disk, {"spec": {"size": "2Gi"}})
    op.settle()
    assert op.calls("claim")[-1].outcome == "success"


def test_claims_again_when_the_claim_is_deleted(op, core):
    core.read_namespaced_persistent_volume_claim.side_effect = kubernetes.client.ApiException(status=404)
    core.create_namespaced_persistent_volume_claim.return_value = claim("1Gi", "Pending")
    op.add("disks", "data", spec={"size": "1Gi"})
    op.drain()
    ((_, body), _) = core.create_namespaced_persistent_volume_claim.call_args
    created = op.add(
        "persistentvolumeclaims", "data", metadata=body["metadata"], spec=body["spec"]
    )  # the mock did not store it
    op.drain()
    core.reset_mock()
    op.delete(created)
    op.drain()
    core.create_namespaced_persistent_volume_claim.assert_called_once()


def test_leaves_a_foreign_claim_alone(op, core):
    theirs = claim("1Gi")
    theirs.metadata.owner_references = None
    core.read_namespaced_persistent_volume_claim.return_value = theirs
    op.add("disks", "data", spec={"size": "2Gi"})
    op.drain()
    assert "not this Disk's" in str(op.calls("claim")[-1].error)
    core.patch_namespaced_persistent_volume_claim.assert_not_called()


def test_schema(event_injector):
    op = event_injector(HANDLERS)  # without mocks, the client reaches the simulated cluster
    op.check_schema(HANDLERS.parent / "manifests/disk.yaml")
