"""Export the buckets sample with kubectl, and restore it on a second real server that uses the same storage service."""

import base64
import contextlib
import json
import subprocess
import sys

import pytest

from opkit.testing import KubeServer
from tests.support.client import Api, eventually

from .conftest import process
from .installation import SAMPLES, Site

pytestmark = pytest.mark.full

SAMPLE = SAMPLES / "buckets"
MANIFESTS = SAMPLE / "manifests"
API_KEY = "first-sample-key"
BUCKETS = "/apis/example.com/v1/namespaces/default/buckets"
RESOURCES = "secrets,providerconfigs,buckets"
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
FLUX = "kustomize-controller"
NAMES = ("photos", "invoices")


class Cluster(Site):
    """Administer the sample on one server, as docs/operations/backup-and-restore.md describes."""

    def __init__(self, server, api):
        super().__init__(server)
        self.api = api

    @contextlib.contextmanager
    def operator(self, log):
        """Run the operator, and print its log for the report of a failed test."""
        with process(SAMPLE / "handlers.py", self.server.kubeconfig, log=log):
            try:
                yield
            finally:
                print(log.read_text())

    def apply(self, filename, *options):
        # Old servers don't know the CRD's CEL rule.
        self.kubectl("apply", "--validate=false", "-f", MANIFESTS / filename, *options)

    def export(self, resources=RESOURCES):
        return self.kubectl("get", resources, "-A", "-o", "json")

    def restore(self, backup):
        document = json.loads(backup)
        for body in document["items"]:
            for field in ("ownerReferences", "uid", "resourceVersion"):
                body["metadata"].pop(field, None)
            body["metadata"].get("annotations", {}).pop(LAST_APPLIED, None)
        self.kubectl("create", "--field-manager=restore", "--validate=false", "-f", "-", text=json.dumps(document))

    def restore_status(self, backup):
        for body in json.loads(backup)["items"]:
            if body["kind"] == "Bucket":
                name = body["metadata"]["name"]
                patch = json.dumps({"status": body["status"]})
                self.kubectl("patch", "bucket", name, "--subresource=status", "--type=merge", "-p", patch)

    def sync_as_flux(self):
        """Take over the fields that kubectl has written, and apply the manifests, which removes those they lack."""
        for name in NAMES:
            entries = self.bucket(name)["metadata"]["managedFields"]
            for entry in entries:
                if entry["manager"].startswith("kubectl") and "f:status" not in entry["fieldsV1"]:
                    entry.update(manager=FLUX, operation="Apply")
            self.api.patch(f"{BUCKETS}/{name}", {"metadata": {"managedFields": entries}}).ok()
        self.apply("bucket.yaml", "--server-side", "--force-conflicts", f"--field-manager={FLUX}")

    def reconcile(self):
        """Change the spec of each Bucket, and return the Ready conditions of the runs that follow."""
        for name in NAMES:
            # A Bucket always has a Secret in its own namespace, so this only increases the generation.
            namespaces = [*self.bucket(name)["spec"].get("copyTo", []), "default"]
            self.api.patch(f"{BUCKETS}/{name}", {"spec": {"copyTo": namespaces}}).ok()
        return self.wait_for_conditions()

    def wait_for_conditions(self):
        return [eventually(lambda name=name: self.current_condition(name), 60) for name in NAMES]

    def current_condition(self, name):
        body = self.bucket(name)
        for condition in body.get("status", {}).get("conditions", []):
            if condition["observedGeneration"] == body["metadata"]["generation"]:
                return condition
        return None

    def bucket(self, name):
        return self.api.get(f"{BUCKETS}/{name}").ok()

    def bucket_ids(self):
        return {name: self.bucket(name)["status"].get("id") for name in NAMES}

    def published_id(self, namespace):
        secret = self.api.get(f"/api/v1/namespaces/{namespace}/secrets/photos-bucket").ok()
        return base64.b64decode(secret["data"]["id"]).decode()

    def warnings(self):
        events = self.api.get("/api/v1/namespaces/default/events").ok()["items"]
        return {(event["involvedObject"]["name"], event["reason"]) for event in events if event["type"] == "Warning"}

    def delete_buckets(self):
        self.api.delete(BUCKETS).ok()
        eventually(lambda: not self.api.get(BUCKETS).ok()["items"], 60)

    def clear(self):
        """Delete the sample's objects without running their finalizers."""
        exported = self.export(f"{RESOURCES},controllerrevisions")
        if json.loads(exported)["items"]:
            self.kubectl("patch", "-f", "-", "--type=merge", "-p", '{"metadata": {"finalizers": null}}', text=exported)
            self.kubectl("delete", "-f", "-", "--ignore-not-found", "--wait=false", text=exported)
        self.api.delete("/api/v1/namespaces/default/events").ok()


@contextlib.contextmanager
def started_cluster():
    """Yield a cluster with the sample's CRDs and namespaces."""
    with (
        KubeServer(options=["--enable-aggregator-routing"]) as server,
        contextlib.closing(Api(server.url, server.token, server.certificate)) as api,
    ):
        cluster = Cluster(server, api)
        cluster.apply("crd.yaml")
        cluster.kubectl("wait", "--for=condition=Established", "-f", MANIFESTS / "crd.yaml")
        for namespace in ("storage", "reports"):
            api.post("/api/v1/namespaces", {"metadata": {"name": namespace}}).ok(201)
        yield cluster


@pytest.fixture(scope="module")
def clusters(kube_assets):
    with started_cluster() as source, started_cluster() as target:
        yield source, target


@pytest.fixture
def storage(monkeypatch):
    """Yield a client for an empty storage service."""
    command = [sys.executable, SAMPLE / "service.py", "--port=0", "--rate=1000"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as service:
        try:
            url = service.stdout.readline().strip()
            monkeypatch.setenv("STORAGE_URL", url)
            with contextlib.closing(Api(url, API_KEY)) as client:
                yield client
        finally:
            service.kill()


@pytest.fixture
def source(clusters, storage, tmp_path):
    """Return the first cluster, with two ready Buckets and a stopped operator."""
    cluster = clusters[0]
    cluster.clear()
    cluster.apply("provider.yaml")
    cluster.apply("bucket.yaml")
    with cluster.operator(tmp_path / "source.log"):
        assert reasons_of(cluster.wait_for_conditions()) == {"Available"}
    return cluster


@pytest.fixture
def target(clusters):
    """Return the second cluster, without any Buckets."""
    cluster = clusters[1]
    cluster.clear()
    return cluster


def reasons_of(conditions):
    return {condition["reason"] for condition in conditions}


def stored_ids(storage):
    return {bucket["id"] for bucket in storage.get("/buckets").ok()}


@pytest.mark.rule("24.10", "24.11")
def test_a_restore_with_status_deletes_a_bucket_only_after_a_handover(source, target, storage, tmp_path):
    original_ids = source.bucket_ids()
    backup = source.export()
    target.restore(backup)
    target.restore_status(backup)
    target.apply("bucket.yaml")
    with target.operator(tmp_path / "trial.log"):
        assert reasons_of(target.reconcile()) == {"Available"}
        eventually(lambda: ("photos", "ExternalResourceShared") in target.warnings())
        target.apply("bucket.yaml", "--server-side", "--force-conflicts")
        assert reasons_of(target.reconcile()) == {"Available"}
        assert target.bucket_ids() == original_ids
        assert target.published_id("default") == target.published_id("reports") == original_ids["photos"]
        target.delete_buckets()
        assert stored_ids(storage) == set(original_ids.values())
        eventually(lambda: ("photos", "ExternalResourceKept") in target.warnings())

    target.clear()
    target.restore(backup)
    target.restore_status(backup)
    with target.operator(tmp_path / "handover.log"):
        assert reasons_of(target.reconcile()) == {"Available"}
        for name in NAMES:
            mark = f"opkit/owns-id={target.bucket(name)['metadata']['uid']}"
            target.kubectl("annotate", "bucket", name, mark, "--overwrite", "--field-manager=handover")
        target.delete_buckets()
    assert stored_ids(storage) == {original_ids["invoices"]}  # its deletion policy is Retain


@pytest.mark.rule("24.10")
def test_neither_flux_nor_a_replace_hands_a_bucket_over(source, target, storage, tmp_path):
    backup = source.export()
    target.restore(backup)
    target.restore_status(backup)
    target.sync_as_flux()
    with target.operator(tmp_path / "target.log"):
        eventually(lambda: ("photos", "ExternalResourceShared") in target.warnings(), 60)
        assert reasons_of(target.reconcile()) == {"Available"}
        target.kubectl("replace", "--validate=false", "-f", MANIFESTS / "bucket.yaml")
        eventually(lambda: ("photos", "ExternalResourceUnconfirmed") in target.warnings(), 60)
        assert reasons_of(target.reconcile()) == {"Available"}
        target.delete_buckets()
        eventually(lambda: ("photos", "ExternalResourceKept") in target.warnings())
    assert stored_ids(storage) == set(source.bucket_ids().values())


@pytest.mark.rule("24.9")
def test_a_restore_without_status_creates_and_deletes_no_bucket(source, target, storage, tmp_path):
    original_ids = source.bucket_ids()
    target.restore(source.export())
    target.apply("bucket.yaml")
    with target.operator(tmp_path / "target.log"):
        conditions = target.wait_for_conditions()
        target.apply("bucket.yaml", "--server-side", "--force-conflicts")
        conditions += target.reconcile()
        for condition in conditions:
            assert "restored without status.id" in condition["message"]
            assert "kubectl patch" in condition["message"]
        assert target.bucket_ids() == dict.fromkeys(NAMES)
        assert stored_ids(storage) == set(original_ids.values())
        target.delete_buckets()
        assert stored_ids(storage) == set(original_ids.values())
        eventually(lambda: ("photos", "ExternalResourceKept") in target.warnings())
