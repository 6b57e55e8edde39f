"""Test operator replicas on a real API server under outages, network partitions and Lease edits."""

import time

import pytest
import yaml

from tests.support.client import Api, eventually
from tests.support.fault_proxy import FaultProxy
from tests.support.replica_processes import DURATION, Promises, opened


@pytest.fixture
def site(kube, api, namespace, tmp_path):
    with opened(tmp_path, api, kube.kubeconfig, namespace) as site:
        yield site


def copied(kubeconfig, folder, **user_or_server):
    """Copy a kubeconfig with another `token` or `server`."""
    config = yaml.safe_load(kubeconfig.read_text())
    if "token" in user_or_server:
        config["users"][0]["user"] = user_or_server
    else:
        config["clusters"][0]["cluster"].update(user_or_server)
    path = folder / "kubeconfig"
    path.write_text(yaml.safe_dump(config))
    return path


class TestReplicas(Promises):
    """Run the replica tests that also run against the embedded server."""


@pytest.mark.smoke
@pytest.mark.full
def test_leader_recreates_a_deleted_lease_without_repeating_runs(site):
    site.add_task("a", "quick", 1)
    leader, _ = site.pair()
    site.moment(leader, "a 1")
    site.api.delete(f"{site.leases}/op").ok(200)
    eventually(lambda: site.holder() == leader.name, 1)
    time.sleep(DURATION + 1)  # by then a standby would have taken it
    site.add_task("b", "quick", 1)
    site.moment(leader, "b 1")
    assert site.holder() == leader.name and len(site.notes()) == 2


@pytest.mark.rule("11.6")
@pytest.mark.parametrize("way", ["requests", "replies"])
@pytest.mark.full
def test_partitioned_leader_is_replaced_and_writes_nothing_afterwards(kube, site, tmp_path, way):
    """Requests that it sent during the partition must not arrive after the network recovers."""
    with FaultProxy(kube.port) as proxy:
        (tmp_path / "by-road").mkdir()
        first = site.start(
            "first", copied(kube.kubeconfig, tmp_path / "by-road", server=f"https://127.0.0.1:{proxy.port}")
        )
        eventually(lambda: first.said("Acquired leader lease"), 30)
        second = site.start("second")
        eventually(lambda: second.said("Waiting for leader lease"), 30)
        site.add_task("a", "writes", 0.3)
        site.moment(first, "a begins")
        proxy.cut(requests=way == "requests", replies=way == "replies")
        site.moment(second, "a has written")
        proxy.heal()
        eventually(lambda: first.said("Waiting for leader lease, held by second_"), 20)
        time.sleep(0.5)
        assert site.configmap("written")["data"] == {"by": "second"}
        assert first.process.poll() is None


@pytest.mark.full
def test_api_server_outage_longer_than_the_lease_keeps_the_leader(own_server, tmp_path):
    api = Api(own_server.url, own_server.token, own_server.certificate)
    with opened(tmp_path, api, own_server.kubeconfig, "default") as site:
        site.add_task("a", "quick", 1)
        leader, standby = site.pair()
        site.moment(leader, "a 1")
        own_server.stop_apiserver(kill=True)
        api.close()
        eventually(lambda: leader.said("pausing reconciles and writes until it is renewed"), 10)
        time.sleep(DURATION)
        own_server.start_apiserver()
        eventually(lambda: leader.said("Renewed the Lease; resuming work"), 30)
        site.add_task("b", "quick", 1)
        site.moment(leader, "b 1")
        assert [what for _, _, what in site.notes()] == ["a 1", "b 1"]
        assert leader.process.poll() is None and standby.process.poll() is None
    api.close()


@pytest.mark.full
def test_missing_lease_permissions_are_logged_with_the_rule_to_add(kube, api, site, namespace, tmp_path):
    accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
    api.post(accounts, {"metadata": {"name": "op"}}).ok(201)
    request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {"audiences": []}}
    token = api.post(f"{accounts}/op/token", request).ok(201)["status"]["token"]
    replica = site.start("limited", copied(kube.kubeconfig, tmp_path, token=token))
    assert replica.process.wait(30) == 1
    rule = "{apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update, list, watch]}"
    assert replica.said(
        f"permission to get, create, update the Lease {namespace}/op; add this rule to a Role"
    ) and replica.said(rule)
