"""Migrate the sample operator from `kopf run` to opkit in four stages, with objects that live through them."""

import collections
import contextlib
import os
import re
import signal
import subprocess
import sys

import click.testing
import pytest
import yaml

from opkit._cli import main
from tests.e2e.kube.conftest import CRDS
from tests.support import ROOT
from tests.support.client import eventually

SAMPLE = ROOT / "samples" / "from_kopf"
KOPF_FINALIZER = "kopf.zalando.org/KopfFinalizerMarker"
OPKIT_FINALIZER = "example.com/leave"

# Seconds for one step, including the start of a process.
WAIT = 40


class Websites:
    """Manage the Websites of one namespace, and run the sample's files on them."""

    def __init__(self, api, namespace, kubeconfig, log):
        self.api, self.namespace, self.kubeconfig, self.log = api, namespace, kubeconfig, log
        self.path = f"/apis/example.com/v1/namespaces/{namespace}/websites"
        self.maps = f"/api/v1/namespaces/{namespace}/configmaps"
        api.post(self.maps, {"metadata": {"name": "hosts"}}).ok(201)

    @contextlib.contextmanager
    def run(self, program, file, *options):
        command = [sys.executable, "-m", program, "run", str(SAMPLE / file), "-n", self.namespace, *options]
        environment = {**os.environ, "KUBECONFIG": str(self.kubeconfig), "PYTHONUNBUFFERED": "1"}
        with self.log.open("ab") as output:
            process = subprocess.Popen(command, env=environment, stdout=output, stderr=output)
        try:
            yield
            process.send_signal(signal.SIGTERM)
            status = process.wait(WAIT)
            assert status == 0 or program == "kopf"  # kopf may raise the exception of a task that it has stopped
        finally:
            process.kill()
            process.wait()
            print(self.log.read_text())  # pytest shows it after a failure

    def create(self, *names):
        for name in names:
            spec = {"title": name, "host": f"{name}.example.com"}
            body = {"apiVersion": "example.com/v1", "kind": "Website", "metadata": {"name": name}, "spec": spec}
            self.api.post(self.path, body).ok(201)

    def delete(self, name):
        self.api.delete(f"{self.path}/{name}").ok(200)

    def metadata(self):
        return {one["metadata"]["name"]: one["metadata"] for one in self.api.get(self.path).ok(200)["items"]}

    def hosts(self):
        return set((self.api.get(f"{self.maps}/hosts").ok(200).get("data") or {}).values())

    def has_index(self, name):
        return self.api.get(f"{self.maps}/{name}-index").status == 200

    def wait_for(self, *names, finalizers, terminating=()):
        """Wait until exactly these Websites exist and are fully handled, and only the live ones have a host."""

        def is_handled(meta):
            annotations = {key.partition("/")[2] for key in meta.get("annotations") or ()}
            is_created = KOPF_FINALIZER not in finalizers or "last-handled-configuration" in annotations
            return finalizers <= set(meta.get("finalizers") or ()) and is_created and self.has_index(meta["name"])

        def is_reached():
            found = self.metadata()
            is_complete = found.keys() == {*names, *terminating} and self.hosts() == set(names)
            return is_complete and all(is_handled(found[name]) for name in names)

        eventually(is_reached, WAIT)


@pytest.fixture
def websites(api, namespace, kube, tmp_path):
    api.post(CRDS, yaml.safe_load((SAMPLE / "deploy/crds/websites.yaml").read_text())).ok(201)
    eventually(lambda: api.get("/apis/example.com/v1/websites").status == 200)
    yield Websites(api, namespace, kube.kubeconfig, tmp_path / "log")
    api.delete(f"{CRDS}/websites.example.com").ok(200)


def test_no_creation_is_repeated_no_cleanup_is_missed_and_no_deletion_hangs(websites, monkeypatch):
    with websites.run("kopf", "kopf_handlers.py", "--standalone"):
        websites.create("a1", "a2", "a3", "a4")
        websites.wait_for("a1", "a2", "a3", "a4", finalizers={KOPF_FINALIZER})

    websites.delete("a1")
    with websites.run("opkit", "kopf_handlers.py"):
        websites.create("b1", "b2")
        websites.wait_for("a2", "a3", "a4", "b1", "b2", finalizers={KOPF_FINALIZER})

    # Its delete handler moves while it is terminating, so it never gets opkit's finalizer.
    websites.delete("a2")
    with websites.run("opkit", "half_migrated.py"):
        websites.create("c1")
        websites.wait_for("a3", "a4", "b1", "b2", "c1", finalizers={KOPF_FINALIZER, OPKIT_FINALIZER})
        websites.delete("b1")
        websites.wait_for("a3", "a4", "b2", "c1", finalizers={KOPF_FINALIZER, OPKIT_FINALIZER})

    websites.delete("a3")
    with websites.run("opkit", "handlers.py"):
        websites.create("d1")
        websites.wait_for("a4", "b2", "c1", "d1", finalizers={OPKIT_FINALIZER}, terminating=["a3"])
        eventually(lambda: websites.metadata()["a3"]["finalizers"] == [KOPF_FINALIZER], WAIT)
        (command,) = set(re.findall(r"opkit (adopt-from-kopf .*--yes)", websites.log.read_text()))
        monkeypatch.setenv("KUBECONFIG", str(websites.kubeconfig))
        result = click.testing.CliRunner().invoke(main, command.split())
        assert result.exit_code == 0 and "Warning" not in result.output, result.output
        left = {name: (meta["finalizers"], meta.get("annotations")) for name, meta in websites.metadata().items()}
        assert left == dict.fromkeys(("a4", "b2", "c1", "d1"), ([OPKIT_FINALIZER], None))
        for name in left:
            websites.delete(name)
        websites.wait_for(finalizers=set())

    log = websites.log.read_text()
    created = collections.Counter(re.findall(rf"{websites.namespace}/(\w+)\b.*Creation is processed", log))
    assert created == dict.fromkeys(("a1", "a2", "a3", "a4", "b1", "b2", "c1"), 1)
    assert "ERROR" not in log[log.index("Hosting") :]
