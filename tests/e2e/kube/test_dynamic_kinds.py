"""Test `owns="*"` and `@opkit.references("*")` with a limited role and the real garbage collector."""

import contextlib
import datetime
import json
import time

import pytest

from tests.support.client import Api, eventually, unique
from tests.support.internals import permissive_crd

from .audit import Audit, refused
from .collector import server_with_collector
from .conftest import GROUP, Things
from .installation import Installed, Site
from .migration import migrate_objects

pytestmark = pytest.mark.xdist_group("dynamic kinds")

HANDLERS = f"""
from typing import Any

import opkit


@opkit.startup()
def configure(settings):
    settings.name = "bundler"

@opkit.reconcile("things.v1.{GROUP}", owns="*", cross_namespace=True)
async def install(spec, meta, cluster, patch):
    await cluster.sync(spec["objects"])
    patch.status["synced"] = meta["generation"]

@opkit.resource("example.com", "v1", "pointers")
class Pointer(opkit.Object):
    spec: dict[str, Any]
    status: dict[str, Any]

@opkit.references("*", of=Pointer)
def target(spec):
    return spec["targetRef"]

@opkit.reconcile(Pointer)
def follow(spec, secondary, patch):
    ref = spec["targetRef"]
    found = secondary((ref["apiVersion"], ref["kind"]), ref["name"])
    patch.status["color"] = found.labels["color"] if found else "missing"
"""

RECORD = "opkit/kinds-bundler"
RBAC = "rbac.authorization.k8s.io"
PERMITTED = {
    "": ["configmaps", "serviceaccounts"],
    "scheduling.k8s.io": ["priorityclasses"],
    "apiextensions.k8s.io": ["customresourcedefinitions"],
    **{f"{name}.test": ["shops"] for name in ("bundled", "upgraded", "late", "target")},
}


def manifest(api_version, kind, name, namespace=None, **fields):
    meta = {"name": name, "labels": {"color": "red"}, **({"namespace": namespace} if namespace else {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": meta, **fields}


def core(kind, name="a", namespace=None):
    return manifest("v1", kind, name, namespace)


def shop(api_version, name="a", **spec):
    return manifest(api_version, "Shop", name, spec=spec)


def priority_class(name):
    return manifest("scheduling.k8s.io/v1", "PriorityClass", name, value=1)


def shop_crd(group, *versions):
    """Return the CRD of Shops, with the last of these versions as the storage version."""
    crd = permissive_crd("shops", "Shop", group)
    (template,) = crd["spec"]["versions"]
    crd["spec"]["versions"] = [template | {"name": name, "storage": name == versions[-1]} for name in versions]
    return crd


class Installation(Installed):
    """Install the operator with its generated RBAC and a role for the kinds in `PERMITTED`."""

    def __init__(self, site, api, folder):
        (folder / "handlers.py").write_text(HANDLERS)
        # A new leader lists its objects again, which would hide a needless list.
        super().__init__(site, folder, "--name", "bundler", "--operator-namespace", "ops", "--leader-election", "none")
        self.api = api
        site.kubectl("wait", "--for=condition=Established", "crd/pointers.example.com")
        self.permit("children", PERMITTED)

    def permit(self, name, resources_by_group):
        verbs = ["create", "delete", "get", "list", "patch", "watch"]
        rules = [{"apiGroups": [group], "resources": one, "verbs": verbs} for group, one in resources_by_group.items()]
        self.api.post(f"/apis/{RBAC}/v1/clusterroles", {"metadata": {"name": name}, "rules": rules}).ok(201)
        binding = {
            "metadata": {"name": name},
            "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": name},
            "subjects": [{"kind": "ServiceAccount", "name": self.name, "namespace": self.namespace}],
        }
        self.api.post(f"/apis/{RBAC}/v1/clusterrolebindings", binding).ok(201)


class Tenant:
    """Manage the owners and children in a new namespace."""

    def __init__(self, installation, folder):
        self.installation = installation
        self.api = installation.api
        self.folder = folder
        self.namespace, self.elsewhere = unique("home"), unique("elsewhere")
        for name in (self.namespace, self.elsewhere):
            self.api.post("/api/v1/namespaces", {"metadata": {"name": name}}).ok(201)
        self.things = Things(self.api, self.namespace)

    def operator(self):
        return self.installation.at_work(self.folder)

    def path(self, child):
        """Return the URL path of a manifest's object."""
        version, kind, meta = child["apiVersion"], child["kind"].lower(), child["metadata"]
        root = f"/apis/{version}" if "/" in version else f"/api/{version}"
        if kind not in ("priorityclass", "customresourcedefinition"):
            root += f"/namespaces/{meta.get('namespace', self.namespace)}"
        return f"{root}/{kind}{'es' if kind.endswith('s') else 's'}/{meta['name']}"

    def create(self, child):
        return self.api.post(self.path(child).rpartition("/")[0], child).ok(201)

    def meta(self, child):
        """Return the stored metadata of a manifest's object, or an empty dict if there is none."""
        response = self.api.get(self.path(child))
        return {} if response.status == 404 else response.ok(200)["metadata"]

    def paint(self, child, color):
        self.api.patch(self.path(child), {"metadata": {"labels": {"color": color}}}).ok(200)

    def declare(self, *children, owner="a"):
        if self.things.exists(owner):
            self.things.patch(owner, {"spec": {"objects": children}})
        else:
            self.things.create(owner, {"objects": children})

    def is_synced(self, owner="a"):
        thing = self.things.get(owner)
        return thing.get("status", {}).get("synced") == thing["metadata"]["generation"]

    def sync(self, *children, owner="a"):
        self.declare(*children, owner=owner)
        eventually(lambda: self.is_synced(owner))

    def record(self, owner="a"):
        return self.things.get(owner)["metadata"].get("annotations", {}).get(RECORD)

    def check_repair(self, child):
        """Assert that the operator reverts an edit and a deletion of a child."""
        self.paint(child, "blue")
        eventually(lambda: self.meta(child)["labels"]["color"] == "red")
        uid = self.meta(child)["uid"]
        self.api.delete(self.path(child)).ok(200)
        eventually(lambda: self.meta(child).get("uid", uid) != uid)

    def warnings(self):
        """Return the operator's log entries with the level WARNING or higher."""
        lines = (self.folder / "log").read_text().rpartition("\n")[0].splitlines()
        return [entry for entry in map(json.loads, lines) if entry["severity"] not in ("debug", "info")]

    def failures(self):
        """Return the messages of errors, and of warnings about an object, such as a failed run."""
        return [entry["message"] for entry in self.warnings() if entry["severity"] != "warn" or "object" in entry]


@contextlib.contextmanager
def install(folder):
    audit = Audit(folder)
    with server_with_collector(folder, *audit.options) as (server, api):
        yield Installation(Site(server, audit), api, folder)


@pytest.fixture(scope="module")
def installation(kube_assets, tmp_path_factory):
    with install(tmp_path_factory.mktemp("installation")) as installed:
        yield installed


@pytest.fixture
def tenant(installation, tmp_path):
    tenant = Tenant(installation, tmp_path)
    yield tenant
    # The next test's operator watches all namespaces.
    tenant.api.delete(f"/apis/example.com/v1/namespaces/{tenant.namespace}/pointers").ok(200)
    for thing in tenant.api.delete(tenant.things.path).ok(200)["items"]:
        tenant.api.patch(f"{tenant.things.path}/{thing['metadata']['name']}", {"metadata": {"finalizers": None}})


@pytest.mark.rule("13.36", "13.37")
def test_children_are_repaired_and_a_kind_that_is_dropped_after_a_kill_is_pruned(tenant):
    kept, dropped = core("ConfigMap"), [core("ServiceAccount"), priority_class(tenant.namespace)]
    with tenant.operator() as process:
        tenant.sync(kept, *dropped)
        assert tenant.record() == "configmaps priorityclasses.scheduling.k8s.io serviceaccounts"
        for child in (kept, *dropped):
            tenant.check_repair(child)
        assert tenant.failures() == []
        process.kill()
        process.wait()
    before = tenant.meta(kept)
    tenant.declare(kept)
    with tenant.operator():
        eventually(lambda: not any(map(tenant.meta, dropped)))
        eventually(lambda: tenant.record() == "configmaps")
        assert tenant.meta(kept) == before
        tenant.check_repair(kept)
    assert tenant.failures() == []


@pytest.mark.full
@pytest.mark.rule("13.39")
def test_a_forbidden_kind_fails_only_its_owner_until_a_role_is_bound(tenant):
    secret = core("Secret")
    with tenant.operator() as process:
        (liveness,) = (word.partition("=")[2] for word in process.args if word.startswith("--liveness="))
        tenant.declare(secret)
        eventually(tenant.failures)
        tenant.sync(core("ConfigMap"), owner="b")
        tenant.check_repair(core("ConfigMap"))
        with contextlib.closing(Api(liveness, "")) as probes:
            assert [probes.get(path).status for path in ("/healthz", "/readyz")] == [200, 200]
        assert (tenant.is_synced(), tenant.record(), tenant.meta(secret)) == (False, None, {})
        assert all("secrets" in line and "forbidden" in line for line in tenant.failures())

        tenant.installation.permit("later", {"": ["secrets"]})
        eventually(tenant.is_synced)
        assert tenant.record() == "secrets"
        tenant.check_repair(secret)


@pytest.mark.full
def test_a_crd_and_its_object_are_synced_without_a_failed_run(tenant):
    child = shop("bundled.test/v1")
    with tenant.operator():
        tenant.sync(shop_crd("bundled.test", "v1"), child)
        assert tenant.record() == "customresourcedefinitions.apiextensions.k8s.io shops.bundled.test"
        tenant.check_repair(child)
    assert tenant.failures() == []


@pytest.mark.full
def test_children_are_repaired_and_pruned_after_their_old_version_is_removed(tenant):
    group, api = "upgraded.test", tenant.api
    crd = tenant.path(shop_crd(group, "v1"))

    def serve(*versions):
        api.patch(crd, shop_crd(group, *versions)).ok(200)
        wanted = {name: 200 if name in versions else 404 for name in ("v1alpha1", "v1")}
        eventually(lambda: {name: api.get(f"/apis/{group}/{name}/shops").status for name in wanted} == wanted)

    tenant.create(shop_crd(group, "v1alpha1"))
    serve("v1alpha1")
    kept, dropped = (shop(f"{group}/v1", name) for name in "ab")
    with tenant.operator():
        tenant.sync(*(shop(f"{group}/v1alpha1", name) for name in "ab"))
        serve("v1alpha1", "v1")
        uid = tenant.meta(kept)["uid"]
        tenant.sync(kept, dropped)
        assert migrate_objects(tenant.installation.site, group) == ""
        api.patch(f"{crd}/status", {"status": {"storedVersions": ["v1"]}}).ok(200)
        serve("v1")
        assert tenant.meta(kept)["uid"] == uid
        tenant.check_repair(kept)
        assert tenant.record() == f"shops.{group}"
        tenant.sync(kept)
        assert not tenant.meta(dropped)
        tenant.sync()
        assert not tenant.meta(kept)
        eventually(lambda: tenant.record() is None)
    assert tenant.failures() == []


@pytest.mark.full
def test_an_owner_is_reconciled_once_a_missing_crd_is_installed(tenant):
    child = shop("late.test/v1")
    with tenant.operator():
        tenant.declare(child)
        eventually(tenant.failures)
        assert tenant.record() is None
        tenant.create(shop_crd("late.test", "v1"))
        eventually(tenant.is_synced)
        assert tenant.record() == "shops.late.test"
        tenant.check_repair(child)


@pytest.mark.full
def test_a_target_ref_is_followed_to_each_kind(tenant):
    pointer = manifest("example.com/v1", "Pointer", "a", spec={})
    path = tenant.path(pointer)

    def point_at(target):
        return {
            "targetRef": {key: target[key] for key in ("apiVersion", "kind")} | {"name": target["metadata"]["name"]}
        }

    def expect(color):
        eventually(lambda: tenant.api.get(path).ok(200).get("status", {}).get("color") == color)

    tenant.create(shop_crd("target.test", "v1"))
    targets = [core("ConfigMap"), priority_class(tenant.namespace), shop("target.test/v1")]
    tenant.create(pointer | {"spec": point_at(targets[0])})
    with tenant.operator():
        expect("missing")
        for target in targets:
            tenant.create(target)
            tenant.api.patch(path, {"spec": point_at(target)}).ok(200)
            expect("red")
            tenant.paint(target, "blue")
            expect("blue")
            tenant.api.delete(tenant.path(target)).ok(200)
            expect("missing")
    assert tenant.failures() == []


@pytest.mark.full
@pytest.mark.parametrize("is_running", [True, False], ids=["running", "stopped"])
def test_only_an_orphan_deletion_keeps_the_children(tenant, is_running):
    children = {
        policy: [
            core("ConfigMap", policy),
            core("ServiceAccount", policy, tenant.elsewhere),
            priority_class(f"{tenant.namespace}-{policy}"),
        ]
        for policy in ("orphan", "background", "foreground")
    }
    with contextlib.ExitStack() as stack:
        stack.enter_context(tenant.operator())
        for policy, listed in children.items():
            tenant.sync(*listed, owner=policy)
        uids = [tenant.meta(child)["uid"] for child in children["orphan"]]
        if not is_running:
            stack.close()
        for policy in children:
            tenant.api.delete(f"{tenant.things.path}/{policy}", {"propagationPolicy": policy.title()}).ok()
        if not is_running:
            eventually(lambda: "orphan" not in tenant.things.get("orphan")["metadata"]["finalizers"], 60)
            stack.enter_context(tenant.operator())
        eventually(lambda: not any(map(tenant.things.exists, children)), 60)
        eventually(lambda: not any(map(tenant.meta, children["background"] + children["foreground"])), 60)
    orphans = [tenant.meta(child) for child in children["orphan"]]
    assert [meta.get("uid") for meta in orphans] == uids
    assert not any(meta.keys() & {"ownerReferences", "deletionTimestamp"} for meta in orphans)
    assert tenant.failures() == []


@pytest.mark.full
def test_a_new_kind_lists_neither_the_other_kinds_nor_the_crds_again(tenant):
    def resources(verb):
        requests = [one for one in tenant.installation.requests if one["requestReceivedTimestamp"] > start]
        # Old servers log a watch only when it ends.
        ended = [one for one in requests if (one["stage"], one["responseStatus"]["code"]) == ("ResponseComplete", 200)]
        return sorted(one["objectRef"]["resource"] for one in ended if one["verb"] == verb)

    start = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    with tenant.operator():
        tenant.sync(core("ConfigMap"))
        tenant.check_repair(core("ConfigMap"))
        tenant.sync(core("ConfigMap"), core("ServiceAccount"))
        tenant.sync(core("ServiceAccount", "b"), owner="b")
        tenant.check_repair(core("ServiceAccount"))
        time.sleep(1)  # for a late list
    kinds = ["configmaps", "controllerrevisions", "customresourcedefinitions", "pointers", "serviceaccounts", "things"]
    assert resources("list") == kinds
    eventually(lambda: set(resources("watch")) == set(kinds))
    assert resources("watch") == kinds


@pytest.mark.full
def test_the_operator_is_removed_alone_and_then_with_everything(kube_assets, tmp_path_factory, tmp_path):
    with install(tmp_path_factory.mktemp("installation")) as installation:
        tenant, kubectl = Tenant(installation, tmp_path), installation.site.kubectl
        workload = [one for one in installation.objects if one["kind"] not in ("Namespace", "CustomResourceDefinition")]
        text = "\n".join(map(json.dumps, workload))
        children = [core("ConfigMap"), core("ServiceAccount", "a", tenant.elsewhere), priority_class("a")]
        with tenant.operator():
            tenant.sync(*children)
        before = list(map(tenant.meta, children))
        kubectl("delete", "-f", "-", text=text)
        kubectl("apply", "-f", "-", text=text)
        with tenant.operator():
            tenant.sync(*reversed(children))
            assert list(map(tenant.meta, children)) == before
            kubectl("delete", "things", "--all", "--all-namespaces", "--timeout=30s")
        kubectl("delete", "-f", "-", text=text)
        kubectl("delete", "crds", "--all", "--timeout=30s")
        eventually(lambda: not any(map(tenant.meta, children)), 60)
        eventually(lambda: kubectl("get", "controllerrevisions", "--all-namespaces", "-o", "name") == "", 60)
        assert tenant.warnings() == []
        assert refused(installation.requests) == []
