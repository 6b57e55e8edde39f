"""Run commands against the disposable cluster, and observe the operator's Pods, runs and webhooks."""

import contextlib
import dataclasses
import itertools
import json
import os
import shlex
import shutil
import subprocess
import sys
import threading
from pathlib import Path

from tests.support.client import eventually

NAME = "shop-operator"
NAMESPACE = "shop-operator-system"
ADDITIONS = Path(__file__).with_name("additions")
OPKIT = (sys.executable, "-m", "opkit")


@dataclasses.dataclass(frozen=True, order=True)
class Run:
    start: float
    end: float
    pod: str


class Cluster:
    """Administer the cluster of one kubeconfig."""

    def __init__(self, kubeconfig, builder):
        self.builder = shlex.split(builder)
        self.environment = {**os.environ, "KUBECONFIG": str(kubeconfig)}

    def attempt(self, *command, cwd=None, text=None):
        words = list(map(str, command))
        options = {"capture_output": True, "text": True, "timeout": 900}
        return subprocess.run(words, cwd=cwd, env=self.environment, input=text, **options)

    def run(self, *command, **options):
        done = self.attempt(*command, **options)
        assert done.returncode == 0, f"{command}: {done.stdout[-3000:]}{done.stderr[-3000:]}"
        return done

    def kubectl(self, *words, **options):
        return self.run("kubectl", *words, **options).stdout

    def get(self, *words):
        return json.loads(self.kubectl("get", *words, "-o", "json"))

    def init(self, folder, opkit=OPKIT):
        """Create the project `shop`, with the handler files in `additions`."""
        self.run(*opkit, "init", "shop", cwd=folder)
        for file in ADDITIONS.glob("*.py"):
            shutil.copy(file, folder / "shop")
        return folder / "shop"

    def build(self, image, project):
        self.run(*self.builder, image, project)

    def add_shop(self, namespace="default"):
        shop = {"apiVersion": "example.com/v1", "kind": "Shop", "metadata": {"name": "a"}, "spec": {"replicas": 0}}
        command = ("kubectl", "create", "-n", namespace, "-f", "-")
        # The webhook's caBundle is written shortly after the first start.
        eventually(lambda: self.attempt(*command, text=json.dumps(shop)).returncode == 0, 60)

    def pods(self):
        return self.get("pods", "-n", NAMESPACE)["items"]

    def ready_pods(self):
        return {pod["metadata"]["name"] for pod in self.pods() if _is_ready(pod)}

    def wait_for_rollout(self):
        """Wait until the new Pods are ready, and the old ones are gone."""
        self.kubectl("rollout", "status", f"deployment/{NAME}", "-n", NAMESPACE, "--timeout", "5m")
        eventually(lambda: all(map(_is_ready, self.pods())), 120)

    def leader(self):
        return self.get("lease", NAME, "-n", NAMESPACE)["spec"].get("holderIdentity", "").partition("_")[0]

    def evict(self, pod):
        """Send an eviction request, as `kubectl drain` does, and return whether it was allowed."""
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        path = f"/api/v1/namespaces/{NAMESPACE}/pods/{pod}/eviction"
        done = self.attempt("kubectl", "create", "--raw", path, "-f", "-", text=json.dumps(eviction))
        assert done.returncode == 0 or "disruption budget" in done.stderr, done.stderr
        return done.returncode == 0

    def runs(self):
        records = (item["data"] for item in self.get("configmaps", "-n", "default", "-l", "run-of=a")["items"])
        return sorted(Run(float(data["start"]), float(data["end"]), data["pod"]) for data in records)

    def wait_for_run(self):
        """Wait until a ready Pod has just started a run, and return that Pod."""
        pods = self.ready_pods()

        def starting():
            return [run.pod for run in self.runs()[-1:] if run.pod in pods and run.end - run.start < 5]

        return eventually(starting, 120)[0]

    def overlaps(self):
        return [(first, second) for first, second in itertools.pairwise(self.runs()) if second.start < first.end]

    def is_validated(self, namespace="default"):
        done = self.attempt("kubectl", "patch", "shop/a", "-n", namespace, "--type=merge", "-p", _patch(13))
        return "13 is unlucky" in done.stderr

    @contextlib.contextmanager
    def writing(self, namespace="default"):
        """Write to the Shop continuously, and check that no write has failed."""
        results = []
        has_ended = threading.Event()

        def write():
            for number in range(5000):
                if has_ended.wait(0.05):
                    return
                results.append(
                    self.attempt("kubectl", "label", "shop/a", "-n", namespace, "--overwrite", f"n={number}")
                )

        thread = threading.Thread(target=write)
        thread.start()
        try:
            yield
        finally:
            has_ended.set()
            thread.join()
        assert [result.stderr for result in results if result.returncode] == []
        assert len(results) > 10

    def clean(self):
        """Delete everything that a test installs."""
        shared = "validatingwebhookconfigurations,clusterrolebindings,clusterroles"
        self.kubectl("delete", shared, "-l", f"app.kubernetes.io/name={NAME}")
        self.kubectl("delete", "roles,rolebindings", "-n", "default", "-l", f"app.kubernetes.io/name={NAME}")
        self.kubectl("delete", "crd/shops.example.com", f"namespace/{NAMESPACE}", "--ignore-not-found")
        self.kubectl("delete", "configmaps", "-n", "default", "-l", "run-of")


def _patch(replicas):
    return json.dumps({"spec": {"replicas": replicas}})


def _is_ready(pod):
    conditions = {item["type"]: item["status"] for item in pod["status"].get("conditions", ())}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
