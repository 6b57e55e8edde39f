"""Install generated manifests on a real server, and run the operator as its ServiceAccount."""

import contextlib
import os
import signal
import subprocess
import sys

import click.testing
import yaml

from opkit._cli import main
from opkit._generate.manifests.workload import HEALTH_PORT, METRICS_PORT, UI_PORT
from tests.support import ROOT
from tests.support.internals import free_port

from .audit import verbs

SAMPLES = ROOT / "samples"
CEL_RULES = "x-kubernetes-validations"

# As on OpenShift. The plugin discovers owner kinds only periodically, so install CRDs before the first owned object.
OWNER_ENFORCEMENT = "--enable-admission-plugins=OwnerReferencesPermissionEnforcement"


def generate(*arguments):
    """Return the output of `opkit generate`."""
    done = click.testing.CliRunner().invoke(main, ["generate", *map(str, arguments)])
    assert done.exit_code == 0, done.output
    return done.stdout


def without_cel_rules(value):
    """Return a copy of manifests without their CEL rules."""
    if isinstance(value, dict):
        return {key: without_cel_rules(item) for key, item in value.items() if key != CEL_RULES}
    return [without_cel_rules(item) for item in value] if isinstance(value, list) else value


class Site:
    """Administer a server and, optionally, read its audit log."""

    def __init__(self, server, audit=None):
        self.server = server
        self.audit = audit

    def kubectl(self, *words, text=None, status=0):
        # kubectl rejects a field that the server does not know. --validate=false would hide other such fields.
        if text and CEL_RULES in text and not self._knows_cel_rules():
            text = yaml.safe_dump_all(without_cel_rules(list(yaml.safe_load_all(text))))
        command = ["kubectl", "--kubeconfig", str(self.server.kubeconfig), *map(str, words)]
        done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=60)
        assert done.returncode == status, f"{words}: {done.stdout}{done.stderr}"
        return done.stdout

    def _knows_cel_rules(self):
        version = yaml.safe_load(self.kubectl("get", "--raw", "/version"))["gitVersion"]
        return int(version.split(".")[1]) >= 23

    def define(self, *samples):
        """Install the CRDs of these samples."""
        places = [f"{sample}/{place}" for sample in samples for place in ("manifests/crd.yaml", "deploy/crds/*")]
        text = "---\n".join(path.read_text() for place in places for path in SAMPLES.glob(place))
        self.kubectl("apply", "-f", "-", text=text)
        self.kubectl("wait", "--for=condition=Established", "-f", "-", text=text)

    def account(self, namespace, name, folder):
        """Write a kubeconfig with a token of the ServiceAccount, and return its path."""
        config = yaml.safe_load(self.server.kubeconfig.read_text())
        config["users"][0]["user"] = {"token": self.kubectl("create", "token", name, "-n", namespace).strip()}
        path = folder / "kubeconfig"
        path.write_text(yaml.safe_dump(config))
        return path


@contextlib.contextmanager
def at_work(deployment, folder, kubeconfig, log, status=0):
    """Run a Deployment's container as a local process, with local paths and ports in its arguments."""
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    places = {"/app": str(folder), "*:": "127.0.0.1:"}
    places |= {f":{port}": f":{free_port()}" for port in (HEALTH_PORT, METRICS_PORT, UI_PORT)}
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
        yield process
        if process.returncode != -signal.SIGKILL:
            process.send_signal(signal.SIGTERM)
            assert process.wait(30) == status, log.read_text()
    finally:
        if process.poll() is None:
            process.kill()
            process.wait()


class Installed:
    """Apply an operator's manifests, and run it as its ServiceAccount. `edit` can change their text."""

    def __init__(self, site, folder, *options, edit=str):
        self.site = site
        self.folder = folder
        self.text = text = edit(generate("all", folder, *options))
        site.kubectl("apply", "-f", "-", text=text)
        self.objects = list(yaml.safe_load_all(text))
        self.deployment = self.object("Deployment")
        self.name, self.namespace = (self.deployment["metadata"][key] for key in ("name", "namespace"))

    def object(self, kind):
        return next(one for one in self.objects if one["kind"] == kind)

    def at_work(self, tmp_path, status=0):
        kubeconfig = self.site.account(self.namespace, self.name, tmp_path)
        return at_work(self.deployment, self.folder, kubeconfig, tmp_path / "log", status)

    @property
    def requests(self):
        return self.site.audit.requests(self.namespace, self.name)

    def unused(self):
        """Return the permissions that were granted but not used, as "verb resource" strings."""
        used = verbs(self.requests)
        return {
            f"{verb} {resource}"
            for role in self.objects
            if role["kind"] in ("Role", "ClusterRole")
            for rule in role["rules"]
            for resource in rule["resources"]
            for verb in rule["verbs"]
            if verb not in used[rule["apiGroups"][0], resource]
        }
