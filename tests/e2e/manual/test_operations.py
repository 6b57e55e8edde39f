"""Follow the operations pages on the tutorial's deployed project, and check that their commands do no harm."""

import contextlib
import json
import os
import re
import shutil
import tomllib
from pathlib import Path

import pytest

from opkit.testing import KubeServer
from tests.e2e.requirements import helm, missing
from tests.support import ROOT
from tests.support.client import eventually
from tests.support.transcripts import File, code_blocks, sources, steps

from .terminal import Terminal

pytestmark = [pytest.mark.full, pytest.mark.kube_version(">=1.27")]

IMAGE = "registry.example.com/shop-operator:0.1.0"
NAMESPACE = "shop-operator-system"
# What a reader of the tutorial writes in place of the samples' names.
SHOP_NAMES = {
    r"(webapp|memcached)-operator": "shop-operator",
    r"registry\.example\.com/shop-operator:[\d.]+": IMAGE,
    r"image\.tag=[\d.]+": "image.tag=0.1.0",
    r"--namespace operators": f"--namespace {NAMESPACE}",
    r"manifests/crd\.yaml": "config/crds",
    r"secrets,providerconfigs,buckets": "shops",
    r"patch bucket\b": "patch shop",
    r'"Bucket"': '"Shop"',
}
# These commands need a sample, a registry, running Pods or the reader's own objects.
NOT_RUN = re.compile(
    r"^(cd samples/|opkit generate dockerfile|docker |kubectl (rollout status|exec|logs|wait (-f|webapp/))"
    r"|helm upgrade --install shop |kubectl patch pvc .*\n).*\n",
    re.MULTILINE,
)
PROMETHEUS_CRD = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: PLURAL.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {kind: KIND, plural: PLURAL}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""
# Unlike the guide's service, this one outlives the operator.
STORAGE = """
from pathlib import Path

BUCKETS = Path("buckets")


async def create(tag):
    (BUCKETS / tag).touch()
    return tag


async def find(tag):
    return tag if (BUCKETS / tag).exists() else None


async def delete(bucket_id):
    (BUCKETS / bucket_id).unlink(missing_ok=True)
"""


@pytest.fixture
def terminal(kube_assets, tmp_path):
    """Return a terminal whose kubeconfig names a new API server."""
    for program in ("kubectl", "jq"):
        if not shutil.which(program):
            missing(program)
    with KubeServer() as server, contextlib.ExitStack() as stack:
        terminal = Terminal(tmp_path, stack)
        terminal.variables["KUBECONFIG"] = str(server.kubeconfig)
        yield terminal


def sections(page):
    """Return the text of each section of a page, by its heading."""
    _, *parts = re.split(r"^##+ (.*)\n", (ROOT / "docs" / page).read_text(), flags=re.MULTILINE)
    return dict(zip(parts[::2], parts[1::2], strict=True))


def write_files(terminal, page):
    for step in steps(ROOT / "docs" / page):
        if isinstance(step, File):
            terminal.write(step)


def get(terminal, arguments):
    return json.loads(terminal.check(f"kubectl get {arguments} -o json"))


def for_the_shop(script):
    for pattern, replacement in SHOP_NAMES.items():
        script = re.sub(pattern, replacement, script)
    return NOT_RUN.sub("", script)


class Project:
    """Deploy the tutorial's project, and run the pages' code blocks in it."""

    def __init__(self, terminal):
        self.terminal = terminal
        terminal.check("opkit init shop")
        terminal.run("cd shop", "")
        write_files(terminal, "tutorial.md")
        (script,) = sources(sections("tutorial.md")["Deploy it"], "sh")
        terminal.check(for_the_shop(script))
        terminal.check("opkit run handlers.py --until-idle")  # the server runs no Pods
        self.objects = self.stored_objects()
        self.options = set()
        self.check_unharmed("the tutorial")

    def follow(self, *texts):
        """Run the scripts of some sections and add their options, and check the cluster after each script."""
        for block in code_blocks("\n".join(texts)):
            if block.language == "toml":
                self.add_options(tomllib.loads(block.text)["tool"]["opkit"])
            elif block.language == "sh" and (script := for_the_shop(block.text)):
                if (self.terminal.directory / "production").exists():  # the pages say to apply an overlay instead
                    script = script.replace("apply -k config", "apply -k production")
                self.terminal.check(script)
                self.check_unharmed(script)

    def add_options(self, options):
        path = self.terminal.directory / "pyproject.toml"
        text = path.read_text()
        options.pop("own-crd", None)  # only for a handwritten CRD
        for key, value in options.items():
            text = re.sub(rf"^{key} = .*\n", "", text, flags=re.MULTILINE)
            text = text.replace("[tool.opkit]\n", f"[tool.opkit]\n{key} = {json.dumps(value)}\n")
        path.write_text(text)

    def stored_objects(self):
        objects = get(self.terminal, "crd/shops.example.com shop/first deployment/first service/first")["items"]
        return {body["kind"]: (body["metadata"]["uid"], body["metadata"].get("deletionTimestamp")) for body in objects}

    def operators(self):
        deployments = get(self.terminal, "deployments -A")["items"]
        return [body for body in deployments if body["metadata"]["name"] != "first"]

    def container(self):
        (operator,) = self.operators()
        (container,) = operator["spec"]["template"]["spec"]["containers"]
        return container

    def check_unharmed(self, cause):
        """Check that the only operator has kept its image and options, and that the objects remain."""
        container = self.container()
        assert container["image"] == IMAGE, cause
        options = {*container["args"], *(variable["name"] for variable in container["env"])}
        assert options >= self.options, cause
        self.options = options - {"--all-namespaces"}  # deploying.md narrows that
        assert self.stored_objects() == self.objects, cause

    def uninstall(self, text):
        (script,) = sources(text, "sh")
        self.terminal.check(for_the_shop(script))
        assert self.operators() == []
        assert self.stored_objects() == self.objects


def follow_deploying(project):
    page = sections("operations/deploying.md")
    del page["Uninstall"]  # follow_helm needs it
    project.follow(*page.values())
    assert "OPKIT_RUN_PARALLEL" in project.options
    can_list = f"kubectl auth can-i list shops --as system:serviceaccount:{NAMESPACE}:shop-operator -n"
    assert project.terminal.run(f"{can_list} default", "") == "yes\n"
    assert project.terminal.run(f"{can_list} kube-public", "") == "no\n"


def follow_monitoring(project):
    for kind in ("ServiceMonitor", "PrometheusRule"):
        crd = PROMETHEUS_CRD.replace("KIND", kind).replace("PLURAL", f"{kind.lower()}s")
        project.terminal.check(f"kubectl apply -f - <<END{crd}END")
    project.terminal.check("kubectl wait crd --all --for condition=Established")
    page = sections("operations/monitoring.md")
    (generate_and_apply,) = sources(page["Metrics"], "sh")
    project.follow(*page.values(), f"```sh\n{generate_and_apply}```")
    assert len(get(project.terminal, "servicemonitors -A")["items"]) == 1


def follow_high_availability(project):
    terminal = project.terminal
    standby = Terminal(terminal.directory, terminal.stack)
    standby.variables["KUBECONFIG"] = terminal.variables["KUBECONFIG"]
    page = (ROOT / "docs/operations/high-availability.md").read_text()
    single, show_leader, sharded, show_owner, processes = sources(page, "sh")

    def leader():
        holder = re.search(r"(\S+) holds the Lease", terminal.run(show_leader, ""))
        return holder and holder[1]

    def start(replica, command):
        assert "Caches synced" in replica.run(command, "...\n...Caches synced...")

    start(terminal, single)
    first_leader = eventually(leader, 60)
    start(standby, single)
    assert leader() == first_leader
    terminal.stop_operator()
    eventually(lambda: leader() not in (None, first_leader), 60)
    standby.stop_operator()
    start(terminal, sharded)
    eventually(lambda: "succeeded" in terminal.run(f"{show_owner.strip()} && echo succeeded", ""), 60)
    start(terminal, processes)
    terminal.stop_operator()
    project.check_unharmed("high-availability.md")


def follow_helm(project):
    """Move from kustomize as the page asks, and then follow it."""
    project.terminal.variables["PATH"] += f"{os.pathsep}{Path(helm()).parent}"
    project.uninstall(sections("operations/deploying.md")["Uninstall"])
    project.options = set()  # the chart has no overlay, and spells them differently
    page = sections("operations/helm.md")
    generate, install = sources(page.pop("Install"), "sh")
    project.terminal.check(for_the_shop(f"{generate}{install.strip()} --take-ownership"))
    project.check_unharmed(install)
    uninstall = page.pop("Uninstall")
    project.follow(*page.values())
    project.uninstall(uninstall)


def follow_backup_and_restore(project):
    terminal = project.terminal
    page = sections("operations/backup-and-restore.md")
    original = get(terminal, "shop/first")
    terminal.check(for_the_shop("".join(sources(page["Backing up"], "sh"))))
    terminal.check("kubectl delete shop/first deployment/first service/first")
    terminal.check(for_the_shop("".join(sources(page["Restoring"], "sh"))))
    restored = get(terminal, "shop/first")
    assert (restored["spec"], restored["status"]) == (original["spec"], original["status"])
    terminal.check("opkit run handlers.py --until-idle")
    assert get(terminal, "deployment/first")["metadata"]["ownerReferences"][0]["uid"] == restored["metadata"]["uid"]


def test_the_pages_do_not_harm_the_tutorials_operator(terminal):
    project = Project(terminal)
    follow_deploying(project)
    follow_monitoring(project)
    follow_high_availability(project)
    project.follow(*sections("operations/gitops.md").values())
    follow_helm(project)
    follow_backup_and_restore(project)


def test_a_renamed_object_keeps_its_external_resource(terminal):
    write_files(terminal, "guides/external-services.md")
    terminal.write(File("storage.py", STORAGE))
    buckets = terminal.directory / "buckets"
    buckets.mkdir()
    terminal.check("""
        opkit generate crd handlers.py | kubectl apply -f -
        kubectl wait crd --all --for condition=Established
        kubectl apply -f photos.yaml
        opkit run handlers.py --until-idle
        sed s/photos/pictures/ photos.yaml | kubectl apply -f -
    """)
    (bucket,) = buckets.iterdir()
    hand_over, delete_old = sources(sections("operations/backup-and-restore.md")["Renaming an object"], "sh")

    terminal.check(hand_over)
    terminal.run("opkit run handlers.py", "")
    eventually(lambda: "opkit/owns-id" not in get(terminal, "bucket/pictures")["metadata"]["annotations"], 60)
    terminal.check(delete_old)
    assert list(buckets.iterdir()) == [bucket]
    assert get(terminal, "bucket/pictures")["status"]["id"] == bucket.name
    eventually(lambda: get(terminal, "events --field-selector reason=ExternalResourceKept")["items"], 30)

    terminal.check("kubectl delete bucket pictures")
    assert list(buckets.iterdir()) == []
