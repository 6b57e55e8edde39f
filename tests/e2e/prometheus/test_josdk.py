"""Test the recording rules that expose opkit's metrics under Java Operator SDK names."""

import pytest

from tests.e2e.prometheus import JOSDK, check_rules, promtool

TARGET = 'job="operator", instance="a"'
CONTROLLER = f'{TARGET}, controller="webapps"'
QUEUE = f'{CONTROLLER}, name="webapps"'

SERIES = {
    f"opkit_info{{{TARGET}}}": 1,
    f'controller_runtime_reconcile_total{{{CONTROLLER}, result="success"}}': 5,
    f'controller_runtime_reconcile_total{{{CONTROLLER}, result="requeue_after"}}': 2,
    f'controller_runtime_reconcile_total{{{CONTROLLER}, result="error"}}': 4,
    f"controller_runtime_reconcile_errors_total{{{CONTROLLER}}}": 4,
    f"controller_runtime_terminal_reconcile_errors_total{{{CONTROLLER}}}": 1,
    f"controller_runtime_active_workers{{{CONTROLLER}}}": 3,
    f"controller_runtime_reconcile_time_seconds_sum{{{CONTROLLER}}}": 6.5,
    f"controller_runtime_reconcile_time_seconds_count{{{CONTROLLER}}}": 11,
    f"workqueue_adds_total{{{QUEUE}}}": 12,
    f'workqueue_depth{{{QUEUE}, priority="0"}}': 8,
    f'opkit_objects{{{TARGET}, resource="webapps.example.com"}}': 9,
    f'opkit_events_total{{{CONTROLLER}, type="modified", verdict="accepted", by=""}}': 20,
    f'opkit_events_total{{{CONTROLLER}, type="modified", verdict="refused", by="default"}}': 10,
    # A series from another program.
    'workqueue_adds_total{job="apiserver", instance="b", name="crd"}': 99,
}

MADE = {
    "reconciliations_started_total": 12,
    "reconciliations_success_total": 7,
    "reconciliations_failure_total": 4,
    "reconciliations_retries_total": 3,
    "reconciliations_active": 3,
    "reconciliations_queue": 8,
    "custom_resources": 9,
    'events_received_total{event="ResourceEvent", action="UPDATED"}': 30,
    "reconciliations_execution_duration_milliseconds_sum": 6500,
    "reconciliations_execution_duration_milliseconds_count": 11,
}


def check(folder, series, expected):
    check_rules(folder, JOSDK, {name: f"{value}x5" for name, value in series.items()}, 3, expected)


def test_the_rules_are_valid():
    promtool("check", "rules", str(JOSDK))


@pytest.mark.parametrize("name", MADE)
def test_metric_is_recorded_under_its_josdk_name(tmp_path, name):
    labels = '{controller_name="webapps", service_name="josdk"}'
    check(tmp_path, SERIES, {f"sum by (controller_name, service_name) ({name})": {labels: MADE[name]}})


@pytest.mark.parametrize("one", ["1", "1.0"])
def test_buckets_are_in_milliseconds(tmp_path, one):
    """Prometheus 2 stores a bucket bound as written, and Prometheus 3 normalizes it."""
    bounds = {"0.05": 2, "0.4": 3, "0.5": 4, one: 5, "+Inf": 6}
    metric = "controller_runtime_reconcile_time_seconds_bucket"
    series = {f'{metric}{{{CONTROLLER}, le="{bound}"}}': count for bound, count in bounds.items()}
    expected = {f'{{le="{bound}"}}': count for bound, count in {"50": 2, "500": 4, "1000": 5, "+Inf": 6}.items()}
    expression = "sum by (le) (reconciliations_execution_duration_milliseconds_bucket)"
    check(tmp_path, {f"opkit_info{{{TARGET}}}": 1, **series}, {expression: expected})
