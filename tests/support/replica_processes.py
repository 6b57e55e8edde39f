"""
Run operator replicas as processes against any API server, and record their handler calls.

`Promises` holds shared tests; a subclass must have a `site` fixture.
"""

import contextlib
import os
import signal
import subprocess
import sys
import time

from tests.support.client import eventually

# The Lease duration, in seconds.
DURATION = 3.0

HANDLERS = """
import asyncio, os, time
import opkit

def note(what):
    with open(os.environ["REPLICA_LOG"], "a") as file:
        file.write(f"{time.monotonic():.3f} {os.environ['POD_NAME']} {what}\\n")

@opkit.startup()
def times(settings):
    settings.name = "opkit"
    election = settings.leader_election
    election.lease_duration, election.renew_deadline, election.retry_period = 3, 2, 0.5
    election.max_loop_block = 5
    settings.watch.reconnect_backoff = 0.2

def task(name):
    return opkit.reconcile("v1", "configmaps", label_selector=f"task={name}", controller=name)

@task("quick")
async def quick(name, body):
    note(f"{name} {body['data']['n']}")

@task("writes")
async def writes(name, body, cluster):
    note(f"{name} begins")
    await asyncio.sleep(float(body["data"]["n"]))
    await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "written"},
                         "data": {"by": os.environ["POD_NAME"]}})
    note(f"{name} has written")

@task("sleeps")
def sleeps(name, body):
    note(f"{name} begins")
    time.sleep(float(body["data"]["n"]))
    note(f"{name} ends")

@task("threads")
async def threads(name, body):
    await asyncio.to_thread(sleeps, name, body)

@task("blocks")
async def blocks(name, body):
    sleeps(name, body)
"""

# Within a test, only a release can then lead to a takeover.
LONG_LEASE = """
@opkit.startup()
def long_lease(settings):
    election = settings.leader_election
    election.lease_duration = 600
    election.renew_deadline = 400
"""


class Replica:
    """Run one replica in a subprocess."""

    def __init__(self, site, name, kubeconfig):
        self.name = name
        self.output = site.folder / f"{name}.output"
        environment = {
            **os.environ,
            "KUBECONFIG": str(kubeconfig),
            "PYTHONUNBUFFERED": "1",
            "POD_NAME": name,
            "REPLICA_LOG": str(site.log),
        }
        options = ["-n", site.namespace, "--lease", "op", "--lease-namespace", site.namespace]
        with self.output.open("ab") as output:
            self.process = subprocess.Popen(
                [sys.executable, "-m", "opkit", "run", str(site.handlers), *options],
                env=environment,
                stdout=output,
                stderr=output,
            )

    def send(self, number):
        self.process.send_signal(number)
        return time.monotonic()

    def said(self, text):
        return text in self.output.read_text()


class Site:
    """Manage the replicas in one namespace. `api` is the test's own client."""

    def __init__(self, folder, api, kubeconfig, namespace):
        self.folder, self.api, self.kubeconfig, self.namespace = folder, api, kubeconfig, namespace
        self.log, self.handlers = folder / "log", folder / "handlers.py"
        self.log.touch()
        self.handlers.write_text(HANDLERS)
        self._replicas = []
        self._configmaps = f"/api/v1/namespaces/{namespace}/configmaps"
        self.leases = f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"
        # A free Lease saves the initial wait for a possible holder.
        api.post(self.leases, {"metadata": {"name": "op"}, "spec": {}}).ok(201)

    def start(self, name, kubeconfig=None):
        replica = Replica(self, name, kubeconfig or self.kubeconfig)
        self._replicas.append(replica)
        return replica

    def pair(self):
        """Start two replicas, and return the leader and the standby once both are ready."""
        both = [self.start("first"), self.start("second")]
        eventually(lambda: any(one.said("Acquired leader lease") for one in both), 30)
        eventually(lambda: any(one.said("Waiting for leader lease") for one in both), 30)
        return sorted(both, key=lambda one: not one.said("Acquired leader lease"))

    def close(self):
        for replica in self._replicas:
            if replica.process.poll() is None:
                replica.process.kill()
            replica.process.wait(10)

    def holder(self):
        """Return the name of the pod that holds the Lease."""
        answer = self.api.get(f"{self.leases}/op")
        return ((answer.body or {}).get("spec") or {}).get("holderIdentity", "").rpartition("_")[0]

    def add_task(self, name, task, n):
        """Create an object for one of the handlers."""
        meta = {"name": name, "labels": {"task": task}}
        self.api.post(self._configmaps, {"metadata": meta, "data": {"n": str(n)}}).ok(201)

    def configmap(self, name):
        return self.api.get(f"{self._configmaps}/{name}").body

    def notes(self):
        """Return the handlers' records as (time, replica, text)."""
        lines = [line.split(" ", 2) for line in self.log.read_text().splitlines()]
        return [(float(moment), who, what) for moment, who, what in lines]

    def moment(self, replica, what, within=20):
        """Wait until a replica has recorded this text, and return the time of the record."""
        return eventually(lambda: [at for at, *note in self.notes() if note == [replica.name, what]], within)[0]


@contextlib.contextmanager
def opened(*arguments):
    site = Site(*arguments)
    try:
        yield site
    finally:
        site.close()


class Promises:
    """Test the leader election guarantees that hold on every API server."""

    def test_standby_takes_over_before_the_lease_expires_after_a_graceful_shutdown(self, site):
        site.handlers.write_text(HANDLERS + LONG_LEASE)
        site.add_task("a", "quick", 1)
        leader, standby = site.pair()
        site.moment(leader, "a 1")
        leader.send(signal.SIGTERM)
        site.moment(standby, "a 1")
        assert site.holder() == standby.name
        assert leader.process.wait(10) == 0

    def test_paused_leader_resumes_as_a_standby_without_writing(self, site):
        leader, standby = site.pair()
        site.add_task("a", "writes", 0.5)
        site.moment(leader, "a begins")
        leader.send(signal.SIGSTOP)
        site.moment(standby, "a has written")
        leader.send(signal.SIGCONT)
        eventually(lambda: leader.said(f"held by {standby.name}_"), 10)
        time.sleep(0.7)  # longer than the rest of its run
        assert site.configmap("written")["data"] == {"by": standby.name}
        assert leader.process.poll() is None and standby.process.poll() is None
        assert (leader.name, "a has written") not in [note[1:] for note in site.notes()]
