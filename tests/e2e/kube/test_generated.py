"""Test that real servers accept the output of `opkit generate`, and that its RBAC rules suffice."""

import json
import re
import shutil

import click.testing
import pytest
import yaml

from opkit._cli import main
from opkit._generate.kinds import Kinds
from opkit._generate.rbac.usage import as_file
from opkit.testing import KubeServer
from tests.support.client import eventually

from .audit import Audit, refused, verbs
from .installation import OWNER_ENFORCEMENT, SAMPLES, Installed, Site, generate

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def site(kube_assets, tmp_path_factory):
    """Start a server that, like OpenShift, requires permission on an owner's finalizers."""
    audit = Audit(tmp_path_factory.mktemp("audit"))
    with KubeServer(options=[*audit.options, OWNER_ENFORCEMENT]) as server:
        site = Site(server, audit)
        site.define(*SPARE)
        yield site


# Permissions that a sample is granted but does not use, apart from `get` and `delete`. The server checks `update` on
# finalizers when an owner is set. A handler with `patch` may change more than the status, and any handler may fail,
# which creates an Event.
SPARE = {
    "configmap_mirror": {"update configmaps/finalizers", "create events", "patch events"},
    "from_kopf": {"update websites/finalizers", "create events", "patch events"},
    "minimal": {"update greetings/finalizers", "patch greetings", "create events", "patch events"},
    "webapp": {"update webapps/finalizers", "patch events"},
    # A claim without a volume cannot be resized.
    "with_kubernetes_client": {
        "update disks/finalizers",
        "patch disks",
        "create events",
        "patch events",
        "patch persistentvolumeclaims",
    },
    "with_pykube": {"update passwords/finalizers", "patch passwords", "create events", "patch events", "patch secrets"},
}

# The manifests include the Lease, so the operator creates it only if it is deleted.
SPARE_FOR_LEASES = {"create leases"}


def test_every_sample_is_covered():
    # test_generated_webhooks.py runs the last one, and the others have a file of their own.
    elsewhere = ("addon", "buckets", "composer", "database", "route_proxy", "versioned")
    assert {path.parent.name for path in SAMPLES.glob("*/handlers.py")} == {*SPARE, *elsewhere}


@pytest.mark.parametrize("sample", SPARE)
def test_sample_works_with_its_generated_rbac_and_uses_it(site, sample, tmp_path):
    manifests = [path for path in (SAMPLES / sample / "manifests").glob("*.yaml") if path.stem != "crd"]
    for manifest in sorted(manifests, reverse=True):  # namespaces before their contents
        site.kubectl("apply", "-f", manifest)
    installed, log = Installed(site, SAMPLES / sample), tmp_path / "log"
    with installed.at_work(tmp_path):
        eventually(lambda: " succeeded in " in log.read_text(), 30)
        if sample == "webapp":  # it records an Event once it is ready
            counts = dict.fromkeys(("replicas", "updatedReplicas", "readyReplicas", "availableReplicas"), 2)
            ready = json.dumps({"status": {"observedGeneration": 1, **counts}})
            site.kubectl("patch", "deployment", "shop", "--subresource=status", "--type=merge", "-p", ready)
            eventually(lambda: "create" in verbs(installed.requests)["", "events"])
        objects = [one for path in manifests for one in yaml.safe_load_all(path.read_text())]
        # Custom resources first: their finalizers may need the others.
        for one in sorted(objects, key=lambda one: one["apiVersion"] == "v1"):
            if one["kind"] != "Namespace":
                site.kubectl("delete", "-f", "-", "--timeout=20s", text=yaml.safe_dump(one))
        if sample == "minimal":  # the operator reads the CRD to confirm that it was deleted
            site.kubectl("delete", "-f", SAMPLES / sample / "manifests/crd.yaml")
            definitions = ("apiextensions.k8s.io", "customresourcedefinitions")
            eventually(lambda: "get" in verbs(installed.requests)[definitions])
    assert refused(installed.requests) == []
    unused = {one for one in installed.unused() if one.split()[0] not in ("get", "delete")}
    assert unused == SPARE[sample] | SPARE_FOR_LEASES


def test_missing_permission_on_owner_finalizers_is_logged_with_the_fix(site, tmp_path):
    """The server's own error does not name the permission."""
    installed, log = Installed(site, SAMPLES / "webapp", "--name", "bare"), tmp_path / "log"
    role = installed.object("ClusterRole")
    role["rules"] = [rule for rule in role["rules"] if "webapps/finalizers" not in rule["resources"]]
    site.kubectl("apply", "-f", "-", text=yaml.safe_dump(role))
    manifest = SAMPLES / "webapp/manifests/webapp.yaml"
    site.kubectl("apply", "-f", manifest)
    with installed.at_work(tmp_path):
        eventually(lambda: "on the owner's finalizers: add to a Role: " in log.read_text(), 30)
        site.kubectl("delete", "-f", manifest, "--timeout=20s")


ADOPTING = """
import opkit

@opkit.startup()
def configure(settings):
    settings.name = "adopting"

@opkit.reconcile("v1", "configmaps", owns=["secrets"])
async def reconcile(name, cluster):
    await cluster.sync([{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}], adopt=True)
"""


@pytest.mark.parametrize("rules", ["default", "observed"])
def test_a_child_is_adopted_and_released(site, rules, tmp_path):
    """With `--observed`, that works once the printed advice is followed."""
    namespace = f"adopting-{rules}"
    child = ("secret", "shop", "-n", namespace)
    options = ["--name", namespace, "-n", namespace]
    handlers = tmp_path / "handlers.py"
    handlers.write_text(ADOPTING)
    site.kubectl("create", "namespace", namespace)
    site.kubectl("create", "configmap", "shop", "-n", namespace)
    site.kubectl("create", "secret", "generic", "shop", "-n", namespace)

    def owners():
        return site.kubectl("get", *child, "-o=jsonpath={.metadata.ownerReferences[*].kind}")

    if rules == "observed":
        (tmp_path / "used.json").write_text(as_file([("", "secrets", "create"), ("", "secrets", "patch")]))
        options += ["--observed", str(tmp_path / "used.json")]
        with Installed(site, tmp_path, *options).at_work(tmp_path):
            eventually(lambda: "changing owner references needs delete" in (tmp_path / "log").read_text(), 30)
        notes = click.testing.CliRunner().invoke(main, ["generate", str(handlers), *options]).stderr
        handlers.write_text(ADOPTING + re.search(r"opkit\.rbac\(.*\)", notes)[0])
    with Installed(site, tmp_path, *options).at_work(tmp_path):
        eventually(lambda: owners() == "ConfigMap", 30)
        site.kubectl("annotate", *child, "opkit/keep=true")
        eventually(lambda: owners() == "", 30)


def test_rbac_check_lists_missing_permissions(site, tmp_path):
    handlers = tmp_path / "handlers.py"
    handlers.write_text((SAMPLES / "minimal" / "handlers.py").read_text())
    installed = Installed(site, handlers, "--name", "greedy", "--leader-election", "none")
    kubeconfig = site.account(installed.namespace, "greedy", tmp_path)

    def check(*options):
        command = ["rbac-check", str(handlers), "--name", "greedy", "--kubeconfig", str(kubeconfig), *options]
        return click.testing.CliRunner().invoke(main, command)

    # The server needs a moment to see new roles.
    assert eventually(lambda: check("--leader-election", "none").exit_code == 0)
    handlers.write_text(f'{handlers.read_text()}\nopkit.rbac("secrets", verbs=["get", "list"], names=["a"])\n')
    result = check()
    assert result.exit_code == 1
    assert result.stdout.splitlines() == [
        "missing: get secrets a in all namespaces",
        "missing: list secrets a in all namespaces",
        *(
            f"missing: {verb} leases.coordination.k8s.io in the namespace greedy-system"
            for verb in ("create", "get", "list", "update", "watch")
        ),
    ]


@pytest.mark.parametrize("mode", ["single", "sharded"])
def test_leader_election_works_with_namespaced_rbac(site, mode, tmp_path):
    """Without cluster-wide permissions, the only effect is that new CRDs are noticed later."""
    site.kubectl("create", "namespace", f"shop-{mode}")
    options = ("-n", f"shop-{mode}", "--leader-election", mode, "--name", f"shop-{mode}")
    installed, log = Installed(site, SAMPLES / "webapp", *options), tmp_path / "log"
    assert "ClusterRole" not in {one["kind"] for one in installed.objects}
    with installed.at_work(tmp_path):
        eventually(lambda: "Caches synced" in log.read_text(), 30)
        eventually(lambda: "update" in verbs(installed.requests)["coordination.k8s.io", "leases"])
        assert "warn" not in log.read_text().lower()
    # Kubernetes 1.20 writes a watch to the audit log only when it ends.
    eventually(lambda: "watch" in verbs(installed.requests)["coordination.k8s.io", "leases"])
    assert {verb for verb, path in refused(installed.requests) if "customresourcedefinitions" not in path} == set()


@pytest.mark.parametrize("options", [(), ("--leader-election", "sharded", "--metrics-tls", "/tls", "-n", "default")])
@pytest.mark.smoke
def test_kubectl_diff_is_empty_after_apply(site, options, tmp_path):
    handlers = shutil.copy(SAMPLES / "minimal" / "handlers.py", tmp_path)
    text = generate("all", handlers, *options)
    site.kubectl("apply", "-f", "-", text=text)
    site.kubectl("diff", "-f", "-", text=text)
    generate("all", handlers, *options, "--out", tmp_path / "config")
    site.kubectl("diff", "-k", tmp_path / "config")


@pytest.mark.kube_version(">=1.25")  # Pod Security admission
def test_pods_meet_the_restricted_pod_security_standard(site):
    text = generate("operator", SAMPLES / "minimal", "--name", "strict", "--metrics-tls", "/tls", "--lease", "strict")
    site.kubectl("apply", "-f", "-", text=text)
    template = list(yaml.safe_load_all(text))[-1]["spec"]["template"]
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "pod", "namespace": "strict-system"}, **template}
    pod["metadata"] |= {"name": "pod"}
    site.kubectl("create", "-f", "-", text=yaml.safe_dump(pod))
    del pod["spec"]["securityContext"]["seccompProfile"]
    site.kubectl("create", "-f", "-", text=yaml.safe_dump(pod), status=1)


def test_the_scope_of_every_built_in_kind_is_known(site):
    kinds, wrong = Kinds(), []
    for line in site.kubectl("api-resources", "--no-headers").splitlines():
        plural, *_, api_version, namespaced, _ = line.split()
        kind = kinds.named(api_version.rpartition("/")[0], plural)
        if kind.namespaced != (namespaced == "true"):
            wrong.append(str(kind))
    assert wrong == []


ZONES = """
import opkit

@opkit.startup()
def configure(settings):
    settings.name = "zones"

@opkit.reconcile("zones.test", "v1", "zones", owns=["runtimeclasses.node.k8s.io", "configmaps"])
async def reconcile(zone, name, cluster, event, secondary, patch):
    runtime = {"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": name}, "handler": "runc"}
    await cluster.apply(runtime, owner=zone, force=True)
    event("Reconciled", "The RuntimeClass exists.")
    patch.status["drivers"] = len(secondary("csidrivers"))

@opkit.secondary("storage.k8s.io", "v1", "csidrivers", of=("zones.test", "v1", "zones"))
def zone_of(name):
    return name
"""


def test_two_installations_with_cluster_scoped_kinds(kube, tmp_path):
    """The first one still has all that it needs after the second one is applied."""
    site, project = Site(kube), tmp_path / "project"
    project.mkdir()
    (project / "handlers.py").write_text(ZONES)
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": {"status": {}}}
    spec = {
        "group": "zones.test",
        "scope": "Cluster",
        "names": {"plural": "zones", "kind": "Zone"},
        "versions": [version],
    }
    crd = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "spec": spec}
    (project / "crd.json").write_text(json.dumps({**crd, "metadata": {"name": "zones.zones.test"}}))
    site.kubectl("apply", "-f", project / "crd.json")
    site.kubectl("wait", "--for=condition=Established", "-f", project / "crd.json")
    for namespace in ("zones-a", "zones-b"):
        site.kubectl("create", "namespace", namespace)
    first, _ = (Installed(site, project, "-n", name, "--operator-namespace", name) for name in ("zones-a", "zones-b"))
    for api_version, kind in (("zones.test/v1", "Zone"), ("storage.k8s.io/v1", "CSIDriver")):
        body = {"apiVersion": api_version, "kind": kind, "metadata": {"name": "north"}, "spec": {}}
        site.kubectl("apply", "-f", "-", text=json.dumps(body))
    with first.at_work(tmp_path):
        eventually(lambda: site.kubectl("get", "zone", "north", "-o=jsonpath={.status.drivers}") == "1", 30)
        eventually(lambda: "Reconciled" in site.kubectl("get", "events", "-n", "default"), 30)
        site.kubectl("delete", "runtimeclass", "north", "--wait=false")
        eventually(lambda: "north" in site.kubectl("get", "runtimeclasses"), 30)
    site.kubectl("delete", "-f", project / "crd.json")
