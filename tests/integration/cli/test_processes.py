"""Test `opkit run --processes`."""

import collections
import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import urllib.error
import urllib.parse
import urllib.request

import pytest

from opkit.testing import EmbeddedCluster
from tests.support.client import Api, eventually

HANDLERS = """
import asyncio, os
import opkit

@opkit.startup()
def times(settings):
    election = settings.leader_election
    election.lease_duration, election.renew_deadline, election.retry_period = 5, 4, 1

@opkit.reconcile("v1", "configmaps")
async def reconcile(name, body, logger):
    logger.info("begins in %d %s", os.getpid(), "-" * 10_000 if name.startswith("long") else "")
    await asyncio.sleep(float((body.get("data") or {}).get("seconds", 0)))
    logger.info("ends in %d", os.getpid())
"""

CONFIGMAPS = "/api/v1/namespaces/default/configmaps"


class Group:
    """Run `opkit run --processes 2`."""

    def __init__(self, folder, kubeconfig, *options, handlers=HANDLERS):
        (folder / "handlers.py").write_text(handlers)
        self.output, self.folder = folder / "output", folder
        # A private TMPDIR isolates this operator's status socket from others on the machine.
        self.environment = {**os.environ, "KUBECONFIG": str(kubeconfig), "TMPDIR": str(folder), "POD_NAME": "shop"}
        self.environment.pop("XDG_RUNTIME_DIR", None)
        with self.output.open("wb") as output:
            self.process = subprocess.Popen(
                self.command("run", "handlers.py", "--processes", "2", "--lease", "op", *options),
                env=self.environment,
                cwd=folder,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )

    @staticmethod
    def command(*arguments):
        return [sys.executable, "-m", "opkit", *arguments]

    def json_of(self, *arguments):
        """Run another opkit command, and return its JSON output."""
        command = self.command(*arguments, "-o", "json")
        return json.loads(subprocess.check_output(command, env=self.environment, cwd=self.folder, timeout=30))

    @property
    def lines(self):
        return self.output.read_text().splitlines()

    def said(self, text):
        return [line for line in self.lines if text in line]

    def working(self):
        """Wait until both processes have joined the shard ring, and return their PIDs."""
        eventually(lambda: len(self.said("Joined the sharded replicas")) >= 2 or self.process.poll() is not None, 60)
        pids = self.children()
        assert len(pids) == 2, self.output.read_text()
        return pids

    def children(self):
        found = subprocess.run(["pgrep", "-P", str(self.process.pid)], capture_output=True, text=True, check=False)
        return [int(pid) for pid in found.stdout.split()]

    def runs(self):
        """Return the process number, object name and PID of each started run."""
        return re.findall(r" ([12]) opkit\.objects .*/(\S+)\] reconcile: begins in (\d+)", self.output.read_text())

    def close(self):
        for pid in [self.process.pid, *self.children()]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.process.wait(10)


@contextlib.contextmanager
def running(folder, kubeconfig, *options, **more):
    group = Group(folder, kubeconfig, *options, **more)
    try:
        yield group
    finally:
        group.close()


def manifests(count):
    """Yield ConfigMaps and a free Lease, which saves the initial wait for a possible holder."""
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "op"}, "spec": {}}
    configmap = {"apiVersion": "v1", "kind": "ConfigMap"}
    yield lease
    yield from ({**configmap, "metadata": {"name": f"long{number}"}} for number in range(count))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    path = tmp_path_factory.mktemp("manifests") / "lease.json"
    path.write_text(json.dumps(*manifests(0)))
    with EmbeddedCluster([path]) as cluster:
        yield cluster


@pytest.fixture
def api(cluster):
    api = Api(cluster.url, cluster.token)
    yield api
    api.close()


def get(url, method="GET", **headers):
    """Return the status and body of a response."""
    try:
        request = urllib.request.Request(url, method=method, headers=headers)
        with urllib.request.urlopen(request, timeout=10) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


def test_processes_share_objects_and_endpoints_and_are_restarted(tmp_path):
    (tmp_path / "token").write_text("t")
    (tmp_path / "objects.yaml").write_text("\n---\n".join(map(json.dumps, manifests(20))))
    endpoints = ["-L", "http://127.0.0.1:0/healthz", "--metrics", ":0", "--trigger", ":0", "--trigger-token", "token"]
    endpoints += ["--ui", ":0"]
    with running(tmp_path, "nowhere", "--embedded", "--apply", "objects.yaml", *endpoints) as group:
        first, second = group.working()
        eventually(lambda: _are_shared(group.runs()), 30)
        _check_log(group)
        _check_endpoints(group)
        _check_state(group)
        os.kill(second, signal.SIGKILL)
        assert eventually(lambda: group.said("Process 2 exited on SIGKILL; restarting it in 0.5 s."), 10)
        eventually(lambda: len(group.said(" 2 opkit.lease")) == 2, 30)
        assert first in group.working() and second not in group.working()
        group.process.send_signal(signal.SIGTERM)
        assert group.process.wait(20) == 0
        assert len(group.said("Stopping on SIGTERM")) == 1


def _are_shared(runs):
    """Return whether all objects are reconciled and both processes own some. A reassigned object runs twice."""
    owners = {name: number for number, name, _ in runs}
    return len(owners) == 20 and set(owners.values()) == {"1", "2"}


def _check_log(group):
    """Assert that log lines are not interleaved, even long ones."""
    logged = [line for line in group.lines if "opkit." in line]
    assert all(re.match(r"\[[^]]+\] [012] opkit\.\w+ +\[\w+ *\] ", line) for line in logged)
    assert all(line.count("opkit.objects") <= 1 for line in logged)


def _check_endpoints(group):
    """Assert that probes, metrics and triggers cover both processes."""
    health, metrics, triggers = (
        re.search(rf"Serving {what} at (\S+)\.$", group.output.read_text(), re.MULTILINE)[1]
        for what in ("probes", "metrics", "triggers")
    )
    status, text = get(f"http://{health}/healthz")
    assert status == 200 and {"process 1: lease", "process 2: lease"} <= json.loads(text)["checks"].keys()
    assert eventually(lambda: get(f"http://{health}/readyz")[0] == 200)
    _, text = get(f"http://{metrics}/metrics")
    counted = re.findall(r'^controller_runtime_reconcile_total\{process="(\d)",.*result="success"\} (\S+)', text, re.M)
    assert [number for number, _ in counted] == ["1", "2"] and all(float(count) > 0 for _, count in counted)
    place, token = f"http://{triggers}/reconcile/configmaps/default", {"Authorization": "Bearer t"}
    before = collections.Counter(name for _, name, _ in group.runs())
    asked = [get(f"{place}/{name}", "POST", **token)[0] for name in ("long1", "long2", "long3", "long4", "none")]
    assert asked == [202, 202, 202, 202, 404]
    assert get(f"{place}/long1", "POST")[0] == 401
    asked_for = collections.Counter(["long1", "long2", "long3", "long4"])
    eventually(lambda: collections.Counter(name for _, name, _ in group.runs()) >= before + asked_for)


def _check_state(group):
    """Assert that the status API, `opkit status` and `opkit explain` cover both processes."""
    page = re.search(r"Serving the web UI at (\S+)\.$", group.output.read_text(), re.MULTILINE)[1]
    names, after = [], ""
    while after is not None:
        found = json.loads(get(f"http://{page}/api/v1/objects?limit=3&after={urllib.parse.quote(after)}")[1])
        assert len(found["objects"]) == 3 or found["next"] is None
        names, after = names + [one["name"] for one in found["objects"]], found["next"]
    assert len(names) == len(set(names)) == 20
    found = json.loads(get(f"http://{page}/api/v1/objects?q=long1&limit=1&total=1")[1])
    assert ([one["name"] for one in found["objects"]], found["total"]) == (["long1"], sum("long1" in n for n in names))
    found = group.json_of("status")
    assert found["operator"]["pid"] == group.process.pid
    assert [one["pid"] for one in found["operator"]["processes"]] == group.children()
    assert [(one["controller"], one["objects"]) for one in found["controllers"]] == [("configmaps", 20)]
    for name in ("long1", "long2", "long3", "long4"):
        assert [one["outcome"] for one in group.json_of("explain", "configmaps", name)["decisions"] if "outcome" in one]


@pytest.mark.full
def test_second_signal_stops_all_processes_immediately(tmp_path, cluster, api):
    api.post(CONFIGMAPS, {"metadata": {"name": "slow"}, "data": {"seconds": "60"}}).ok(201)
    with running(tmp_path, cluster.kubeconfig) as group:
        children = group.working()
        eventually(lambda: [run for run in group.runs() if run[1] == "slow"], 30)
        group.process.send_signal(signal.SIGINT)
        eventually(lambda: group.said("Stopping on SIGINT"))
        eventually(lambda: len(group.children()) == 1)  # the idle process has exited
        group.process.send_signal(signal.SIGINT)
        assert group.process.wait(5) == 130
        assert not any(map(_is_running, children))
    api.delete(f"{CONFIGMAPS}/slow").ok(200)


def test_workers_exit_when_the_supervisor_is_killed(tmp_path, cluster):
    with running(tmp_path, cluster.kubeconfig) as group:
        children = group.working()
        group.process.kill()
        eventually(lambda: not any(map(_is_running, children)), 20)


def _is_running(pid):
    try:
        with open(f"/proc/{pid}/stat") as file:
            return file.read().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


@pytest.mark.full
def test_registration_error_is_printed_once_and_exits_with_1(tmp_path, cluster):
    handlers = "import opkit\n@opkit.reconcile('pods')\ndef f(old): pass\n"
    with running(tmp_path, cluster.kubeconfig, handlers=handlers) as group:
        assert group.process.wait(30) == 1
        assert [line for line in group.lines if line.strip()] == group.said("handlers.py:")


@pytest.mark.full
def test_rejected_credentials_stop_all_processes(tmp_path, cluster):
    """A restart would be rejected too."""
    config = tmp_path / "kubeconfig"
    config.write_text(cluster.kubeconfig.read_text().replace(cluster.token, "nobody-knows-this"))
    with running(tmp_path, config) as group:
        assert group.process.wait(30) == 1
        assert len(group.said("the API server rejected the credentials")) == 1


@pytest.mark.parametrize(
    ("options", "said"),
    [
        (["--until-idle"], "--until-idle only works with a single replica, so it can't be combined with --processes"),
        (["--leader-election", "single"], "--processes shards the objects, so it only works with --leader-election"),
        (["--standalone"], "--processes shards the objects"),
    ],
)
@pytest.mark.full(keep=1)
def test_options_that_conflict_with_processes_are_rejected(write, opkit_command, options, said):
    write(handlers=HANDLERS)
    result = opkit_command("run", "handlers.py", "--processes", "2", *options)
    assert result.exit_code == 2 and said in result.stderr
