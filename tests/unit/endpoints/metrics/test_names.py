"""Test that metric names match those of controller-runtime."""

from pathlib import Path

import pytest
import yaml

from opkit._endpoints.metrics.families import FAMILIES

MANAGER = yaml.safe_load((Path(__file__).parent / "controller_runtime.yaml").read_text())

# The controller-runtime metrics that opkit does not export.
MISSING = {
    "rest_client_request_size_bytes",
    "rest_client_response_size_bytes",
}


def test_only_request_size_metrics_are_missing():
    """The `process_*` metrics come from prometheus_client."""
    assert {name for name in MANAGER if not name.startswith("process_")} - set(FAMILIES) == MISSING


@pytest.mark.parametrize("name", sorted(set(MANAGER) & set(FAMILIES)))
def test_type_labels_and_buckets_match_controller_runtime(name):
    """Prometheus compares bucket bounds as strings."""
    family, manager = FAMILIES[name], MANAGER[name]
    assert (family.kind, sorted(family.labels)) == (manager["type"], manager["labels"])
    assert [*family.buckets, *(["+Inf"] if family.buckets else [])] == manager.get("buckets", "").split()
