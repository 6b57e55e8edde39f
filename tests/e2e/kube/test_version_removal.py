"""Test the manual's migration of stored objects, before and after their old API version is removed."""

import contextlib
import json
import subprocess
import sys
from unittest import mock

import pytest

from opkit.testing import KubeServer
from tests.e2e.requirements import controller_manager
from tests.support import ROOT
from tests.support.client import Api, eventually
from tests.support.internals import permissive_crd

from .installation import Site
from .migration import migrate_objects

pytestmark = pytest.mark.full

HANDLERS = """
import opkit

@opkit.startup()
def configure(settings):
    settings.name = "shops"

@opkit.reconcile("configmaps", label_selector="GROUP", owns=["shops.VERSION.GROUP"])
async def owner(cluster):
    await cluster.sync([{"apiVersion": "GROUP/VERSION", "kind": "Shop", "metadata": {"name": "child"}, "spec": SPEC}])

@opkit.reconcile("shops.VERSION.GROUP")
def shop(patch):
    patch.status["phase"] = "Running"
"""


class Shops:
    """Manage the Shop CRD of one API group, and its objects."""

    def __init__(self, site, group, scope="Namespaced"):
        self.site = site
        self.group = group
        self.scope = scope

    def define(self, *versions):
        """Install the CRD, with the last of these versions as the storage version."""
        crd = permissive_crd("shops", "Shop", self.group)
        template = crd["spec"]["versions"][0] | {"subresources": {"status": {}}}
        crd["spec"]["versions"] = [template | {"name": name, "storage": name == versions[-1]} for name in versions]
        crd["spec"]["scope"] = self.scope
        self.site.kubectl("apply", "-f", "-", text=json.dumps(crd))
        server = self.site.server
        wanted = {name: 200 if name in versions else 404 for name in ("v1alpha1", "v1")}
        with contextlib.closing(Api(server.url, server.token, server.certificate)) as api:
            eventually(lambda: {name: api.get(f"/apis/{self.group}/{name}/shops").status for name in wanted} == wanted)
        self.site.kubectl("api-resources")  # refreshes kubectl's discovery cache

    def remove_old_version(self):
        patch = json.dumps({"status": {"storedVersions": ["v1"]}})
        self.site.kubectl("patch", "crd", f"shops.{self.group}", "--subresource=status", "--type=merge", "-p", patch)
        self.define("v1")

    def apply(self, version, name, spec, *options):
        body = {"apiVersion": f"{self.group}/{version}", "kind": "Shop", "metadata": {"name": name}, "spec": spec}
        self.site.kubectl("apply", "--validate=false", *options, "-f", "-", text=json.dumps(body))

    def write_with_each_client(self, version, spec, folder):
        self.apply(version, "client-side", spec)
        self.apply(version, "server-side", spec, "--server-side", "--field-manager=gitops")
        source = HANDLERS.replace("GROUP", self.group).replace("VERSION", version).replace("SPEC", repr(spec))
        (folder / "handlers.py").write_text(source)
        options = ["--until-idle", "--kubeconfig", self.site.server.kubeconfig]
        subprocess.run([sys.executable, "-m", "opkit", "run", folder / "handlers.py", *options], check=True, timeout=90)

    def stored(self):
        return json.loads(self.site.kubectl("get", "--raw", f"/apis/{self.group}/v1/shops"))["items"]


@pytest.fixture(scope="module")
def site(kube_assets):
    with KubeServer(options=["--enable-aggregator-routing"]) as server:
        yield Site(server)


@pytest.mark.parametrize("moment", ["before", "after"])
def test_each_client_still_applies_and_removes_a_dropped_field(site, tmp_path, moment):
    shops = Shops(site, f"{moment}.test")
    site.kubectl("create", "configmap", moment)
    site.kubectl("label", "configmap", moment, f"{shops.group}=")
    shops.define("v1alpha1")
    shops.write_with_each_client("v1alpha1", {"size": 1, "dropped": True}, tmp_path)
    shops.define("v1alpha1", "v1")
    if moment == "after":
        site.kubectl("label", "shops.after.test", "--all", "stored=v1")  # leaves the old entries of managedFields
        shops.remove_old_version()
        message = "request to convert CR to an invalid group/version: "
        assert message in (ROOT / "docs/operations/troubleshooting.md").read_text()
        with pytest.raises(AssertionError, match=f"{message}after.test/v1alpha1"):
            shops.apply("v1", "server-side", {"size": 2}, "--server-side", "--field-manager=gitops")
    assert migrate_objects(site, shops.group) == ""
    if moment == "before":
        shops.remove_old_version()
    shops.write_with_each_client("v1", {"size": 2}, tmp_path)
    assert [shop["spec"] for shop in shops.stored()] == [{"size": 2}] * 3


def test_migration_keeps_a_concurrent_write_and_the_fields_that_a_manager_owns_in_both_versions(site):
    shops = Shops(site, "concurrent.test", "Cluster")
    shops.define("v1alpha1", "v1")
    shops.apply("v1alpha1", "a", {"size": 1})
    site.kubectl("label", "shops.v1alpha1.concurrent.test", "a", "early=")
    errors = migrate_objects(site, shops.group, after_read="kubectl label shops.v1.concurrent.test a late=")
    assert "the object has been modified" in errors
    assert migrate_objects(site, shops.group) == ""
    meta = shops.stored()[0]["metadata"]
    assert meta["labels"] == {"early": "", "late": ""}
    assert {entry["apiVersion"] for entry in meta["managedFields"]} == {"concurrent.test/v1"}
    (entry,) = (entry for entry in meta["managedFields"] if entry["manager"] == "kubectl-label")
    assert entry["fieldsV1"]["f:metadata"]["f:labels"].keys() >= {"f:early", "f:late"}


@contextlib.contextmanager
def collecting_garbage(site, log):
    command = controller_manager(site.server, "garbagecollector")
    with log.open("w") as file, subprocess.Popen(command, stdout=file, stderr=file) as collector:
        try:
            yield
        finally:
            collector.kill()


def test_migration_lets_the_garbage_collector_delete_each_child(site, tmp_path):
    def create(api_version, kind, name, namespace, *references, verb=("create",)):
        meta = {"name": name, "namespace": namespace, "ownerReferences": references}
        body = {"apiVersion": api_version, "kind": kind, "metadata": meta}
        site.kubectl(*verb, "--field-manager=operator", "--validate=false", "-f", "-", text=json.dumps(body))
        return f"{kind}.{api_version.rpartition('/')[0]}".rstrip("."), name, "-n", namespace or "default"

    def metadata(child):
        meta = json.loads(site.kubectl("get", *child, "-o", "json", "--show-managed-fields"))["metadata"]
        return meta | {"managedFields": [entry | {"time": None} for entry in meta["managedFields"]]}

    def exists(child):
        return bool(site.kubectl("get", *child, "--ignore-not-found"))

    shops = Shops(site, "owners.test", "Cluster")
    shops.define("v1alpha1", "v1")
    site.kubectl("create", "namespace", "other")
    for name in ("deleted", "kept"):
        shops.apply("v1alpha1", name, {})
    deleted, kept = (
        {"apiVersion": "owners.test/v1alpha1", "kind": "Shop", "name": meta["name"], "uid": meta["uid"]}
        for meta in (shop["metadata"] for shop in shops.stored())
    )
    deleted |= {"controller": True, "blockOwnerDeletion": True}
    stall, late = ({**kept, "kind": "Stall", "name": "a stall", "uid": uid} for uid in "01")
    children = [
        create("v1", "ConfigMap", "applied", "default", deleted, verb=("apply", "--server-side")),
        create("v1", "Secret", "created", "other", deleted),
        create("rbac.authorization.k8s.io/v1", "ClusterRole", "a role", None, deleted),
        create("owners.test/v1", "Shop", "custom", None, deleted),
    ]
    shared = create("v1", "ConfigMap", "shared", "default", stall, kept)
    before = [metadata(child) for child in children]

    add_owner = json.dumps([{"op": "add", "path": "/metadata/ownerReferences/0", "value": late}])
    interfere = f"""[ "$name" != shared ] || kubectl patch configmap shared --type json -p '{add_owner}'"""
    assert "the object has been modified" in migrate_objects(site, shops.group, after_read=interfere)
    shops.remove_old_version()
    new = {"apiVersion": "owners.test/v1"}
    for child, old in zip(children, before, strict=True):
        assert metadata(child) == old | {"ownerReferences": [deleted | new], "resourceVersion": mock.ANY}

    missed = create("v1", "ConfigMap", "missed", "default", deleted)
    site.kubectl("delete", "shops.owners.test", "deleted")
    # A collector that was already running would remember the old version for up to 30 s.
    with collecting_garbage(site, tmp_path / "log"):
        eventually(lambda: not any(map(exists, children)), 120)
        assert exists(missed)
        migrate_objects(site, shops.group)  # its second patch may find the child deleted
        eventually(lambda: not exists(missed), 120)
    assert metadata(shared)["ownerReferences"] == [late, stall, kept | new]
