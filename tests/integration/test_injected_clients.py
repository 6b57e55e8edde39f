"""Test that `secondary()` and the retry rule cover writes through the injected `kubernetes` and pykube clients."""

import asyncio
import concurrent.futures
import contextlib
import json

import kopf
import pykube
import pytest
import urllib3
from kubernetes import client as k8s

import opkit
from opkit._apiserver.embedded.server import embedded_server
from opkit._apiserver.faults import FaultPlan
from tests.support.client import eventually

SECONDARY = ("configmaps", "replicasets")
CHILD = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"generateName": "c-", "labels": {"v": "1"}}}
RELABEL = {"metadata": {"labels": {"v": "2"}}}
LOST = (urllib3.exceptions.HTTPError, OSError)


class Kubernetes:
    def __init__(self, client):
        self.core = k8s.CoreV1Api(client)

    def create(self, **options):
        return self.core.create_namespaced_config_map("default", CHILD, **options).metadata.name

    def patch(self, name):
        self.core.patch_namespaced_config_map(name, "default", RELABEL)

    def delete(self, name, **options):
        self.core.delete_namespaced_config_map(name, "default", body=options)

    def delete_all(self):
        self.core.delete_collection_namespaced_config_map("default")


class Pykube:
    def __init__(self, client):
        self.client = client

    def create(self, dry_run=None):
        response = self.client.post(url="configmaps", namespace="default", json=CHILD, params={"dryRun": dry_run})
        return response.json()["metadata"]["name"]

    def patch(self, name):
        pykube.ConfigMap(self.client, {"metadata": {"name": name, "namespace": "default"}}).patch(RELABEL)

    def delete(self, name, **options):
        self.client.delete(url=f"configmaps/{name}", namespace="default", json=options)

    def delete_all(self):
        self.client.delete(url="configmaps", namespace="default")


class Trial:
    """Call each step in a run of its own, while the watches of the secondary resources deliver nothing."""

    def __init__(self, library):
        self.library, self.faults, self.results = library, FaultPlan(), []

    def labels(self):
        return sorted(one.labels["v"] for one in self.secondary("configmaps"))

    def run(self, *steps, is_async=False):
        registry = opkit.Registry()

        def reconcile(secondary, first: k8s.ApiClient, second: pykube.HTTPClient):
            self.secondary, self.client = secondary, first
            self.api = Kubernetes(first) if self.library == "kubernetes" else Pykube(second)
            eventually(lambda: all(self.faults.watch(resource).hold() for resource in SECONDARY))
            try:
                self.results.append(steps[len(self.results)]())
            except Exception as error:
                self.results.append(error)
            if len(self.results) < len(steps):
                return opkit.success(requeue_after=0)
            self.operator.stop()

        async def in_task(secondary, first: k8s.ApiClient, second: pykube.HTTPClient):
            return await asyncio.to_thread(reconcile, secondary, first, second)

        opkit.reconcile("v1", "namespaces", field_selector="metadata.name=default", registry=registry)(
            in_task if is_async else reconcile
        )
        for resource in SECONDARY:
            opkit.secondary(resource, of=("v1", "namespaces"), registry=registry)(lambda: "default")

        async def main():
            async with embedded_server(faults=self.faults) as running:
                info = kopf.ConnectionInfo(server=running.server.url, token=running.server.token)
                opkit.login(registry=registry)(lambda **_: info)
                self.operator = opkit.Operator(registry=registry, namespaces=["default"])
                await asyncio.wait_for(self.operator.run(), 30)

        asyncio.run(main())
        return self.results


@pytest.fixture(params=["kubernetes", "pykube"])
def trial(request):
    return Trial(request.param)


@pytest.mark.rule("13.8")
@pytest.mark.parametrize("is_async", [False, True])
def test_writes_are_seen_at_once(trial, is_async):
    def step():
        first, second = trial.api.create(), trial.api.create()
        yield trial.labels()
        trial.api.patch(first)
        yield trial.labels()
        trial.api.delete(second)
        yield trial.labels()

    assert trial.run(lambda: list(step()), trial.labels, is_async=is_async) == [[["1", "1"], ["1", "2"], ["2"]], ["2"]]


def test_an_async_handler_sees_a_write_without_yielding(embedded_cluster):
    registry, seen = opkit.Registry(), []
    opkit.secondary("configmaps", of=("v1", "namespaces"), registry=registry)(lambda: "default")

    @opkit.reconcile("v1", "namespaces", field_selector="metadata.name=default", registry=registry)
    async def reconcile(secondary, client: k8s.ApiClient):
        with concurrent.futures.ThreadPoolExecutor() as threads:
            names = [Kubernetes(client).create(), threads.submit(Kubernetes(client).create).result()]
        seen.append(sorted(names) == [one.name for one in secondary("configmaps")])
        operator.stop()

    operator = opkit.Operator(registry=registry, kubeconfig=embedded_cluster.kubeconfig)
    asyncio.run(asyncio.wait_for(operator.run(), 30))
    assert seen == [True]


def test_dry_runs_and_rejected_writes_change_nothing(trial):
    def step():
        name = trial.api.create()
        trial.api.create(dry_run="All")
        trial.api.delete(name, dryRun=["All"])
        trial.faults.fail("delete", "configmaps").once(403)
        with contextlib.suppress(k8s.ApiException):
            trial.api.delete(name)
        return trial.labels()

    assert trial.run(step) == [["1"]]


def test_an_unknown_outcome_raises_until_it_is_checked(trial):
    def step():
        trial.faults.fail("create", "configmaps").reply_lost()
        with contextlib.suppress(*LOST):
            trial.api.create()
        return trial.labels()

    error, labels = trial.run(step, trial.labels)
    assert isinstance(error, opkit.NotSynced) and labels == ["1"]


@pytest.mark.rule("13.8")
def test_a_deleted_collection_is_seen_by_the_next_run(trial):
    assert trial.run(lambda: trial.api.create(), lambda: trial.api.delete_all(), trial.labels)[-1] == []


def test_a_scale_is_not_mistaken_for_its_object():
    trial = Trial("kubernetes")
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    body = {"metadata": {"name": "r"}, "spec": {"selector": {"matchLabels": {"a": "b"}}, "template": template}}

    def read():
        return [(one["kind"], one.spec["replicas"]) for one in trial.secondary("replicasets")]

    def step():
        apps = k8s.AppsV1Api(trial.client)
        apps.create_namespaced_replica_set("default", body)
        apps.patch_namespaced_replica_set_scale("r", "default", {"spec": {"replicas": 3}})
        return read()

    assert trial.run(step, read) == [[("ReplicaSet", 1)], [("ReplicaSet", 3)]]


def test_a_streamed_response_can_still_be_read():
    trial = Trial("kubernetes")

    def step():
        response = trial.api.core.create_namespaced_config_map("default", CHILD, _preload_content=False)
        return json.loads(response.read())["kind"], trial.labels()

    assert trial.run(step) == [("ConfigMap", ["1"])]


@pytest.mark.rule("7.14")
def test_a_delete_is_not_repeated_after_a_lost_response(trial):
    def step():
        name = trial.api.create()
        trial.faults.fail("delete", "configmaps").reply_lost()
        trial.api.delete(name)

    error, labels = trial.run(step, trial.labels)
    assert isinstance(error, LOST) and labels == []


def test_a_replace_does_not_conflict_with_its_own_first_attempt():
    trial = Trial("kubernetes")

    def step():
        created = trial.api.core.create_namespaced_config_map("default", CHILD)
        created.metadata.labels["v"] = "2"
        trial.faults.fail("update", "configmaps").reply_lost()
        trial.api.core.replace_namespaced_config_map(created.metadata.name, "default", created)

    error, labels = trial.run(step, trial.labels)
    assert isinstance(error, LOST) and labels == ["2"]


@pytest.mark.parametrize("status, left", [(429, 0), (503, 1)])
def test_a_delete_is_repeated_only_if_it_was_throttled(status, left):
    trial = Trial("kubernetes")

    def step():
        name = trial.api.create()
        trial.faults.fail("delete", "configmaps").once(status, retry_after=1)
        trial.api.delete(name)

    assert trial.run(step, lambda: len(trial.api.core.list_namespaced_config_map("default").items))[-1] == left
