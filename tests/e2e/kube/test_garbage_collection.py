"""Test each deletion mode with the real garbage collector, while handlers write the children."""

import asyncio
import threading

import pytest
import yaml

import opkit
from tests.support.client import eventually, unique
from tests.support.lagging_proxy import LaggingProxy

from .collector import server_with_collector
from .conftest import GROUP, MERGE, Running, Things
from .installation import Site

THINGS = (GROUP, "v1", "things")

pytestmark = pytest.mark.xdist_group("garbage collector")


@pytest.fixture(scope="module")
def site(kube_assets, tmp_path_factory):
    with server_with_collector(tmp_path_factory.mktemp("collector")) as started:
        yield started


def config(name, value):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"value": value}}


@pytest.mark.rule("7.29", "7.30")
@pytest.mark.parametrize("writer", ["finalizer", "run in progress"])
@pytest.mark.parametrize("policy", ["Orphan", "Background", "Foreground"])
def test_only_an_orphan_deletion_keeps_the_children(site, registry, tmp_path, writer, policy):
    (server, api), resume = site, threading.Event()
    things = Things(api, unique("test"))
    api.post("/api/v1/namespaces", {"metadata": {"name": things.namespace}}).ok(201)
    root = f"/api/v1/namespaces/{things.namespace}"
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "theirs"}, "spec": spec}
    api.post(f"{root}/persistentvolumeclaims", claim).ok(201)

    async def write(cluster, value):
        await cluster.apply(claim)  # so that it may be listed without being adopted
        await cluster.sync([claim, config("applied", value), opkit.create_only(config("once", value))])

    @opkit.reconcile(*THINGS, owns=["configmaps", "persistentvolumeclaims"], registry=registry)
    async def reconcile(spec, cluster):
        if spec.get("pause"):
            await asyncio.to_thread(resume.wait, 60)
        await write(cluster, str(spec))

    if writer == "finalizer":

        @opkit.finalizer(*THINGS, name=f"{GROUP}/drain", registry=registry)
        async def drain(cluster):
            await asyncio.to_thread(resume.wait, 60)
            await write(cluster, "drained")

    def children():
        return {one["metadata"]["name"]: one["metadata"] for one in api.get(f"{root}/configmaps").ok()["items"]}

    things.create("a")
    with LaggingProxy(api) as proxy:
        with Running(registry, proxy.kubeconfig(server, tmp_path), None, [things.namespace]) as running:
            eventually(lambda: running.watcher.ended("reconcile"))
            running.quiet(0.3)
            before = children()
            if writer == "run in progress":
                things.patch("a", {"spec": {"pause": True}})
                eventually(lambda: running.watcher.calls[-1].outcome is None)
            with proxy.lagging("configmaps"):
                api.delete(f"{things.path}/a", {"propagationPolicy": policy}).ok()
                if policy == "Orphan":
                    eventually(lambda: not any("ownerReferences" in one for one in children().values()), 60)
                resume.set()
                eventually(lambda: not things.exists("a") and running.watcher.calls[-1].outcome is not None, 60)
            if policy == "Orphan":
                assert not any("ownerReferences" in one for one in children().values())
                uid = things.create("a")["metadata"]["uid"]
                eventually(lambda: all(uid in str(one.get("ownerReferences")) for one in children().values()))
                assert {one["uid"] for one in children().values()} == {one["uid"] for one in before.values()}
            else:
                eventually(lambda: not children(), 60)
    theirs = api.get(f"{root}/persistentvolumeclaims/theirs").ok()["metadata"]
    assert not theirs.keys() & {"ownerReferences", "deletionTimestamp"}


@pytest.mark.parametrize("deletion", ["foreground", "of the owner", "orphan", "to foreground", "to background"])
def test_a_finalizers_job_is_neither_collected_early_nor_left_behind(site, registry, deletion):
    server, api = site
    things = Things(api, unique("test"))
    api.post("/api/v1/namespaces", {"metadata": {"name": things.namespace}}).ok(201)
    configs = f"/api/v1/namespaces/{things.namespace}/configmaps"
    jobs = f"/apis/batch/v1/namespaces/{things.namespace}/jobs"
    pod = {"restartPolicy": "Never", "containers": [{"name": "dump", "image": "dump:1"}]}
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "a"}, "spec": {"template": {"spec": pod}}}
    started = set()

    @opkit.reconcile(*THINGS, owns=["configmaps", "jobs.batch"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync([config("slow", "") | {"metadata": {"name": "slow", "finalizers": ["example.org/slow"]}}])

    @opkit.finalizer(*THINGS, name=f"{GROUP}/back-up", registry=registry)
    async def back_up(cluster):
        (stored,) = await cluster.sync([opkit.create_only(job)], group="backup")
        started.add(stored.uid)
        return opkit.success(requeue_after=None if "done" in stored.annotations else 5)

    def delete(policy):
        path = f"{configs}/top" if deletion == "of the owner" else f"{things.path}/a"
        api.delete(path, {"propagationPolicy": policy}).ok()

    uid = api.post(configs, config("top", "")).ok(201)["metadata"]["uid"]
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "top", "uid": uid, "blockOwnerDeletion": True}
    things.create("a")
    things.patch("a", {"metadata": {"ownerReferences": [owner]}})
    with Running(registry, server.kubeconfig, None, [things.namespace]) as running:
        eventually(lambda: running.watcher.ended("reconcile"))
        running.quiet(0.3)
        if deletion == "to foreground":
            delete("Background")
            eventually(lambda: started)
            running.quiet(0.3)
        interrupted = set(started)
        delete("Orphan" if deletion == "orphan" else "Foreground")
        if deletion != "orphan":
            eventually(lambda: "deletionTimestamp" in api.get(f"{configs}/slow").ok()["metadata"], 60)
            eventually(lambda: running.watcher.calls[-1].outcome == "skipped", 60)
            assert started == interrupted
        if deletion == "to background":
            delete("Background")
        else:
            api.patch(f"{configs}/slow", {"metadata": {"finalizers": None}}).ok()
        eventually(lambda: started - interrupted, 30)
        running.quiet(0.5)
        api.patch(f"{jobs}/a", {"metadata": {"annotations": {"done": "true"}}}).ok()
        eventually(lambda: not things.exists("a") and not api.get(jobs).ok()["items"], 60)
    assert len(started - interrupted) == 1


@pytest.mark.rule("7.39")
def test_kept_children_survive_kubectl_prune_and_their_paused_owner(site, registry):
    server, api = site
    namespace = unique("test")
    api.post("/api/v1/namespaces", {"metadata": {"name": namespace}}).ok(201)
    things = Things(api, namespace)

    @opkit.reconcile(*THINGS, owns=["configmaps"], when=lambda body: not body.spec.get("pause"), registry=registry)
    async def reconcile(body, cluster):
        configs = [config(name, "1") for name in ("retained", "annotated", "patched", "ordinary")]
        for child in configs:
            child["metadata"].update(labels=body.labels, annotations=body.annotations)
        await cluster.sync([opkit.retain(opkit.create_only(configs[0])), *configs[1:]])

    def kubectl(*words, body=None):
        return Site(server).kubectl("-n", namespace, *words, text=yaml.safe_dump(body))

    def children():
        listed = api.get(f"/api/v1/namespaces/{namespace}/configmaps").ok()["items"]
        return {child["metadata"]["name"]: child["metadata"] for child in listed}

    meta = {"name": "a", "labels": {"team": namespace}}
    thing = {"apiVersion": f"{GROUP}/v1", "kind": "Thing", "metadata": meta, "spec": {}}
    kubectl("apply", "-f", "-", body=thing)
    kubectl("apply", "-f", "-", body={**config("a", "dropped from Git"), "metadata": meta})
    with Running(registry, server.kubeconfig, None, [namespace]):
        eventually(lambda: len(children()) == 5)
        before = children()
        # kubectl's default list has a version of CronJob that Kubernetes 1.20 lacks.
        pruning = ("--prune", "--prune-allowlist=core/v1/ConfigMap", "-l", f"team={namespace}")
        kubectl("apply", *pruning, "-f", "-", body=thing)
        del before["a"]
        assert children() == before
        things.patch("a", {"spec": {"pause": True}})
        kubectl("annotate", "configmap", "annotated", "opkit/keep=true")
        eventually(lambda: "ownerReferences" not in children()["annotated"])
    release = '{"metadata": {"annotations": {"opkit/keep": "true"}, "ownerReferences": null}}'
    kubectl("patch", "configmap", "patched", "--type", "merge", "-p", release)
    kubectl("delete", "thing", "a", "--cascade=foreground")
    assert set(children()) == {"retained", "annotated", "patched"}


@pytest.mark.rule("7.32", "7.39")
@pytest.mark.parametrize("owns", [["configmaps"], []], ids=["released by the watch", "released by the handler"])
def test_a_kept_child_without_managed_fields_keeps_another_clients_owner(site, registry, owns):
    server, api = site
    things = Things(api, unique("test"))
    api.post("/api/v1/namespaces", {"metadata": {"name": things.namespace}}).ok(201)
    path = f"/api/v1/namespaces/{things.namespace}/configmaps"

    @opkit.reconcile(*THINGS, owns=owns, when=lambda spec: not spec.get("pause"), registry=registry)
    async def reconcile(body, spec, cluster):
        child = config("child", spec.get("value", "1"))
        await (cluster.sync([child]) if owns else cluster.apply(child, body))

    def patch(meta):
        return api.patch(f"{path}/child", {"metadata": meta}, type=MERGE).ok(200)["metadata"]

    def owners():
        return api.get(f"{path}/child").ok(200)["metadata"].get("ownerReferences", [])

    uid = api.post(path, config("other", "1")).ok(201)["metadata"]["uid"]
    theirs = {"apiVersion": "v1", "kind": "ConfigMap", "name": "other", "uid": uid}
    things.create("a")
    with Running(registry, server.kubeconfig, None, [things.namespace]) as running:
        eventually(lambda: running.watcher.ended("reconcile"))
    things.patch("a", {"spec": {"pause": True} if owns else {"value": "2"}})
    edit = {"ownerReferences": [*owners(), theirs], "annotations": {"opkit/keep": "true"}}
    patch(edit)
    assert "managedFields" not in patch({"managedFields": [{}]})
    with Running(registry, server.kubeconfig, None, [things.namespace]):
        eventually(lambda: len(owners()) < 2)
    assert owners() == [theirs]


@pytest.mark.parametrize("verb", ["sync", "apply"])
def test_a_claim_keeps_its_protection_when_it_loses_its_owners_finalizer(site, registry, verb):
    server, api = site
    things = Things(api, unique("test"))
    api.post("/api/v1/namespaces", {"metadata": {"name": things.namespace}}).ok(201)
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    copies = False

    @opkit.reconcile(*THINGS, owns=["persistentvolumeclaims"], registry=registry)
    async def reconcile(body, cluster):
        meta = {"name": "data", "finalizers": body.meta["finalizers"] if copies else ["example.com/cleanup"]}
        claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": meta, "spec": spec}
        await (cluster.sync([claim]) if verb == "sync" else cluster.apply(claim, body))

    def finalizers_after_a_run():
        with Running(registry, server.kubeconfig, None, [things.namespace]) as running:
            eventually(lambda: running.watcher.ended("reconcile"))
        return api.get(f"/api/v1/namespaces/{things.namespace}/persistentvolumeclaims/data").ok()["metadata"][
            "finalizers"
        ]

    things.create("a")
    opkit.finalizer(*THINGS, name="example.com/cleanup", registry=registry)(lambda: None)
    assert finalizers_after_a_run() == ["example.com/cleanup", "kubernetes.io/pvc-protection"]
    copies = True
    assert finalizers_after_a_run() == ["kubernetes.io/pvc-protection"]
