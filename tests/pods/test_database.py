"""Run the database sample with real Pods, a stand-in for PostgreSQL, and hostPath volumes."""

import contextlib
import json
import types
import uuid

import pytest

from tests.e2e.kube.installation import SAMPLES, Installed, Site
from tests.support.client import eventually

NAMESPACE = "database-sample"
OLD, NEW = "example.com/stand-in:1", "example.com/stand-in:2"
DOCKERFILE = """
FROM python:3.15-slim
COPY --chmod=755 pg_isready pg_dumpall /usr/local/bin/
ENV VERSION={version}
STOPSIGNAL SIGKILL
CMD ["sh", "-c", "echo $VERSION $TZ >> /data/starts && touch /tmp/ready && exec sleep 3600"]
"""


class Database:
    """Change and observe the Database `orders`."""

    def __init__(self, cluster):
        self.cluster = cluster

    def kubectl(self, *words, **options):
        return self.cluster.kubectl("-n", NAMESPACE, *words, **options)

    def get(self, *words):
        return self.cluster.get("-n", NAMESPACE, *words)

    def create(self, **spec):
        body = {"apiVersion": "example.com/v1", "kind": "Database", "metadata": {"name": "orders"}, "spec": spec}
        self.kubectl("create", "-f", "-", text=json.dumps(body))

    def create_backup_claim(self):
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        backups = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"}, "spec": claim}
        self.kubectl("create", "-f", "-", text=json.dumps(backups))

    def patch(self, resource, **fields):
        self.kubectl("patch", resource, "--type=merge", "-p", json.dumps(fields))

    def wait_for(self, **reasons):
        """Wait until the conditions of these types have these reasons for the current spec."""

        def is_reached():
            db = self.get("database/orders")
            conditions = db.get("status", {}).get("conditions", [])
            current = [item for item in conditions if item["observedGeneration"] == db["metadata"]["generation"]]
            return reasons.items() <= {item["type"]: item["reason"] for item in current}.items()

        eventually(is_reached, 120)

    def wait_for_starts(self, *starts):
        """Wait until the volume shows that the server has started with these versions and time zones."""
        command = ("kubectl", "exec", "orders-0", "-n", NAMESPACE, "--", "cat", "/data/starts")
        eventually(lambda: tuple(self.cluster.attempt(*command).stdout.splitlines()) == starts, 120)


def volume_for(claim):
    """Return a new hostPath volume that is reserved for a claim."""
    spec = {
        "capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteOnce"],
        "hostPath": {"path": f"/var/lib/{NAMESPACE}/{uuid.uuid4()}", "type": "DirectoryOrCreate"},
        "claimRef": {"namespace": NAMESPACE, "name": claim},
    }
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"{NAMESPACE}-{claim}"}, "spec": spec}


def build_stand_ins(cluster, folder):
    (folder / "pg_isready").write_text("#!/bin/sh\ntest -e /tmp/ready\n")
    (folder / "pg_dumpall").write_text('#!/bin/sh\necho "$VERSION" > "${1#--file=}"\n')
    for image in (OLD, NEW):
        (folder / "Dockerfile").write_text(DOCKERFILE.format(version=image.rpartition(":")[2]))
        cluster.build(image, folder)


@pytest.fixture
def installed(empty_cluster, tmp_path):
    """Install the sample's CRD and RBAC rules, and the volumes. The test runs the operator outside the cluster."""
    cluster = empty_cluster
    build_stand_ins(cluster, tmp_path)
    site = Site(types.SimpleNamespace(kubeconfig=tmp_path / "admin"))
    site.server.kubeconfig.write_text(cluster.kubectl("config", "view", "--minify", "--flatten"))
    with contextlib.ExitStack() as cleanup:

        def create(text):
            cluster.kubectl("create", "-f", "-", text=text)  # fails if the object is someone else's
            cleanup.callback(cluster.kubectl, "delete", "--ignore-not-found", "-f", "-", text=text)

        for claim in ("data-orders-0", "backups"):
            create(json.dumps(volume_for(claim)))
        create(json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}))
        create((SAMPLES / "database/manifests/crd.yaml").read_text())
        operator = Installed(site, SAMPLES / "database", edit=lambda text: text.replace("replicas: 1", "replicas: 0"))
        cleanup.callback(cluster.kubectl, "delete", "-f", "-", text=operator.text)
        yield operator
        # pytest shows this only for a test that has failed.
        print(cluster.kubectl("describe", "databases,pods", "-n", NAMESPACE), (tmp_path / "log").read_text())
        no_finalizers = json.dumps({"metadata": {"finalizers": None}})
        cluster.attempt("kubectl", "patch", "database/orders", "-n", NAMESPACE, "--type=merge", "-p", no_finalizers)


def test_the_configuration_rolls_the_pod_and_an_upgrade_needs_its_migration(empty_cluster, installed, tmp_path):
    db = Database(empty_cluster)
    with installed.at_work(tmp_path):
        db.kubectl("create", "secret", "generic", "config", "--from-literal=TZ=UTC")
        db.create(image=OLD, configSecret="config", migrationCommand=["false"])
        db.wait_for(Ready="Running", StorageReady="Provisioned", Upgraded="UpToDate")
        db.wait_for_starts("1 UTC")

        db.patch("secret/config", stringData={"TZ": "CET"})
        db.wait_for_starts("1 UTC", "1 CET")

        # The old image stays through a failed migration, although other changes reach the Pod.
        db.patch("database/orders", spec={"image": NEW, "storage": "2Gi"})
        db.wait_for(Stalled="MigrationFailed", StorageReady="ExpansionRefused", Upgraded="MigrationFailed")
        db.patch("secret/config", stringData={"TZ": "EET"})
        db.wait_for_starts("1 UTC", "1 CET", "1 EET")

        db.patch("database/orders", spec={"migrationCommand": ["sh", "-c", 'test "$VERSION" = 2']})
        db.wait_for(Ready="MigrationFailed", Upgraded="MigrationFailed")
        db.kubectl("delete", "jobs", "--all")
        db.wait_for(Ready="ExpansionRefused", Upgraded="UpToDate")
        db.patch("database/orders", spec={"storage": "1Gi"})
        db.wait_for(Ready="Running")
        db.wait_for_starts("1 UTC", "1 CET", "1 EET", "2 EET")

        db.create_backup_claim()
        db.kubectl("delete", "database/orders", "--timeout=2m")
        assert db.get("pvc/data-orders-0")["metadata"]["annotations"]["example.com/image"] == NEW
    assert " failed in " not in (tmp_path / "log").read_text()


def test_a_foreground_deletion_during_a_migration_makes_one_backup(empty_cluster, installed, tmp_path):
    db = Database(empty_cluster)
    with installed.at_work(tmp_path):
        db.kubectl("create", "secret", "generic", "config", "--from-literal=TZ=UTC")
        db.create(image=OLD, configSecret="config", migrationCommand=["sleep", "3600"])
        db.wait_for(Ready="Running")
        db.patch("database/orders", spec={"image": NEW})
        db.wait_for(Upgraded="Migrating")

        db.kubectl("delete", "secret/config", "database/orders", "--cascade=foreground", "--wait=false")
        db.wait_for(Ready="BackingUp", Upgraded="Unfinished")  # the Job waits for its claim
        db.wait_for_starts("1 UTC", "1")
        db.create_backup_claim()
        eventually(lambda: not db.get("databases,statefulsets,services,jobs,pods")["items"], 120)
    events = [event for event in db.get("events")["items"] if "-backup-" in event["involvedObject"]["name"]]
    reasons = [event["reason"] for event in events]
    assert (reasons.count("SuccessfulCreate"), reasons.count("Completed")) == (1, 1)
