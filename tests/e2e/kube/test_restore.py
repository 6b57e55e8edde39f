"""Export an owner and its children with kubectl, and restore them on a real server with the garbage collector."""

import contextlib
import secrets

import pytest
import yaml

import opkit
from tests.e2e.requirements import kube_version
from tests.support.client import eventually, unique
from tests.support.lagging_proxy import LaggingProxy

from .collector import server_with_collector
from .conftest import GROUP, Running, Things
from .installation import Site

OWNS = ["deployments.apps", "services", "persistentvolumeclaims", "secrets", "configmaps"]
ANCHORS = "controllerrevisions.apps"
OWNED = ("web", "endpoint", "data")


def extras_of(*names):
    """Return the extras that the server can remove. On Kubernetes 1.20, no apply can remove a probe."""
    return [name for name in names if kube_version() != "1.20" or not name.endswith("Probe")]


def manifest(kind, name, **fields):
    version = "apps/v1" if kind == "Deployment" else "v1"
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def children_of(spec):
    """Return the children of a Thing. Each of its `extras` adds a probe or a port, and a key in the other namespace."""
    extras = spec["extras"]
    labels = {"app": "web"}
    probes = {name: {"httpGet": {"path": "/healthz", "port": 80}} for name in extras if name.endswith("Probe")}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": "web:1", **probes}]}}
    numbers = {"http": 80, "metrics": 81, "admin": 82}
    ports = [{"name": name, "port": numbers[name], "protocol": "TCP"} for name in ["http", *extras] if name in numbers]
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    mirror = manifest("ConfigMap", "mirror", data=dict.fromkeys(["http", *extras], "on"))
    mirror["metadata"]["namespace"] = spec["mirrorNamespace"]
    return [
        manifest("Deployment", "web", spec={"selector": {"matchLabels": labels}, "template": template}),
        manifest("Service", "endpoint", spec={"selector": labels, "ports": ports}),
        manifest("PersistentVolumeClaim", "data", spec=claim),
        manifest("PersistentVolumeClaim", "released", spec=claim),
        opkit.retain(opkit.create_only(manifest("Secret", "password", stringData={"key": secrets.token_hex()}))),
        mirror,
    ]


class Scenario:
    """Drive one Thing, its children in two namespaces, and their operator."""

    def __init__(self, server, api, monkeypatch):
        self.site = Site(server)
        self.api = api
        self.monkeypatch = monkeypatch
        self.namespaces = [unique("owner"), unique("mirror")]
        self.things = Things(api, self.namespaces[0])
        for namespace in self.namespaces:
            api.post("/api/v1/namespaces", {"metadata": {"name": namespace}}).ok(201)

    @contextlib.contextmanager
    def operator(self, installation, kubeconfig=None):
        """Run the operator from its first successful reconcile, and check that no run fails."""
        registry = opkit.Registry()

        @opkit.reconcile(GROUP, "v1", "things", owns=OWNS, cross_namespace=True, registry=registry)
        async def reconcile(spec, cluster):
            await cluster.sync(children_of(spec))

        self.monkeypatch.setenv("OPKIT_INSTALLATION", installation)
        with Running(registry, kubeconfig or self.site.server.kubeconfig, None, self.namespaces) as running:
            eventually(lambda: running.watcher.ended("reconcile"))
            running.quiet(0.3)
            yield running
        assert [call.error for call in running.watcher.calls if call.error] == []

    def path(self, resource, namespace=None):
        plural, _, group = resource.partition(".")
        root = f"/apis/{group}/v1" if group else "/api/v1"
        return f"{root}/namespaces/{namespace or self.things.namespace}/{plural}"

    def stored(self, resources=OWNS):
        """Return the objects of these resources by name, except for terminating ones."""
        paths = [self.path(resource, namespace) for resource in resources for namespace in self.namespaces]
        bodies = [body for path in paths for body in self.api.get(path).ok()["items"]]
        return {body["metadata"]["name"]: body for body in bodies if "deletionTimestamp" not in body["metadata"]}

    def export(self, *options):
        """Return the children, the anchor and the owner, as kubectl prints them."""
        resources = ",".join([*OWNS, ANCHORS, "things"])
        bodies = yaml.safe_load(self.site.kubectl("get", resources, "-A", "-o", "yaml", *options))["items"]
        return [body for body in bodies if body["metadata"]["namespace"] in self.namespaces]

    def lose_everything(self):
        for resource in [*OWNS, ANCHORS, f"things.{GROUP}"]:
            for name, body in self.stored([resource]).items():
                path = f"{self.path(resource, body['metadata']['namespace'])}/{name}"
                self.api.patch(path, {"metadata": {"finalizers": None}}).ok()
                self.api.delete(path).ok()

    def restore(self, backup, command):
        for body in backup:
            for field in ("uid", "resourceVersion", "creationTimestamp", "ownerReferences"):
                body["metadata"].pop(field, None)
        self.site.kubectl(*command.split(), "--validate=false", "-f", "-", text=yaml.safe_dump_all(backup))


@pytest.fixture(scope="module")
def site(kube_assets, tmp_path_factory):
    with server_with_collector(tmp_path_factory.mktemp("collector")) as started:
        yield started


@pytest.fixture
def scenario(site, monkeypatch):
    """Return a converged scenario with one released child and two manually added fields. The operator is stopped."""
    scenario = Scenario(*site, monkeypatch)
    extras = extras_of("readinessProbe", "livenessProbe", "metrics", "admin")
    scenario.things.create("shop", {"extras": extras, "mirrorNamespace": scenario.namespaces[1]})
    with scenario.operator("old"):
        edits = {
            f"{scenario.path('deployments.apps')}/web": {"spec": {"minReadySeconds": 7}},
            f"{scenario.path('configmaps', scenario.namespaces[1])}/mirror": {"data": {"manual": "on"}},
            f"{scenario.path('persistentvolumeclaims')}/released": {"metadata": {"ownerReferences": None}},
        }
        for path, patch in edits.items():
            scenario.api.patch(path, patch).ok()
        eventually(lambda: scenario.stored()["released"]["metadata"]["annotations"].get("opkit/keep") == "released")
    return scenario


def owners_of(body):
    return [reference["uid"] for reference in body["metadata"].get("ownerReferences", [])]


def check_fields(children, extras):
    """Check that the children have exactly these extras, and still have the manually added fields."""
    (container,) = children["web"]["spec"]["template"]["spec"]["containers"]
    probes = {field for field in container if field.endswith("Probe")}
    ports = {port["name"] for port in children["endpoint"]["spec"]["ports"]}
    assert probes | ports == {"http", *extras}
    assert set(children["mirror"]["data"]) == {"http", "manual", *extras}
    assert children["web"]["spec"]["minReadySeconds"] == 7


@pytest.mark.rule("7.30", "7.32", "13.27", "13.29")
@pytest.mark.parametrize(
    "command, export_options, installation",
    [
        ("create", [], "old"),
        ("create", ["--show-managed-fields"], "new"),
        ("apply", [], "new"),
        ("apply --server-side", [], "new"),
    ],
    ids=["create", "create with managedFields", "apply", "server-side apply"],
)
def test_restored_children_are_updated_and_deleted_with_their_owner(scenario, command, export_options, installation):
    password = scenario.stored()["password"]["data"]
    backup = scenario.export(*export_options)
    scenario.lose_everything()
    scenario.restore(backup, command)
    remaining = extras_of("livenessProbe", "admin")
    uid = scenario.things.patch("shop", {"spec": {"extras": remaining}})["metadata"]["uid"]

    with scenario.operator(installation):
        children = scenario.stored()
        check_fields(children, remaining)
        for name, body in children.items():
            assert owners_of(body) == ([uid] if name in OWNED else []), name
        for name in ("password", "mirror"):
            assert children[name]["metadata"]["labels"]["opkit/owner"] == uid
        for name in (*OWNED, "password", "mirror"):
            assert children[name]["metadata"]["labels"]["opkit/installation"] == installation
        assert [owners_of(anchor) for anchor in scenario.stored([ANCHORS]).values()] == [[uid]]

    with scenario.operator(installation) as running:
        assert scenario.stored() == children
        scenario.things.patch("shop", {"spec": {"extras": []}})
        eventually(lambda: "admin" not in scenario.stored(["configmaps"])["mirror"]["data"])
        running.quiet(0.3)
        check_fields(scenario.stored(), [])

        scenario.things.delete("shop")
        eventually(lambda: not scenario.things.exists("shop"))
        eventually(lambda: set(scenario.stored([*OWNS, ANCHORS])) == {"password", "released"}, 60)
    assert scenario.stored()["password"]["data"] == password


@pytest.mark.rule("13.29")
@pytest.mark.parametrize(("cascade", "kept"), [("orphan", [*OWNED, "mirror"]), ("foreground", [])])
def test_a_restored_owner_can_be_deleted_in_the_other_modes(scenario, tmp_path, cascade, kept):
    backup = scenario.export()
    scenario.lose_everything()
    scenario.restore(backup, "create")
    # No controller removes this finalizer here, and a foreground deletion would wait for it.
    assert scenario.stored()["data"]["metadata"]["finalizers"] == ["kubernetes.io/pvc-protection"]
    scenario.api.patch(f"{scenario.path('persistentvolumeclaims')}/data", {"metadata": {"finalizers": None}}).ok()
    with (
        LaggingProxy(scenario.api) as proxy,
        scenario.operator("new", proxy.kubeconfig(scenario.site.server, tmp_path)) as running,
    ):
        with proxy.lagging("things"):  # the events of the children arrive first
            arguments = ["things/shop", "-n", scenario.things.namespace, f"--cascade={cascade}", "--wait=false"]
            scenario.site.kubectl("delete", *arguments)
            eventually(lambda: not owners_of(scenario.stored().get("web", {"metadata": {}})), 60)
            running.quiet()
        eventually(lambda: not scenario.things.exists("shop"), 60)
        eventually(lambda: set(scenario.stored([*OWNS, ANCHORS])) == {"password", "released", *kept}, 60)
    assert not any(owners_of(body) for body in scenario.stored().values())


@pytest.mark.rule("7.30")
@pytest.mark.parametrize("is_reverted", [False, True])
def test_a_retention_ends_only_if_the_owners_policy_is_current(site, monkeypatch, is_reverted):
    scenario = Scenario(*site, monkeypatch)
    registry = opkit.Registry()

    def choose(policy):
        scenario.things.patch("shop", {"metadata": {"annotations": {"policy": policy}}})

    @opkit.reconcile(GROUP, "v1", "things", owns=["configmaps"], registry=registry)
    def reconcile(annotations, cluster):
        child = manifest("ConfigMap", "data")
        if annotations.get("policy") != "Delete":
            child = opkit.retain(child)
        elif is_reverted:
            choose("Retain")  # as another client, during the run
        cluster.sync([child])

    def run_operator():
        with Running(registry, scenario.site.server.kubeconfig, None, scenario.namespaces) as running:
            eventually(lambda: running.watcher.ended("reconcile"))
        return scenario.stored()["data"]

    scenario.things.create("shop", {})
    retained = run_operator()
    choose("Delete")
    stored = run_operator()
    if is_reverted:
        assert stored == retained
    else:
        scenario.things.delete("shop")
        eventually(lambda: not scenario.stored(), 60)


@pytest.mark.rule("7.30")
@pytest.mark.parametrize("export_options", [[], ["--show-managed-fields"]], ids=["plain", "with managedFields"])
def test_a_clone_in_other_namespaces_owns_only_its_own_children(scenario, site, monkeypatch, export_options):
    originals = scenario.stored()
    clone = Scenario(*site, monkeypatch)
    backup = scenario.export(*export_options)
    for body in backup:
        body["metadata"]["namespace"] = clone.namespaces[scenario.namespaces.index(body["metadata"]["namespace"])]
        if body["kind"] == "Service":
            body["spec"] = {key: value for key, value in body["spec"].items() if not key.startswith("clusterIP")}
    clone.restore(backup[::-1], "create")
    uid = clone.things.patch("shop", {"spec": {"extras": [], "mirrorNamespace": clone.namespaces[1]}})["metadata"][
        "uid"
    ]

    with clone.operator("old"):
        children = clone.stored()
        check_fields(children, [])
        assert {name for name, body in children.items() if owners_of(body) == [uid]} == set(OWNED)
        clone.things.delete("shop")
        eventually(lambda: set(clone.stored([*OWNS, ANCHORS])) == {"password", "released"}, 60)
    assert clone.stored()["password"]["data"] == originals["password"]["data"]
    assert scenario.stored() == originals


@pytest.mark.rule("13.14")
@pytest.mark.parametrize("story", ["retained", "released", "orphaned", "restored"])
def test_a_generated_password_survives(site, monkeypatch, story):
    scenario = Scenario(*site, monkeypatch)
    things, registry = scenario.things, opkit.Registry()

    @opkit.reconcile(GROUP, "v1", "things", owns=["secrets"], registry=registry)
    async def reconcile(spec, secondary, cluster, patch):
        stored = secondary("secrets", "login")
        login = manifest("Secret", "login", data=stored["data"] if stored else {"key": secrets.token_hex()})
        await cluster.sync([opkit.retain(login) if story == "retained" else login])
        patch.status["size"] = spec["size"]

    with Running(registry, scenario.site.server.kubeconfig, None, scenario.namespaces):
        things.create("shop", {"size": 1})
        eventually(lambda: things.get("shop").get("status"))
        before = scenario.stored()["login"]
        if story == "released":
            release = {"metadata": {"annotations": {"opkit/keep": "true"}, "ownerReferences": None}}
            scenario.api.patch(f"{scenario.path('secrets')}/login", release).ok()
            things.patch("shop", {"spec": {"size": 2}})
        else:
            policy = "Orphan" if story == "orphaned" else "Foreground"
            scenario.api.delete(f"{things.path}/shop", {"propagationPolicy": policy}).ok()
            eventually(lambda: not things.exists("shop"), 60)
            if story == "restored":
                scenario.restore([{"apiVersion": "v1", "kind": "Secret", **before}], "create")
            things.create("shop", {"size": 2})
        eventually(lambda: things.get("shop").get("status") == {"size": 2})
    assert scenario.stored()["login"]["data"] == before["data"]
