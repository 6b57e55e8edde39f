"""Test that each alert fires for its own problem only."""

import pytest
import yaml

from opkit._generate.deployment_options.installation import Installation
from opkit._generate.manifests.monitoring import alerts
from tests.e2e.prometheus import ALERTS, check_rules, promtool

TARGET = 'namespace="shop", job="operator", instance="10.0.0.1:8080", pod="operator-1"'
OTHER_TARGET = TARGET.replace("0.1:", "0.2:").replace("operator-1", "operator-2")
CONTROLLER = 'controller="webapps"'
QUEUE = 'controller="webapps", name="webapps"'
RESOURCE = 'resource="webapps.example.com"'


def series(name, labels="", target=TARGET):
    return f"{name}{{{', '.join(filter(None, (target, labels)))}}}"


INFO = series("opkit_info", 'version="1"')
ERRORS = series("controller_runtime_reconcile_errors_total", CONTROLLER)
FAILED = series("controller_runtime_reconcile_total", f'{CONTROLLER}, result="error"')
SUCCEEDED = series("controller_runtime_reconcile_total", f'{CONTROLLER}, result="success"')
DEPTH = series("workqueue_depth", f'{QUEUE}, priority="0"')
LONGEST = series("workqueue_longest_running_processor_seconds", QUEUE)
FAILING = series("opkit_objects_failing", RESOURCE)
TERMINATING = series("opkit_oldest_terminating_seconds", RESOURCE)
SILENCE = series("opkit_stream_silence_seconds", RESOURCE)
BACKLOG_UP = series("opkit_backlog_up")
LAG = series("opkit_loop_lag_seconds")
LEADS = series("leader_election_master_status", 'name="webapps-operator"')
FOLLOWS = series("leader_election_master_status", 'name="webapps-operator"', OTHER_TARGET)

ALL = series("opkit_slots", 'state="all"')
HELD = series("opkit_slots", 'state="held"')
HELD_ELSEWHERE = series("opkit_slots", 'state="held"', OTHER_TARGET)

# One value per minute for two hours, with occasional failures, slow runs and queued objects.
HEALTHY = {
    INFO: "1x120",
    ERRORS: "0+1x120",
    FAILED: "0+1x120",
    SUCCEEDED: "0+20x120",
    DEPTH: "0 3 0 12 0 0 1 0x114",
    LONGEST: "0 0.1 30 200 0x117",
    FAILING: "0 2 1 0x118",
    TERMINATING: "0 0 60 120 0x117",
    SILENCE: "0 59 12 59 3 90 0x115",
    BACKLOG_UP: "1 0 0 1x117",
    LAG: "0.001 0.002 3 0.01 0.002x117",
    LEADS: "1x120",
    FOLLOWS: "0x120",
    ALL: "128x120",
    HELD: "128 85 64x118",
    HELD_ELSEWHERE: "0 32 64x118",
}

# The expected alerts, and the series that differ from HEALTHY. A failing finalizer also counts as a failure.
TROUBLES = {
    "the pod is gone": (
        "OperatorDown",
        dict.fromkeys(HEALTHY, "1x60 stale"),
    ),
    "a quarter of the runs fails": (
        "OperatorReconcileErrors",
        {ERRORS: "0+5x120", FAILED: "0+5x120", SUCCEEDED: "0+15x120"},
    ),
    "one object fails, and nothing else happens": (
        "OperatorObjectsFailing",
        {ERRORS: "10+0.2x120", FAILED: "10+0.2x120", SUCCEEDED: "50x120", FAILING: "0x60 1x60"},
    ),
    "a finalizer never succeeds": (
        "OperatorDeletionStuck OperatorObjectsFailing",
        {TERMINATING: "0+60x120", FAILING: "1x120"},
    ),
    "objects wait, and no run ends": (
        "OperatorQueueStuck",
        {ERRORS: "5x120", FAILED: "5x120", SUCCEEDED: "0+20x60 1200x60", DEPTH: "0x60 4x60"},
    ),
    "the shared queue's database is down": (
        "OperatorQueueDown",
        {BACKLOG_UP: "1x60 0x60"},
    ),
    "one run among others never ends": (
        "OperatorRunStuck",
        {LONGEST: "0x60 0+60x60"},
    ),
    "a watch is silent": (
        "OperatorStreamSilent",
        {SILENCE: "0x60 0+60x60"},
    ),
    "all replicas stand by": (
        "OperatorNoLeader",
        {LEADS: "1x60 0x60"},
    ),
    "nobody takes a part of the objects": (
        "OperatorObjectsUnowned",
        {HELD: "64x60 43x60"},
    ),
    "a handler blocks the event loop": (
        "OperatorLoopLate",
        {LAG: "0.001x60 5x60"},
    ),
}


def check_firing(folder, series, minute, *names, rules=ALERTS):
    """Assert that exactly these alerts fire at this minute."""
    expression = 'count by (alertname) (ALERTS{alertstate="firing"})'
    check_rules(folder, rules, series, minute, {expression: {f'{{alertname="{name}"}}': 1 for name in names}})


def generated(folder, name):
    """Write the alerts that `opkit generate` creates for one operator to a rule file."""
    operator = Installation(name=name, namespace="shop", image="", handlers=())
    file = folder / "generated.yaml"
    file.write_text(yaml.safe_dump({"groups": alerts(operator)}))
    return file


def test_the_rules_are_valid():
    assert "11 rules found" in promtool("check", "rules", str(ALERTS))


@pytest.mark.parametrize("minute", [5, 30, 60, 119])
def test_no_alert_fires_for_a_healthy_operator(tmp_path, minute):
    check_firing(tmp_path, HEALTHY, minute)


@pytest.mark.parametrize("trouble", TROUBLES)
def test_problem_fires_only_its_own_alerts(tmp_path, trouble):
    """Alerts generated for one operator ignore the problems of another."""
    names, values = TROUBLES[trouble]
    check_firing(tmp_path, {**HEALTHY, **values}, 100, *names.split())
    check_firing(tmp_path, {**HEALTHY, **values}, 100, *names.split(), rules=generated(tmp_path, "operator"))
    check_firing(tmp_path, {**HEALTHY, **values}, 100, rules=generated(tmp_path, "other"))


def test_every_alert_has_a_test_case():
    (group,) = yaml.safe_load(ALERTS.read_text())["groups"]
    assert {rule["alert"] for rule in group["rules"]} == set(" ".join(names for names, _ in TROUBLES.values()).split())


@pytest.mark.parametrize("minute", [62, 66, 75, 100])
def test_no_alert_fires_for_a_restart(tmp_path, minute):
    """The series vanish for some minutes, counters reset, and all objects wait for their first run."""
    values = {
        name: f"{value.removesuffix('120')}57 stale _x2 {value.removesuffix('120')}60"
        for name, value in HEALTHY.items()
        if value.endswith("x120")
    }
    check_firing(tmp_path, {**HEALTHY, **values, DEPTH: "0x57 stale _x2 5000 3000 1000 0x57"}, minute)


def test_metrics_of_other_frameworks_fire_no_alert(tmp_path):
    """Other frameworks export metrics with the same names."""
    values = {**HEALTHY, LONGEST: "0+60x120", DEPTH: "4x120", SUCCEEDED: "9x120", FAILED: "9x120", LEADS: "0x120"}
    del values[INFO]
    check_firing(tmp_path, values, 100)
