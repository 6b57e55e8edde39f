"""Run a watcher and workers as processes, with an embedded API server and a real database."""

import contextlib
import os
import subprocess
import sys
import urllib.error
import urllib.request

import pytest

from opkit.testing import EmbeddedCluster
from tests.e2e.shared_queue.postgres_server import postgres_server
from tests.e2e.shared_queue.redis_server import RedisServer, redis_server
from tests.support.client import Api, eventually
from tests.support.internals import free_port

CONFIGMAPS = "/api/v1/namespaces/default/configmaps"


class Process:
    """Run `opkit run` with the handlers in a folder."""

    def __init__(self, folder, options, environment):
        port = free_port()
        self._url, self._log = f"http://127.0.0.1:{port}", folder / f"{port}.log"
        command = [sys.executable, "-m", "opkit", "run", "handlers.py", *options, "--metrics", f"127.0.0.1:{port}"]
        with self._log.open("w") as output:
            self.popen = subprocess.Popen(command, cwd=folder, env=environment, stdout=output, stderr=output)

    def log(self):
        return self._log.read_text()

    def wait_for(self, text):
        """Wait until the log contains this text."""
        eventually(lambda: text in self.log(), 60)

    def metric(self, name):
        """Return the values of a metric, or none while the process starts."""
        try:
            with urllib.request.urlopen(f"{self._url}/metrics", timeout=30) as response:
                lines = response.read().decode().splitlines()
        except urllib.error.HTTPError as error:
            error.close()
            return []
        except OSError:
            return []
        return [float(line.split()[-1]) for line in lines if line.startswith((f"{name}{{", f"{name} "))]

    def status(self):
        """Return the output of `opkit status`."""
        command = [sys.executable, "-m", "opkit", "status", "--pid", str(self.popen.pid)]
        return subprocess.check_output(command, text=True, timeout=60)


class Site:
    """Manage the processes of one operator, whose objects are ConfigMaps with the label `task`."""

    def __init__(self, folder, database, cluster, api):
        self.folder, self.database, self.api = folder, database, api
        self.is_redis = isinstance(database, RedisServer)
        url = database.url if self.is_redis else database.url()
        self._environment = {**os.environ, "KUBECONFIG": str(cluster.kubeconfig), "OPKIT_QUEUE": url}
        self._processes = []

    def start(self, role, **environment):
        self._processes.append(Process(self.folder, ["--role", role], self._environment | environment))
        return self._processes[-1]

    def close(self):
        for process in self._processes:
            process.popen.kill()
            process.popen.wait()
            print(process.log())

    def add(self, name, task, **data):
        """Create an object, and return its UID."""
        body = {"metadata": {"name": name, "labels": {"task": task}}, "data": data}
        return self.api.post(CONFIGMAPS, body).ok(201)["metadata"]["uid"]

    def edit(self, name, **data):
        self.api.patch(f"{CONFIGMAPS}/{name}", {"data": data}).ok(200)


@pytest.fixture(params=["postgres", "redis"])
def site(request, tmp_path):
    with (
        postgres_server() if request.param == "postgres" else redis_server(tmp_path) as database,
        EmbeddedCluster() as cluster,
        contextlib.closing(Api(cluster.url, cluster.token)) as api,
        contextlib.closing(Site(tmp_path, database, cluster, api)) as site,
    ):
        yield site
