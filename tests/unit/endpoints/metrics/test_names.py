"""The names: what dashboards and alerts for controller-runtime ask for is what opkit shows."""

from pathlib import Path

import pytest
import yaml

from opkit._endpoints.metrics.families import FAMILIES

MANAGER = yaml.safe_load((Path(__file__).parent / "controller_runtime.yaml").read_text())

# What a manager shows and opkit doesn't: webhooks, and the sizes of requests.
MISSING = {
    "controller_runtime_conversion_webhook_panics_total",
    "controller_runtime_webhook_panics_total",
    "rest_client_request_size_bytes",
    "rest_client_response_size_bytes",
}


def test_nothing_else_is_missing():
    """Whoever comes from controller-runtime finds the rest. The process's own metrics come from prometheus_client."""
    assert {name for name in MANAGER if not name.startswith("process_")} - set(FAMILIES) == MISSING


@pytest.mark.parametrize("name", sorted(set(MANAGER) & set(FAMILIES)))
def test_a_metric_is_as_in_controller_runtime(name):
    """Its type, its labels, and the spelling of its buckets, which Prometheus compares as text."""
    family, manager = FAMILIES[name], MANAGER[name]
    assert (family.kind, sorted(family.labels)) == (manager["type"], manager["labels"])
    assert [*family.buckets, *(["+Inf"] if family.buckets else [])] == manager.get("buckets", "").split()
