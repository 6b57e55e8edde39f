"""Build the overlay of the OLM page, and start the operator from it. The steps of operator-sdk are not run."""

import contextlib
import shlex
import shutil

import pytest
import yaml

from tests.e2e.requirements import missing
from tests.support import ROOT
from tests.support.transcripts import File, sources, steps

from .terminal import Terminal

PAGE = ROOT / "docs/operations/olm.md"
CERTIFICATES = "--webhook-certs=/tmp/k8s-webhook-server/serving-certs"
TARGET_NAMESPACES = {"fieldRef": {"fieldPath": "metadata.annotations['olm.targetNamespaces']"}}
HANDLERS = """
import opkit


@opkit.reconcile("configmaps")
def reconcile(namespace):
    print(f"reconciled {namespace}.")
"""


@pytest.fixture
def terminal(tmp_path):
    if not shutil.which("kubectl"):
        missing("kubectl")
    shutil.copytree(ROOT / "samples/versioned", tmp_path, dirs_exist_ok=True)
    with contextlib.ExitStack() as stack:
        yield Terminal(tmp_path, stack)


def build_pod(terminal, options="", webhooks=True):
    """Follow the page, and return the Pod's spec."""
    generate, _ = sources(PAGE.read_text(), "sh")
    terminal.check(f"{generate.splitlines()[-1]} {options}")
    for file in steps(PAGE):
        lines = [line for line in file.text.splitlines() if webhooks or "webhook" not in line]
        terminal.write(File(file.name, "\n".join(lines)))
    manifests = yaml.safe_load_all(terminal.check("kubectl kustomize olm"))
    (deployment,) = [manifest for manifest in manifests if manifest["kind"] == "Deployment"]
    return deployment["spec"]["template"]["spec"]


def test_the_overlay_replaces_only_the_webhook_certificate(terminal):
    pod = build_pod(terminal, "--metrics-tls /etc/metrics-tls")
    (container,) = pod["containers"]
    assert container["args"][-1] == CERTIFICATES
    assert [volume["name"] for volume in pod["volumes"]] == ["tmp", "metrics-tls"]
    assert [mount["name"] for mount in container["volumeMounts"]] == ["tmp", "metrics-tls"]


@pytest.mark.parametrize(("targets", "watched"), [("", {"a", "b", "c"}), ("a,b", {"a", "b"})])
def test_the_operator_watches_the_target_namespaces(terminal, targets, watched):
    terminal.write(File("handlers.py", HANDLERS))
    (container,) = build_pod(terminal, webhooks=False)["containers"]
    assert "--all-namespaces" not in container["args"]
    (variable,) = [entry["name"] for entry in container["env"] if entry.get("valueFrom") == TARGET_NAMESPACES]
    objects = [
        {"apiVersion": "v1", "kind": kind, "metadata": metadata}
        for name in "abc"
        for kind, metadata in [("Namespace", {"name": name}), ("ConfigMap", {"name": "one", "namespace": name})]
    ]
    terminal.write(File("objects.yaml", yaml.safe_dump_all(objects)))
    command = "opkit run handlers.py --embedded --apply objects.yaml --until-idle"
    printed = terminal.check(f"{variable}={shlex.quote(targets)} {command}")
    assert {name for name in "abc" if f"reconciled {name}." in printed} == watched
