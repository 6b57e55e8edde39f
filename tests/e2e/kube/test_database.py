"""Run the database sample as its generated ServiceAccount, with kube-controller-manager, through a series of faults."""

import collections
import contextlib
import copy
import re
import shutil
import subprocess
import time

import pytest
import yaml

from opkit.testing import KubeServer
from tests.e2e.requirements import controller_manager
from tests.support.client import Api, eventually
from tests.support.lagging_proxy import LaggingProxy

from .installation import OWNER_ENFORCEMENT, SAMPLES, Installed, Site, at_work

CHILDREN = {
    "secrets": "/api/v1",
    "services": "/api/v1",
    "statefulsets": "/apis/apps/v1",
    "poddisruptionbudgets": "/apis/policy/v1",
    "jobs": "/apis/batch/v1",
}
ROOTS = CHILDREN | {"pods": "/api/v1", "events": "/api/v1", "databases": "/apis/example.com/v1"}


def path(plural, name=""):
    return f"{ROOTS[plural]}/namespaces/default/{plural}/{name}".rstrip("/")


class Scenario:
    """Drive the operator and the cluster. There is no kubelet, so this also sets the status of Pods."""

    def __init__(self, site, api, proxy, tmp_path):
        self.site, self.api, self.proxy = site, api, proxy
        self.folder = shutil.copytree(SAMPLES / "database", tmp_path / "database")
        self.installed = Installed(site, self.folder)
        self.kubeconfig = site.account(self.installed.namespace, self.installed.name, tmp_path)
        config = yaml.safe_load(self.kubeconfig.read_text())
        config["clusters"][0]["cluster"] = {"server": proxy.url}
        self.kubeconfig.write_text(yaml.safe_dump(config))
        self.log = tmp_path / "log"
        self.start = {plural: api.get(path(plural)).ok()["metadata"]["resourceVersion"] for plural in CHILDREN}

    @contextlib.contextmanager
    def operator(self, *, may_fail=False):
        try:
            with at_work(self.installed.deployment, self.folder, self.kubeconfig, self.log) as process:
                yield process
            assert may_fail or " failed" not in self.log.read_text()
        finally:
            print(self.log.read_text())

    def get(self, plural, name):
        response = self.api.get(path(plural, name))
        return None if response.status == 404 else response.ok()

    def items(self, plural, **query):
        return self.api.get(path(plural), **query).ok()["items"]

    def wait(self, name, reason):
        def is_reached():
            db = self.get("databases", name)
            found = [(one["reason"], one["observedGeneration"]) for one in db.get("status", {}).get("conditions", [])]
            return (reason, db["metadata"]["generation"]) in found

        eventually(is_reached, 60)

    def change(self, name, reason, **spec):
        self.api.patch(path("databases", name), {"spec": spec}).ok()
        self.wait(name, reason)

    def set_pod_status(self, selector, **status):
        (pod,) = eventually(lambda: self.items("pods", labelSelector=selector), 60)
        self.api.patch(f"{path('pods', pod['metadata']['name'])}/status", {"status": status}).ok()

    def grant(self, *, without=()):
        role = copy.deepcopy(self.installed.object("ClusterRole"))
        for rule in role["rules"]:
            if {"secrets", "jobs"} & set(rule["resources"]):
                rule["verbs"] = [verb for verb in rule["verbs"] if verb not in without]
        self.site.kubectl("apply", "-f", "-", text=yaml.safe_dump(role))

    def history(self, plural):
        """Return the watch events of all children of a kind since the start."""
        with self.api.watch(path(plural), resourceVersion=self.start[plural], timeoutSeconds=1) as watch:
            return [event for event in watch.rest() if "opkit/group" in event["object"]["metadata"].get("labels", {})]


@pytest.fixture
def own_server(kube_assets):
    with KubeServer(options=[OWNER_ENFORCEMENT]) as server:
        yield server


@pytest.fixture
def scenario(own_server, tmp_path):
    site, api = Site(own_server), Api(own_server.url, own_server.token, own_server.certificate)
    site.define("database")  # before the garbage collector starts, which looks for new kinds only every 30 s
    command = controller_manager(own_server, "garbagecollector,statefulset,job,disruption")
    with (
        contextlib.closing(api),
        LaggingProxy(api) as proxy,
        (tmp_path / "controller-manager.log").open("w") as log,
        subprocess.Popen(command, stdout=log, stderr=log) as controllers,
    ):
        try:
            yield Scenario(site, api, proxy, tmp_path)
        finally:
            controllers.kill()


def create_and_edit(s):
    s.site.kubectl("apply", "-f", s.folder / "manifests/database.yaml")
    s.set_pod_status("example.com/database=orders", phase="Running", conditions=[{"type": "Ready", "status": "True"}])
    s.wait("orders", "Running")
    s.site.kubectl("scale", "statefulset", "orders", "--replicas=3")
    s.site.kubectl("delete", "service", "orders")
    eventually(lambda: s.get("statefulsets", "orders")["spec"]["replicas"] == 1 and s.get("services", "orders"))


def upgrade(s):
    def wait_for_migration(image, phase):
        s.change("orders", "Migrating", image=image)
        (job,) = s.items("jobs")
        s.set_pod_status(f"controller-uid={job['metadata']['uid']}", phase=phase)

    wait_for_migration("postgres:18", "Failed")
    s.wait("orders", "MigrationFailed")
    s.site.kubectl("wait", "database/orders", "--for=condition=Stalled")
    assert s.get("pods", "orders-0")["spec"]["containers"][0]["image"] == "postgres:17"
    wait_for_migration("postgres:17.1", "Succeeded")
    s.wait("orders", "UpToDate")
    eventually(
        lambda: s.get("statefulsets", "orders")["spec"]["template"]["spec"]["containers"][0]["image"] == "postgres:17.1"
    )


def create_while_watches_lag(s):
    with s.proxy.lagging(*CHILDREN):
        db = {"apiVersion": "example.com/v1", "kind": "Database", "metadata": {"name": "users"}}
        s.api.post(path("databases"), db | {"spec": {"disruptionBudget": True, "configSecret": "orders-config"}}).ok()
        s.wait("users", "Starting")
        s.change("users", "Starting", disruptionBudget=False)
        assert not s.get("poddisruptionbudgets", "users")
        s.change("users", "Starting", resources={"limits": {"cpu": 1}})


def restart_without_permissions(s):
    s.grant(without=("list", "watch"))
    with s.operator(may_fail=True):
        eventually(lambda: s.log.read_text().count("NotSynced") >= 2, 90)  # the killed process still has the Lease
        s.grant()
        eventually(lambda: "Caches synced" in s.log.read_text(), 60)
        s.change("users", "Starting", resources={"limits": {"cpu": 2}})


def rename_the_handlers(s):
    handlers = s.folder / "handlers.py"
    handlers.write_text(re.sub(r"def (reconcile|final_backup)\(", r"def renamed_\1(", handlers.read_text()))
    s.api.patch(path("databases", "users"), {"spec": {"configSecret": None, "resources": None}}).ok()
    with s.operator():
        s.wait("users", "Starting")
    (container,) = s.get("statefulsets", "users")["spec"]["template"]["spec"]["containers"]
    assert (container["resources"], container.get("envFrom")) == ({}, None)


def delete(s):
    with s.proxy.lagging("jobs"), s.operator() as process:
        for name in ("orders", "users"):
            s.api.delete(path("databases", name)).ok()
            s.wait(name, "BackingUp")
            s.change(name, "BackingUp", backupClaim="other")
        kill(process)
    with s.operator():
        # The killed process still has the Lease.
        eventually(lambda: s.log.read_text().count("requested a requeue") >= 2, 90)
        for job in s.items("jobs"):
            time.sleep(1)
            name = job["metadata"]["ownerReferences"][0]["name"]
            assert s.get("databases", name) and s.get("statefulsets", name) and s.get("secrets", f"{name}-password")
            s.set_pod_status(f"job-name={job['metadata']['name']}", phase="Succeeded")
        eventually(lambda: not s.items("databases"))
    eventually(lambda: not any(one["metadata"].get("ownerReferences") for kind in CHILDREN for one in s.items(kind)))


def recreate(scenario):
    with scenario.operator():
        scenario.site.kubectl("apply", "-f", scenario.folder / "manifests/database.yaml")
        scenario.wait("orders", "Starting")
        assert scenario.get("databases", "orders")["status"]["image"] == "postgres:17.1"


def kill(process):
    process.kill()
    process.wait()


@pytest.mark.kube_version(">=1.25")
@pytest.mark.full
def test_nothing_is_lost_or_duplicated(scenario):
    with scenario.operator() as process:
        create_and_edit(scenario)
        upgrade(scenario)
        create_while_watches_lag(scenario)
        kill(process)
    restart_without_permissions(scenario)
    rename_the_handlers(scenario)
    delete(scenario)

    history = {plural: scenario.history(plural) for plural in CHILDREN}
    added = collections.Counter(plural for plural in history for event in history[plural] if event["type"] == "ADDED")
    assert added == dict.fromkeys(CHILDREN, 2) | {"services": 3}  # the test has deleted one
    assert len({event["object"]["data"]["password"] for event in history["secrets"]}) == 2

    password = scenario.get("secrets", "orders-password")["data"]
    recreate(scenario)
    assert scenario.get("secrets", "orders-password")["data"] == password
