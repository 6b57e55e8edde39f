"""Test the output of `opkit lease` for a single leader and for sharded replicas."""

import datetime
import json

import pytest
import yaml

from opkit._core.api.marks import SHARD_MAP_ANNOTATION
from opkit._core.sharding import ShardLayout, ShardMember, balanced, written
from opkit._leaderelection import lease_metadata
from opkit._leaderelection.lease_metadata import LeaseRecord, empty_lease, stamp
from opkit.testing import EmbeddedCluster

HOUR = datetime.timedelta(hours=1)


def lease(name, holder="", age=0 * HOUR, said=(), labels=(), namespace="default"):
    """Return a Lease in the replicas' format. It lasts 600 s, so that it does not expire in a slow test."""
    now = datetime.datetime.now(datetime.UTC)
    record = LeaseRecord(holder, stamp(now - age), stamp(now - 30 * HOUR), 3, 600.0)
    return lease_metadata.with_metadata(record.put_into(empty_lease(name, namespace)), dict(said), dict(labels))


@pytest.fixture(scope="module")
def cluster():
    with EmbeddedCluster() as cluster:
        yield cluster


@pytest.fixture
def apply(cluster, folder):
    def apply(*bodies):
        (folder / "objects.yaml").write_text(yaml.safe_dump_all(bodies))
        cluster.apply(folder / "objects.yaml")

    return apply


@pytest.fixture
def lease_command(cluster, opkit_command, monkeypatch):
    """Return a function that runs `opkit lease` against the server, whose kubeconfig namespace is `default`."""
    monkeypatch.setenv("KUBECONFIG", str(cluster.kubeconfig))
    monkeypatch.delenv("POD_NAMESPACE", raising=False)
    return lambda *arguments: opkit_command("lease", "--lease", *arguments)


@pytest.fixture
def ring(apply):
    """Create two replicas that share all ConfigMaps, and a third one that is joining."""
    members = {
        f"ring-{name}": ShardMember(f"{name}_0123456789", frozenset({"configmaps"})) for name in ("web-1", "web-2")
    }
    map = balanced(members, ShardLayout())
    apply(lease("ring", said={SHARD_MAP_ANNOTATION: written(map)}, labels=lease_metadata.labels("ring")))
    said = lease_metadata.replica_annotations(ShardLayout(), ["configmaps"], None, [], is_leaving=False, address=None)
    for name in ("web-1", "web-2", "web-3"):
        apply(lease(f"ring-{name}", f"{name}_0123456789", said=said, labels=lease_metadata.labels("ring")))
    return map


def test_leader_is_shown_as_text_and_json(apply, lease_command):
    body = lease("one", "web-1_0123456789")
    apply(body)
    text = lease_command("one").stdout
    assert "web-1_0123456789 holds the Lease default/one since" in text and "leader transitions: 3" in text
    found = json.loads(lease_command("one", "-o", "json").stdout)
    assert 0 <= found.pop("age") < 600
    assert found == {
        "lease": "one",
        "namespace": "default",
        "mode": "single",
        "holder": "web-1_0123456789",
        "since": body["spec"]["acquireTime"],
        "renewed": body["spec"]["renewTime"],
        "duration": 600.0,
        "silent": False,
        "transitions": 3,
    }


def test_expired_and_released_leases_are_reported(apply, lease_command):
    apply(lease("silent", "web-1_0123456789", age=25 * HOUR), lease("free", age=25 * HOUR))
    assert "The Lease has expired (last renewed 1 d 1 h ago" in lease_command("silent").stdout
    assert lease_command("free").stdout.startswith("The Lease default/free has no holder")


@pytest.mark.parametrize(
    ("arguments", "environment", "namespace"),
    [
        ([], {}, "default"),
        ([], {"POD_NAMESPACE": "kube-system"}, "kube-system"),
        (["--lease-namespace", "kube-public"], {"POD_NAMESPACE": "kube-system"}, "kube-public"),
    ],
    ids=["kubeconfig", "pod", "option"],
)
def test_lease_namespace_is_resolved_as_in_the_operator(
    apply, lease_command, monkeypatch, arguments, environment, namespace
):
    apply(*(lease("here", f"{name}_0", namespace=name) for name in ("default", "kube-system", "kube-public")))
    for name, value in environment.items():
        monkeypatch.setenv(name, value)
    assert json.loads(lease_command("here", "-o", "json", *arguments).stdout)["holder"] == f"{namespace}_0"


def test_ring_lists_shard_counts_and_joining_members(ring, lease_command):
    lines = lease_command("ring").stdout.splitlines()
    assert lines[0] == (
        "The Lease default/ring divides the objects into 128 shards by uid (version 1 of the shard assignment)."
    )
    assert [line.split()[:2] for line in lines[2:]] == [["web-1", "64"], ["web-2", "64"], ["web-3", "0"]]
    assert lines[4].endswith("joining")


def test_owner_option_shows_the_shard_owner_or_the_leader(ring, apply, lease_command):
    apply(lease("one", "web-1_0123456789"))
    apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "home", "namespace": "default"}})
    found = json.loads(lease_command("ring", "--owner", "configmap", "home", "-o", "json").stdout)
    assert found["slot"] in ring.members[f"ring-{found['owner']}"].shards
    assert lease_command("ring", "--owner", "cm", "home").stdout == (
        f"configmaps default/home is assigned to {found['owner']} (shard {found['slot']}).\n"
    )
    assert lease_command("one", "--owner", "cm", "home").stdout == "configmaps default/home is assigned to web-1.\n"


@pytest.mark.parametrize(
    ("arguments", "status", "said"),
    [
        (["none"], 3, "Lease default/none not found"),
        (["ring", "--owner", "cm", "none"], 3, "none"),
        (["ring", "--owner", "nothings", "none"], 3, "nothings"),
        (["ring", "--owner", "v1", "none"], 2, "is a version"),
        (["ring", "--context", "none"], 2, "no context named 'none'"),
    ],
    ids=["lease", "object", "resource", "word", "context"],
)
def test_not_found_exits_with_3_and_usage_error_with_2(ring, lease_command, arguments, status, said):
    result = lease_command(*arguments)
    assert result.exit_code == status and said in result.stderr and result.stderr.count("\n") == 1


@pytest.mark.parametrize("verb", ["get", "list"])
def test_missing_permission_is_reported_with_the_rbac_rule(cluster, apply, lease_command, verb):
    apply(lease("one", "web-1_0123456789"))
    message = f'User "me" cannot {verb} resource "leases" in API group "coordination.k8s.io" in the namespace "default"'
    cluster.call(lambda: cluster.faults.fail(verb, "leases").once(403, message=message))
    result = lease_command("one")
    assert result.exit_code == 1 and result.stderr.count("\n") == 1
    rule = f"{{apiGroups: [coordination.k8s.io], resources: [leases], verbs: [{verb}]}}"
    assert f"add to a Role in the namespace default: {rule}" in result.stderr


def test_server_without_the_lease_api_is_reported(cluster, lease_command):
    """This differs from a Lease that does not exist."""
    cluster.call(lambda: cluster.faults.fail("get", "leases").once(404, message="could not find the resource"))
    result = lease_command("one")
    assert result.exit_code == 1 and "the API server does not serve Leases" in result.stderr
    assert result.stderr.count("\n") == 1
