"""Run two replicas of the buckets sample as its generated ServiceAccount, with kube-controller-manager."""

import base64
import contextlib
import os
import re
import shutil
import subprocess
import sys
from unittest import mock

import pytest
import yaml

from opkit.testing import KubeServer
from tests.e2e.requirements import controller_manager
from tests.support.client import Api, eventually, unique

from .audit import Audit
from .installation import OWNER_ENFORCEMENT, SAMPLES, Installed, Site, at_work

pytestmark = pytest.mark.full

GROUP = "/apis/example.com/v1"
API_KEY = "first-sample-key"
POLICIES = ("Background", "Foreground", "Orphan")

# The seconds between a creation and its response, in which the test kills the leader.
DELAY = 2

# The namespace controller may delete a child before its owner. The 403 for its recreation has nothing to do with RBAC.
TERMINATING = "because it is being terminated"

SHORT_LEASE = """

@opkit.startup()
def shorten_the_lease(settings):
    election = settings.leader_election
    election.lease_duration, election.renew_deadline, election.retry_period = 5, 3.5, 0.5
"""


@contextlib.contextmanager
def started(*command, **options):
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def without_crds(text):
    return yaml.safe_dump_all(one for one in yaml.safe_load_all(text) if one["kind"] != "CustomResourceDefinition")


@pytest.fixture(scope="module")
def installed(kube_assets, tmp_path_factory):
    """Install the sample on a server with the garbage collector and the namespace controller."""
    folder = tmp_path_factory.mktemp("buckets")
    audit = Audit(folder)
    sample = shutil.copytree(SAMPLES / "buckets", folder / "buckets")
    with (sample / "handlers.py").open("a") as handlers:
        handlers.write(SHORT_LEASE)
    with (
        KubeServer(options=[*audit.options, OWNER_ENFORCEMENT]) as server,
        (folder / "controller-manager.log").open("w") as log,
    ):
        site, crds = Site(server, audit), sample / "manifests/crd.yaml"
        # Before the garbage collector starts, which looks for new kinds only every 30 s. Old servers drop the CEL rule.
        site.kubectl("apply", "--validate=false", "-f", crds)
        site.kubectl("wait", "--for=condition=Established", "-f", crds)
        with started(*controller_manager(server, "garbagecollector,namespace"), stdout=log, stderr=log):
            installed = Installed(site, sample, "--leader-election", "single", edit=without_crds)
            # A free Lease saves the initial wait for a possible holder.
            meta = {"name": installed.name, "namespace": installed.namespace}
            lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": meta}
            site.kubectl("apply", "-f", "-", text=yaml.safe_dump(lease))
            yield installed


class Scenario:
    """Drive a tenant's namespace, its ProviderConfig, a namespace for copies, and the replicas."""

    def __init__(self, installed, api, storage, folder):
        self.installed, self.api, self.storage, self.folder = installed, api, storage, folder
        self.kubeconfig = installed.site.account(installed.namespace, installed.name, folder)
        self.logs = []
        self.tenant, self.copies = unique("tenant"), unique("copies")
        self.buckets = f"{GROUP}/namespaces/{self.tenant}/buckets"
        self.provider = f"{GROUP}/providerconfigs/{self.tenant}"
        for name in (self.tenant, self.copies):
            api.post("/api/v1/namespaces", {"metadata": {"name": name}}).ok(201)
        secret = {"metadata": {"name": "credentials"}, "stringData": {"apiKey": API_KEY}}
        api.post(self.secrets(self.tenant), secret).ok(201)
        spec = {"credentials": {"namespace": self.tenant, "name": "credentials"}, "copyNamespaces": [self.copies]}
        api.post(f"{GROUP}/providerconfigs", manifest("ProviderConfig", self.tenant, spec)).ok(201)

    @contextlib.contextmanager
    def replicas(self):
        """Run two replicas, and yield the leader's process once the other one stands by."""
        with contextlib.ExitStack() as stack:
            processes = {}
            for _ in range(2):
                self.logs.append(log := self.folder / f"replica-{len(self.logs)}.log")
                replica = at_work(self.installed.deployment, self.installed.folder, self.kubeconfig, log)
                with mock.patch.dict(os.environ, POD_NAME=log.stem):
                    processes[log] = stack.enter_context(replica)
            (leader,) = eventually(lambda: [log for log in processes if "Acquired leader lease" in log.read_text()], 60)
            (standby,) = processes.keys() - {leader}
            eventually(lambda: "Waiting for leader lease" in standby.read_text(), 60)
            yield processes[leader]

    def secrets(self, namespace):
        return f"/api/v1/namespaces/{namespace}/secrets"

    def copy(self, name):
        return f"{self.secrets(self.copies)}/{name}-bucket"

    def get(self, path):
        response = self.api.get(path)
        return None if response.status == 404 else response.ok()

    def names(self, path):
        return {one["metadata"]["name"] for one in self.get(path)["items"]}

    def add(self, name):
        spec = {"provider": self.tenant, "copyTo": [self.copies]}
        self.api.post(self.buckets, manifest("Bucket", name, spec)).ok(201)

    def status(self, name):
        return self.get(f"{self.buckets}/{name}").get("status", {})

    def wait(self, name, reason="Available"):
        """Wait for the reason of a Bucket's only condition, and return its status."""
        eventually(lambda: [one["reason"] for one in self.status(name).get("conditions", [])] == [reason], 60)
        return self.status(name)

    def stored(self):
        """Return the IDs of the buckets in the service."""
        return [one["id"] for one in self.storage.get("/buckets").ok(200)]


def manifest(kind, name, spec):
    return {"apiVersion": "example.com/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


@pytest.fixture
def s(installed, tmp_path, monkeypatch):
    """Yield a scenario with an empty service. Afterwards, check that the operator's RBAC rules were sufficient."""
    server = installed.site.server
    command = [sys.executable, installed.folder / "service.py", "--port=0", "--rate=1000", f"--delay={DELAY}"]
    with started(*command, stdout=subprocess.PIPE, text=True) as service:
        monkeypatch.setenv("STORAGE_URL", url := service.stdout.readline().strip())
        with (
            contextlib.closing(Api(server.url, server.token, server.certificate)) as api,
            contextlib.closing(Api(url, API_KEY)) as storage,
        ):
            yield (scenario := Scenario(installed, api, storage, tmp_path))
            # The next test's service would not have their buckets.
            api.delete(scenario.buckets).ok()
    print(logs := "\n".join(f"{log.name}:\n{log.read_text()}" for log in scenario.logs))
    assert [
        line for line in logs.splitlines() if re.search(r" 403\b|[Ff]orbidden", line) and TERMINATING not in line
    ] == []
    decisions = {one.get("annotations", {}).get("authorization.k8s.io/decision") for one in installed.requests}
    assert "allow" in decisions and "forbid" not in decisions


@pytest.mark.rule("24.4")
def test_a_leader_that_is_killed_during_a_creation_leaves_one_bucket(s):
    with s.replicas() as leader:
        s.add("photos")
        created = eventually(s.stored)
        leader.kill()
        leader.wait()
        assert "id" not in s.status("photos")
        assert [s.wait("photos")["id"]] == s.stored() == created


@pytest.mark.rule("13.24", "13.25", "13.29")
def test_deleting_the_namespace_with_the_credentials_leaves_nothing(s):
    with s.replicas():
        s.add("photos")
        assert [s.wait("photos")["id"]] == s.stored() and s.get(s.copy("photos"))
        s.api.delete(s.provider).ok()
        s.api.delete(f"/api/v1/namespaces/{s.tenant}").ok()
        eventually(lambda: not s.get(f"/api/v1/namespaces/{s.tenant}"), 60)
        assert s.stored() == []
        assert not s.get(s.provider) and not s.names(s.secrets(s.copies))
        assert not s.names(s.buckets) and not s.names(s.secrets(s.tenant))


@pytest.mark.rule("13.29")
def test_only_an_orphan_deletion_keeps_the_copies(s):
    def delete(operator):
        for policy in POLICIES:
            s.api.delete(f"{s.buckets}/{operator}-{policy.lower()}", {"propagationPolicy": policy}).ok()

    names = {operator: {f"{operator}-{policy.lower()}" for policy in POLICIES} for operator in ("up", "down")}
    with s.replicas():
        for name in names["up"] | names["down"]:
            s.add(name)
        assert {s.wait(name)["id"] for name in names["up"] | names["down"]} == set(s.stored())
        delete("up")
        eventually(lambda: s.names(s.buckets) == names["down"])
    delete("down")
    # Once the garbage collector has removed its finalizers, a Bucket no longer shows how it was deleted.
    theirs = {"orphan", "foregroundDeletion"}
    eventually(lambda: not any(theirs & set(one["metadata"]["finalizers"]) for one in s.get(s.buckets)["items"]))
    assert len(s.stored()) == 3 and len(s.names(s.secrets(s.copies))) == 4
    with s.replicas():
        eventually(lambda: not s.names(s.buckets))
    kept = {"up-orphan-bucket", "down-orphan-bucket"}
    assert s.names(s.secrets(s.copies)) == kept
    assert s.stored() == []
    eventually(lambda: s.names(s.secrets(s.tenant)) == {"credentials", *kept})
    eventually(lambda: not s.names(f"/apis/apps/v1/namespaces/{s.tenant}/controllerrevisions"))


@pytest.mark.rule("7.30", "13.27")
def test_a_copy_is_repaired_and_an_imitation_is_left_alone(s):
    with s.replicas():
        s.add("photos")
        s.wait("photos")
        copy = s.get(s.copy("photos"))
        s.api.patch(s.copy("photos"), {"stringData": {"id": "edited"}}).ok()
        eventually(lambda: s.get(s.copy("photos"))["data"] == copy["data"])
        assert [base64.b64decode(copy["data"]["id"]).decode()] == s.stored()

        def imitate(name, *parts):
            marks = {part: copy["metadata"][part] for part in parts}
            body = {"metadata": {"name": name, **marks}, "stringData": {"id": "theirs"}}
            return s.api.post(s.secrets(s.copies), body).ok(201)

        # One has another name, and is there while the copy is pruned. The other then takes the copy's place.
        imitations = [imitate("other", "labels", "annotations")]
        s.api.patch(f"{s.buckets}/photos", {"spec": {"copyTo": []}}).ok()
        eventually(lambda: not s.get(s.copy("photos")))
        imitations.append(imitate("photos-bucket", "labels"))  # with the annotations, it would be a restored child
        s.api.patch(f"{s.buckets}/photos", {"spec": {"copyTo": [s.copies]}}).ok()
        assert "AlreadyOwned" in s.wait("photos", "ReconcileFailed")["conditions"][0]["message"]
        s.api.delete(f"{s.buckets}/photos").ok()
        eventually(lambda: not s.names(s.buckets))
    assert [s.get(f"{s.secrets(s.copies)}/{one['metadata']['name']}") for one in imitations] == imitations
    assert s.stored() == []
