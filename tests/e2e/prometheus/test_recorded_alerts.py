"""Test the generated alerts on the metrics of running operators: with a leader, with shards and with a shared queue."""

import asyncio
import collections
import contextlib
import itertools
import re
import subprocess
import sys
import time
import urllib.request

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

import opkit
from opkit import Role
from opkit._endpoints.metrics.collector import metrics_of
from opkit._endpoints.metrics.samples import read
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.manifests.monitoring import alerts
from opkit.testing import ReplicaGroup
from tests.e2e.prometheus import check_rules
from tests.e2e.shared_queue.redis_server import redis_server
from tests.support.client import eventually
from tests.unit.sharedqueue.group import Group, settings

pytestmark = pytest.mark.full

GROUPS = alerts(Installation(name="operator", namespace="shop", image="", handlers=()))
QUERIED = set(re.findall(r"(\w+)\{", " ".join(rule["expr"] for rule in GROUPS[0]["rules"])))
MODES = ("single", "sharded", "queue")


class Recording:
    """Store scrapes as promtool's input series, with one value per minute."""

    def __init__(self):
        self.scrapes = []

    def scrape(self, pods):
        """Store the metric families of each pod, with the target labels that Prometheus adds."""
        values = {}
        for pod, families in pods.items():
            target = {"namespace": "shop", "job": "operator", "instance": f"{pod}:8080", "pod": pod}
            for sample in (sample for family in families for sample in family.samples if sample.name in QUERIED):
                labels = ",".join(f'{key}="{value}"' for key, value in {**sample.labels, **target}.items())
                values[f"{sample.name}{{{labels}}}"] = f"{sample.value:f}"
        self.scrapes.append(values)

    def check(self, folder, names, *, until=None):
        """Assert that these alerts fire at the end, or at minute `until` and no more at the end, and no other ever."""
        series = collections.defaultdict(list)
        for name in set().union(*self.scrapes):
            for before, scrape in itertools.pairwise([{}, *self.scrapes]):
                series[name].append(scrape.get(name, "stale" if name in before else "_"))
        end, firing = len(self.scrapes) - 1, 'ALERTS{alertstate="firing"}'
        wanted = {f'{{alertname="Operator{name}"}}': 1 for name in names.split()}
        expected = {f"last_over_time({firing}[1d])": wanted, firing: wanted}
        if until is not None:
            expected |= {f"{firing} offset {end - until}m": wanted, firing: {}}
        rules = folder / "rules.yaml"
        rules.write_text(yaml.safe_dump({"groups": GROUPS}))
        expected = {f"group by (alertname) ({expression})": samples for expression, samples in expected.items()}
        check_rules(folder, rules, {name: " ".join(values) for name, values in series.items()}, end, expected)


class Scenario(Recording):
    """Run an operator in virtual time. An object's name selects how its handler misbehaves until `is_fixed` is set."""

    def __init__(self, mode):
        super().__init__()
        self.is_fixed, self.numbers = False, itertools.count()
        registry = opkit.Registry()
        opkit.reconcile("v1", "configmaps", registry=registry)(self.reconcile)
        opkit.finalizer("v1", "configmaps", name="example.com/release", registry=registry)(self.release)
        # The default timeout would end the hung runs before their alerts fire.
        self.settings = settings(name="operator", parallel__limit=2, reconcile__timeout=None)
        self.settings.leader_election.mode = "sharded" if mode == "sharded" else "single"
        self.has_queue = mode == "queue"
        if self.has_queue:
            self.group = Group(registry, self.settings)
            self.group.drain()
            self.group.processes["watcher"] = self.group._process
            self.start("worker-1", "worker-2")
        else:
            self.group = ReplicaGroup(registry, n=2, settings=self.settings)

    async def reconcile(self, name, attempt):
        await asyncio.sleep(1)
        if name.startswith("flaky") and attempt < 2:
            raise opkit.TemporaryError("try again")
        if name.startswith("fails") and not self.is_fixed:
            raise ValueError("no such image")
        if name.startswith("invalid") and not self.is_fixed:
            raise opkit.PermanentError("no such size")
        while name.startswith(("hangs", "uncancellable")) and not self.is_fixed:
            with contextlib.suppress(*[asyncio.CancelledError] * name.startswith("uncancellable")):
                await asyncio.sleep(10)

    async def release(self, name):
        if name.startswith("stays") and not self.is_fixed:
            raise opkit.TemporaryError("still in use")

    def processes(self):
        """Return the live processes by pod name."""
        pods = self.group.processes if self.has_queue else {one.name: one.process for one in self.group}
        return {pod: process for pod, process in pods.items() if not process.has_ended}

    def start(self, *pods):
        """Start a process for each name. With a shared queue, the name selects its role."""
        for pod in pods:
            if self.has_queue:
                self.group.start(pod, Role.WATCH if pod.startswith("watcher") else Role.WORK, self.settings)
            else:
                self.group.join()

    def kill(self, *pods):
        for pod in pods:
            (self.group.processes[pod] if self.has_queue else self.group[int(pod[-1])]).kill()

    def add(self, prefix, count=1):
        return [self.group.add("configmaps", f"{prefix}-{next(self.numbers)}") for _ in range(count)]

    def run(self, minutes):
        """Create a healthy object and scrape the live processes, once per virtual minute."""
        for _ in range(minutes):
            self.add("well")
            self.group.advance(60)
            self.scrape({pod: metrics_of(read(process.operator)) for pod, process in self.processes().items()})


@pytest.fixture
def scenario(mode):
    """Yield an operator that has been healthy for a few minutes."""
    made = Scenario(mode)
    with made.group:
        made.run(3)
        yield made
        made.is_fixed = True


TROUBLES = []


def trouble(names, minutes, modes=MODES):
    """Register a generator that causes a problem, yields for some minutes, and then removes the cause."""

    def register(cause):
        TROUBLES.extend(pytest.param(mode, cause, names, minutes, id=f"{mode}-{cause.__name__}") for mode in modes)
        return cause

    return register


@trouble("Down", 8)
def all_processes_are_killed(scenario):
    scenario.kill(*scenario.processes())
    yield
    scenario.start("watcher-2", "worker-3")


@trouble("ReconcileErrors ObjectsFailing", 35)
def many_objects_fail(scenario):
    scenario.add("fails", 10)
    yield


@trouble("ObjectsFailing", 35)
def one_object_fails_permanently(scenario):
    (invalid,) = scenario.add("invalid")
    yield
    scenario.group.modify(invalid, {"data": {"size": "small"}})


@trouble("DeletionStuck ObjectsFailing", 35)
def a_finalizer_never_succeeds(scenario):
    (stays,) = scenario.add("stays")
    scenario.run(1)
    scenario.group.delete(stays)
    yield


@trouble("RunStuck", 25)
def one_run_hangs(scenario):
    scenario.add("hangs")
    yield


@trouble("QueueStuck RunStuck", 25)
def hung_runs_fill_all_slots(scenario):
    scenario.add("hangs", 20)
    yield


@trouble("QueueStuck", 25, ["queue"])
def all_workers_are_killed(scenario):
    scenario.kill("worker-1", "worker-2")
    yield
    scenario.start("worker-3")


@trouble("StreamSilent", 12)
def a_watch_gets_no_response(scenario):
    for verb in ("list", "watch"):
        scenario.group.fail(verb, "configmaps").unreachable(10_000)
    if scenario.has_queue:
        scenario.group.watch("configmaps").silence()
    else:
        scenario.group.api.down(1)  # ends the open watches
    yield
    scenario.group._faults.clear()


@trouble("NoLeader", 8, ["single", "queue"])
@trouble("NoLeader ObjectsUnowned", 8, ["sharded"])
def leases_cannot_be_written(scenario):
    for verb in ("create", "update"):
        scenario.group.fail(verb, "leases").times(10_000, status=403)
    yield
    scenario.group._faults.clear()


@trouble("ObjectsUnowned", 8, ["sharded"])
def a_handover_waits_for_a_hung_run(scenario):
    scenario.add("uncancellable", 20)
    scenario.run(1)
    scenario.start("pod-2", "pod-3", "pod-4", "pod-5")
    yield


@trouble("QueueDown", 8, ["queue"])
def the_queue_is_unreachable(scenario):
    scenario.group.cut(*scenario.processes())
    yield
    scenario.group.cut(*scenario.processes(), off=False)


@pytest.mark.parametrize(("mode", "cause", "names", "minutes"), TROUBLES)
def test_problem_fires_only_its_own_alerts_until_it_is_fixed(tmp_path, scenario, cause, names, minutes):
    steps = cause(scenario)
    next(steps)
    scenario.run(minutes)
    until = len(scenario.scrapes) - 1
    scenario.is_fixed = True
    next(steps, None)
    scenario.run(12)  # longer than the longest backoff, and than the rules' rate windows
    scenario.check(tmp_path, names, until=until)


def test_each_alert_has_a_case_in_each_mode_that_it_applies_to():
    names = {rule["alert"].removeprefix("Operator") for rule in GROUPS[0]["rules"]}
    cases = [case.values for case in TROUBLES]
    tested = {mode: {name for its, _, fired, _ in cases if its == mode for name in fired.split()} for mode in MODES}
    assert {mode: names - {"LoopLate"} - tested[mode] for mode in MODES} == {
        "single": {"ObjectsUnowned", "QueueDown"},
        "sharded": {"QueueDown"},
        "queue": {"ObjectsUnowned"},
    }


@pytest.mark.parametrize("mode", MODES)
def test_no_alert_fires_for_retries_deletions_and_replaced_pods(tmp_path, scenario):
    for number, pod in enumerate(scenario.processes()):
        flaky = scenario.add("flaky", 2)
        scenario.run(5)
        scenario.group.delete(flaky[0])
        scenario.kill(pod)
        scenario.run(2)
        scenario.start(f"{pod}-{number}")
    scenario.run(35)
    scenario.check(tmp_path, "")


BLOCKING = """
import time
import opkit

@opkit.reconcile("v1", "namespaces", field_selector="metadata.name=default")
async def reconcile():
    time.sleep(3)
"""


@contextlib.contextmanager
def real_process(folder, *options):
    """Start `opkit run` with a handler that blocks the event loop, and yield a function that scrapes it."""
    folder.mkdir(exist_ok=True)
    handlers, log = folder / "handlers.py", folder / "operator.log"
    handlers.write_text(BLOCKING)
    command = [sys.executable, "-m", "opkit", "run", handlers, "--metrics=127.0.0.1:0", *options]

    def scrape():
        address = eventually(lambda: re.search(r"Serving metrics at (\S+)\.\n", log.read_text()), 60)[1]
        with urllib.request.urlopen(f"http://{address}/metrics", timeout=30) as response:
            return list(text_string_to_metric_families(response.read().decode()))

    with log.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            yield scrape
        finally:
            process.kill()


def lag(families):
    (family,) = (family for family in families if family.name == "opkit_loop_lag_seconds")
    return family.samples[0].value


def check_loop_late(folder, scrape):
    # The lag meter needs real time, so each tenth of a second stands for a minute.
    recording = Recording()
    eventually(lambda: lag(scrape()) > 1, 60)
    for _ in range(7):
        recording.scrape({"pod-0": scrape()})
        time.sleep(0.1)
    recording.check(folder, "LoopLate")


@pytest.mark.parametrize("mode", ["single", "sharded"])
def test_a_blocking_handler_fires_loop_late(tmp_path, mode):
    with real_process(tmp_path, "--embedded", f"--leader-election={mode}", "--lease=operator") as scrape:
        check_loop_late(tmp_path, scrape)


def test_a_blocking_handler_in_a_worker_fires_loop_late(tmp_path):
    kubeconfig = tmp_path / "kubeconfig"
    with redis_server(tmp_path) as redis:
        queue = f"--queue={redis.url}"
        with real_process(tmp_path, queue, "--role=watch", "--embedded", f"--write-kubeconfig={kubeconfig}"):
            eventually(kubeconfig.exists, 60)
            with real_process(tmp_path / "worker", queue, "--role=work", f"--kubeconfig={kubeconfig}") as scrape:
                check_loop_late(tmp_path, scrape)
