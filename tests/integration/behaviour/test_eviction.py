"""Test the eviction subresource of Pods."""

import pytest

from .conftest import Collection

POD = {"containers": [{"name": "main", "image": "app:1"}]}


class Pods(Collection):
    def evict(self, name, **fields):
        version = "policy/v1" if self.api.minor >= 22 else "policy/v1beta1"
        body = {"apiVersion": version, "kind": "Eviction", "metadata": {"name": name}, **fields}
        return self.api.post(self.at(name, "eviction"), body)

    def start(self, name, ready="True"):
        self.create(name, POD, metadata={"labels": {"app": "web"}})
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": ready}]}
        self.api.patch(self.at(name, "status"), {"status": status}).ok(200)


@pytest.fixture
def pods(api, namespace):
    api.post(f"/api/v1/namespaces/{namespace}/serviceaccounts", {"metadata": {"name": "default"}})
    return Pods(api, "pods", "Pod", namespace, group="")


@pytest.fixture
def budgets(api, namespace):
    return Collection(
        api, "poddisruptionbudgets", "PodDisruptionBudget", namespace, "v1" if api.minor >= 21 else "v1beta1", "policy"
    )


def budget(budgets, name="web", **status):
    budgets.create(name, {"minAvailable": 1, "selector": {"matchLabels": {"app": "web"}}})
    if status:
        budgets.api.patch(budgets.at(name, "status"), {"status": {"observedGeneration": 1, **status}}).ok(200)


def test_an_eviction_deletes_a_pending_pod_despite_its_budget(pods, budgets):
    budget(budgets)
    pods.create("web", POD, metadata={"labels": {"app": "web"}})
    assert pods.evict("web").ok(201)["status"] == "Success"
    assert pods.evict("web").refused(404)["details"]["name"] == "web"


def test_a_dry_run_or_an_invalid_eviction_keeps_the_pod(api, pods):
    pods.create("web", POD)
    pods.evict("web", deleteOptions={"dryRun": ["All"]}).ok(201)
    pods.evict("web", deleteOptions={"preconditions": {"uid": "other"}}).refused(409)
    pods.evict("web", metadata={"name": "other"}).refused(400)
    assert api.get(pods.at("web", "eviction")).status == 405
    assert pods.names() == ["web"]


def test_an_evicted_pod_with_a_finalizer_is_marked(api, pods):
    pods.create("web", POD, metadata={"finalizers": ["example.com/keep"]})
    pods.evict("web").ok(201)
    pod = pods.get("web")
    assert pod["metadata"]["deletionTimestamp"]
    assert api.minor < 26 or [one["reason"] for one in pod["status"]["conditions"]] == ["EvictionByEvictionAPI"]


def test_a_budget_allows_as_many_evictions_as_its_status_says(pods, budgets):
    budget(budgets, disruptionsAllowed=1, currentHealthy=2, desiredHealthy=1)
    pods.start("one")
    pods.start("two")
    pods.start("unready", ready="False")
    pods.evict("one").ok(201)
    assert pods.evict("two").refused(429)["details"]["causes"][0]["reason"] == "DisruptionBudget"
    pods.evict("unready").ok(201)
    assert (pods.names(), list(budgets.get("web")["status"]["disruptedPods"])) == (["two"], ["one"])


def test_a_budget_without_a_status_or_a_second_budget_blocks_evictions(pods, budgets):
    pods.start("web")
    budget(budgets)
    details = pods.evict("web").refused(429)["details"]
    assert pods.api.minor < 37 or details["retryAfterSeconds"] == 10
    budget(budgets, "second")
    pods.evict("web").refused(500)
