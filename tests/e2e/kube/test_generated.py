"""What `opkit generate` makes, on real servers: it is taken as it is, and operators work under the rights in it."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys

import click.testing
import pytest
import yaml

from opkit.cli import main
from opkit.generate.workload import HEALTH_PORT, METRICS_PORT, PAGE_PORT
from opkit.testing.kube import KubeServer
from opkit.testing.ports import free_port
from tests.support import ROOT
from tests.support.client import eventually

from .audit import Audit, refused, verbs

SAMPLES = ROOT / "samples"


def generate(*arguments):
    """What `opkit generate` prints."""
    done = click.testing.CliRunner().invoke(main, ["generate", *map(str, arguments)])
    assert done.exit_code == 0, done.output
    return done.stdout


class Site:
    """A server, maybe with its audit log, as its administrator sees it."""

    def __init__(self, server, audit=None):
        self.server = server
        self.audit = audit

    def kubectl(self, *words, text=None, status=0):
        command = ["kubectl", "--kubeconfig", str(self.server.kubeconfig), *map(str, words)]
        done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=60)
        assert done.returncode == status, f"{words}: {done.stdout}{done.stderr}"
        return done.stdout

    def define(self):
        """Serve the resources of all samples."""
        files = [option for path in SAMPLES.glob("*/manifests/crd.yaml") for option in ("-f", path)]
        self.kubectl("apply", *files)
        self.kubectl("wait", "--for=condition=Established", *files)

    def account(self, namespace, name, folder):
        """A kubeconfig with the credentials that the pods of an operator have."""
        config = yaml.safe_load(self.server.kubeconfig.read_text())
        config["users"][0]["user"] = {"token": self.kubectl("create", "token", name, "-n", namespace).strip()}
        path = folder / "kubeconfig"
        path.write_text(yaml.safe_dump(config))
        return path


@pytest.fixture(scope="module")
def site(kube_assets, tmp_path_factory):
    """Start a server that, like OpenShift, requires permission on an owner's finalizers."""
    audit = Audit(tmp_path_factory.mktemp("audit"))
    options = [*audit.options, "--enable-admission-plugins=OwnerReferencesPermissionEnforcement"]
    with KubeServer(options=options) as server:
        site = Site(server, audit)
        # All before the first object with an owner: the server learns new kinds of owners only now and then.
        site.define()
        yield site


@contextlib.contextmanager
def at_work(deployment, folder, kubeconfig, log):
    """The container of a Deployment as a process: with its arguments, but for what is elsewhere on this machine."""
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    places = {"/app": str(folder), "0.0.0.0": "127.0.0.1"}
    places |= {f":{port}": f":{free_port()}" for port in (HEALTH_PORT, METRICS_PORT, PAGE_PORT)}
    arguments = []
    for word in container["args"]:
        for there, here in places.items():
            word = word.replace(there, here)
        arguments.append(word)
    environment = {**os.environ, "KUBECONFIG": str(kubeconfig), "POD_NAMESPACE": deployment["metadata"]["namespace"]}
    with open(log, "wb") as output:
        process = subprocess.Popen(
            [sys.executable, "-m", "opkit", *arguments], env=environment, stdout=output, stderr=output
        )
    try:
        yield
        process.send_signal(signal.SIGTERM)
        assert process.wait(30) == 0, log.read_text()
    finally:
        if process.poll() is None:
            process.kill()
            process.wait()


class Installed:
    """An operator whose manifests are applied, and which works as its service account."""

    def __init__(self, site, folder, *options):
        self.site = site
        self.folder = folder
        text = generate("all", folder, *options)
        site.kubectl("apply", "-f", "-", text=text)
        self.objects = list(yaml.safe_load_all(text))
        self.deployment = self.object("Deployment")
        self.name, self.namespace = (self.deployment["metadata"][key] for key in ("name", "namespace"))

    def object(self, kind):
        return next(one for one in self.objects if one["kind"] == kind)

    def at_work(self, tmp_path):
        kubeconfig = self.site.account(self.namespace, self.name, tmp_path)
        return at_work(self.deployment, self.folder, kubeconfig, tmp_path / "log")

    @property
    def requests(self):
        return self.site.audit.requests(self.namespace, self.name)

    def unused(self):
        """What is granted and was not asked for, as verbs and resources."""
        used = verbs(self.requests)
        return {
            f"{verb} {resource}"
            for role in self.objects if role["kind"] in ("Role", "ClusterRole")
            for rule in role["rules"] for resource in rule["resources"] for verb in rule["verbs"]
            if verb not in used[rule["apiGroups"][0], resource]
        }  # fmt: skip


# What no request of a sample asks for, beside `get` and `delete`. An `update` of finalizers is what servers look for
# when an owner is named. A handler with `patch` may change more than the status, and any may fail, which is an Event.
SPARE = {
    "configmap_mirror": {"update configmaps/finalizers", "create events", "patch events"},
    "from_kopf": {"update websites/finalizers", "create events", "patch events"},
    "minimal": {"update greetings/finalizers", "patch greetings", "create events", "patch events"},
    "webapp": {"update webapps/finalizers", "patch events"},
    # Without a volume, a claim can't grow.
    "with_kubernetes_client": {
        "update disks/finalizers",
        "patch disks",
        "create events",
        "patch events",
        "patch persistentvolumeclaims",
    },
    "with_pykube": {"update passwords/finalizers", "patch passwords", "create events", "patch events"},
}


def test_all_samples_are_there():
    assert {path.parent.name for path in SAMPLES.glob("*/handlers.py")} == set(SPARE)


@pytest.mark.parametrize("sample", SPARE)
def test_a_sample_works_under_the_rights_that_are_generated(site, sample, tmp_path):
    """It is refused nothing from its first list to its last finalizer, and uses what it is granted."""
    manifests = [path for path in (SAMPLES / sample / "manifests").glob("*.yaml") if path.stem != "crd"]
    for manifest in sorted(manifests, reverse=True):  # namespaces before what is in them
        site.kubectl("apply", "-f", manifest)
    installed, log = Installed(site, SAMPLES / sample), tmp_path / "log"
    with installed.at_work(tmp_path):
        eventually(lambda: " succeeded in " in log.read_text(), 30)
        if sample == "webapp":  # which posts an Event when all is ready
            ready = '{"status": {"replicas": 2, "readyReplicas": 2}}'
            site.kubectl("patch", "deployment", "shop", "--subresource=status", "--type=merge", "-p", ready)
            eventually(lambda: "create" in verbs(installed.requests)["", "events"])
        objects = [one for path in manifests for one in yaml.safe_load_all(path.read_text())]
        # Custom resources first: their finalizers may need the others.
        for one in sorted(objects, key=lambda one: one["apiVersion"] == "v1"):
            if one["kind"] != "Namespace":
                site.kubectl("delete", "-f", "-", "--timeout=20s", text=yaml.safe_dump(one))
        if sample == "minimal":  # its resource goes, too: the operator asks whether that is for good
            site.kubectl("delete", "-f", SAMPLES / sample / "manifests/crd.yaml")
            definitions = ("apiextensions.k8s.io", "customresourcedefinitions")
            eventually(lambda: "get" in verbs(installed.requests)[definitions])
    assert refused(installed.requests) == []
    assert {one for one in installed.unused() if one.split()[0] not in ("get", "delete")} == SPARE[sample]


def test_an_owner_needs_a_right_on_its_finalizers(site, tmp_path):
    """Without it, no child can be made where servers look for it; the log says what to grant, since they don't."""
    installed, log = Installed(site, SAMPLES / "webapp", "--name", "bare"), tmp_path / "log"
    role = installed.object("ClusterRole")
    role["rules"] = [rule for rule in role["rules"] if "webapps/finalizers" not in rule["resources"]]
    site.kubectl("apply", "-f", "-", text=yaml.safe_dump(role))
    manifest = SAMPLES / "webapp/manifests/webapp.yaml"
    site.kubectl("apply", "-f", manifest)
    with installed.at_work(tmp_path):
        eventually(lambda: "an owner needs update on its finalizers: add to a Role: " in log.read_text(), 30)
        site.kubectl("delete", "-f", manifest, "--timeout=20s")


def test_a_missing_right_is_told(site, tmp_path):
    """As the service account of an operator: it has what its handlers declare, until they declare more."""
    handlers = tmp_path / "handlers.py"
    handlers.write_text((SAMPLES / "minimal" / "handlers.py").read_text())
    installed = Installed(site, handlers, "--name", "greedy")
    kubeconfig = site.account(installed.namespace, "greedy", tmp_path)

    def check(*options):
        command = ["rbac-check", str(handlers), "--name", "greedy", "--kubeconfig", str(kubeconfig), *options]
        return click.testing.CliRunner().invoke(main, command)

    # The server needs a moment to see new roles.
    assert eventually(lambda: check().exit_code == 0)
    handlers.write_text(f'{handlers.read_text()}\nopkit.rbac("secrets", verbs=["get", "list"], names=["a"])\n')
    result = check("--lease", "shop")
    assert result.exit_code == 1
    assert result.stdout.splitlines() == [
        "missing: get secrets a in all namespaces",
        "missing: list secrets a in all namespaces",
        *(
            f"missing: {verb} leases.coordination.k8s.io in the namespace greedy-system"
            for verb in ("create", "get", "list", "update", "watch")
        ),
    ]


@pytest.mark.parametrize("mode", ["single", "scoped"])
def test_an_election_has_its_rights(site, mode, tmp_path):
    """In one namespace, without any right in others. Only new definitions are noticed more slowly then."""
    site.kubectl("create", "namespace", f"shop-{mode}")
    options = ("-n", f"shop-{mode}", "--leader-election", mode, "--name", f"shop-{mode}")
    installed, log = Installed(site, SAMPLES / "webapp", *options), tmp_path / "log"
    assert "ClusterRole" not in {one["kind"] for one in installed.objects}
    with installed.at_work(tmp_path):
        eventually(lambda: "Everything is listed" in log.read_text(), 30)
        eventually(lambda: "update" in verbs(installed.requests)["coordination.k8s.io", "leases"])
    # Kubernetes 1.20 writes a watch to the audit log only when it ends.
    eventually(lambda: "watch" in verbs(installed.requests)["coordination.k8s.io", "leases"])
    assert {verb for verb, path in refused(installed.requests) if "customresourcedefinitions" not in path} == set()


@pytest.mark.parametrize("options", [(), ("--leader-election", "scoped", "--metrics-tls", "/tls", "-n", "default")])
@pytest.mark.smoke
def test_what_is_applied_is_what_is_there(site, options, tmp_path):
    """`kubectl diff` finds nothing to change, nor does it in what kustomize makes of the files."""
    handlers = shutil.copy(SAMPLES / "minimal" / "handlers.py", tmp_path)
    text = generate("all", handlers, *options)
    site.kubectl("apply", "-f", "-", text=text)
    site.kubectl("diff", "-f", "-", text=text)
    generate("all", handlers, *options, "--out", tmp_path / "config")
    site.kubectl("diff", "-k", tmp_path / "config")


@pytest.mark.kube_version(">=1.25")  # Pod Security admission
def test_the_pods_are_allowed_where_all_is_restricted(site):
    """In the namespace that is generated with them, which refuses others."""
    text = generate("operator", SAMPLES / "minimal", "--name", "strict", "--metrics-tls", "/tls", "--lease", "strict")
    site.kubectl("apply", "-f", "-", text=text)
    template = list(yaml.safe_load_all(text))[-1]["spec"]["template"]
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "pod", "namespace": "strict-system"}, **template}
    pod["metadata"] |= {"name": "pod"}
    site.kubectl("create", "-f", "-", text=yaml.safe_dump(pod))
    del pod["spec"]["securityContext"]["seccompProfile"]
    site.kubectl("create", "-f", "-", text=yaml.safe_dump(pod), status=1)
