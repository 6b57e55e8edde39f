"""Test handlers that create Prometheus metrics."""

import importlib
import sys

import pytest
from prometheus_client import REGISTRY

import opkit
from opkit._registry.loader import LoadError
from opkit.testing import FakeEventInjector

HANDLERS = """
import opkit
from prometheus_client import Counter

RUNS = Counter("counted_runs", "Runs.")

@opkit.reconcile("example.com", "v1", "webapps")
def reconcile():
    RUNS.inc()
"""
AT_STARTUP = """
import opkit
from prometheus_client import Counter

@opkit.startup()
def start(memo):
    memo.runs = Counter("startup_runs", "Runs.")

@opkit.reconcile("example.com", "v1", "webapps")
def reconcile(memo):
    memo.runs.inc()
"""


@pytest.fixture
def file(tmp_path):
    (path := tmp_path / "counted_handlers.py").write_text(HANDLERS)
    return path


def runs(op, name="counted_runs_total"):
    op.add("webapps", f"shop-{len(op.list('webapps'))}")
    op.settle()
    return REGISTRY.get_sample_value(name)


def test_each_injector_has_its_own_metrics(file):
    for _ in range(2):
        with FakeEventInjector(file) as op:
            assert runs(op) == 1
    assert REGISTRY.get_sample_value("counted_runs_total") is None


def test_two_loads_can_be_open_at_once(file, event_injector, replicas):
    assert [runs(event_injector(file)), runs(replicas(file, n=2))] == [1, 1]


@pytest.mark.full
def test_a_restart_resets_metrics_and_a_replay_does_not(file, event_injector):
    op = event_injector(file)
    runs(op)
    op.restart()
    op.settle()
    assert REGISTRY.get_sample_value("counted_runs_total") == 1
    op.check_converges()
    assert runs(op) == 2


def test_a_module_that_the_test_imported_gets_its_metrics_back(file, monkeypatch):
    monkeypatch.setattr("opkit._registry.registry._default", opkit.Registry())
    monkeypatch.syspath_prepend(file.parent)
    module = importlib.import_module(file.stem)
    try:
        module.RUNS.inc(10)
        with FakeEventInjector(module) as op:
            op.restart()
            assert runs(op) == 1
        assert REGISTRY.get_sample_value("counted_runs_total") == 10
    finally:
        REGISTRY.unregister(sys.modules.pop(file.stem).RUNS)


def test_each_process_can_create_a_metric_at_startup(file, event_injector, replicas):
    file.write_text(AT_STARTUP)
    op = event_injector(file)
    op.restart()
    assert runs(op, "startup_runs_total") == 1
    replica_group = replicas(file, n=2)
    replica_group.settle()
    assert replica_group.leader is not None


def test_a_duplicate_in_one_process_fails_as_in_production(file, event_injector):
    file.write_text(f"{HANDLERS}\nCounter('counted_runs', 'Again.')\n")
    with pytest.raises(LoadError, match="Duplicated timeseries"):
        event_injector(file)
    assert REGISTRY.get_sample_value("counted_runs_total") is None
    file.write_text(f"{HANDLERS}    Counter('counted_runs', 'Again.')\n")
    op = event_injector(file)
    op.add("webapps", "shop")
    op.drain()
    assert "Duplicated timeseries" in str(op.calls()[0].error)
