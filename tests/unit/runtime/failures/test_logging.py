"""Test that a log handler, a log filter or an observer that raises changes nothing that the operator does."""

import asyncio
import contextlib
import logging

import pydantic
import pytest

import opkit
from opkit._cli.logs import _OPKIT_LOGGERS
from opkit.observer import Observer
from opkit.testing import FakeEventInjector
from tests.support.sizes import seeds
from tests.unit.runtime.invariants.feature_scenario import FeatureScenario, FeatureWorld
from tests.unit.runtime.invariants.scenario import Scenario
from tests.unit.runtime.invariants.world import World

pytestmark = pytest.mark.failing_logs

APPS = "apps.v1.example.com"


@contextlib.contextmanager
def failing_logs(place="handler", error=ConnectionError):
    """Raise an error for each record of any level, and yield the list of those records."""
    records = []

    def fail(record):
        records.append(record)
        raise error("the log service is down")

    handler = logging.Handler()
    handler.emit = fail
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(logging.root, "handlers", [handler])
        for name in _OPKIT_LOGGERS if place == "filter" else ():
            patch.setattr(logging.getLogger(name), "filters", [*logging.getLogger(name).filters, fail])
        yield records


def activity():
    """Return the calls, objects, Events and metrics of an operator whose handlers fail at first."""
    registry = opkit.Registry()

    @opkit.reconcile(APPS, health=True, registry=registry)
    def reconcile(attempt, logger, event):
        logger.warning("Reconciling.")
        event("Reconciling", "It has begun.")
        if attempt < 4:
            raise RuntimeError("the database is down")

    @opkit.finalizer(APPS, name="example.com/release", registry=registry)
    async def release(attempt):
        if attempt < 3:
            raise opkit.TemporaryError("still in use")

    with FakeEventInjector(registry, seed=1) as op:
        shop = op.add(APPS, "shop")
        op.advance(100)
        stored = op.get(shop)
        op.fail("patch", APPS).once(status=500)
        op.delete(shop)
        op.advance(300)
        calls = [(call.handler, call.attempt, call.at, call.outcome) for call in op.calls()]
        return calls, stored, op.list(APPS), op.list("events"), op.metric("controller_runtime_reconcile_errors_total")


@pytest.mark.parametrize("error", [ConnectionError, asyncio.CancelledError])
@pytest.mark.parametrize("place", ["handler", "filter"])
def test_retries_conditions_events_and_metrics_are_unchanged(caplog, capsys, place, error):
    caplog.set_level(logging.DEBUG)
    expected = activity()
    with failing_logs(place, error):
        assert activity() == expected
    report = "the log service is down' for this WARNING record of opkit.objects: 'Reconciling.'\n"
    assert capsys.readouterr().err.count(report) == 4


@pytest.mark.parametrize("seed", seeds(8))
@pytest.mark.parametrize(("make_world", "make_scenario"), [(World, Scenario), (FeatureWorld, FeatureScenario)])
@pytest.mark.full(keep=2)
def test_a_random_scenario_is_unchanged(caplog, make_world, make_scenario, seed):
    def trace():
        with contextlib.closing(make_world(seed)) as world:
            make_scenario(world).play()
            assert not world.oracle.violations
            return list(world.oracle.trace)

    caplog.set_level(logging.DEBUG)
    expected = trace()
    with failing_logs() as records:
        assert trace() == expected
    assert records


def test_workers_and_shards_keep_their_backoff(registry, start, caplog):
    attempts = []

    @opkit.reconcile(APPS, registry=registry, retry=opkit.Retry(initial=10, maximum=10))
    async def reconcile(attempt):
        attempts.append(attempt)
        raise RuntimeError("the database is down")

    caplog.set_level(logging.DEBUG)
    with failing_logs():
        op = start(registry)
        op.add(APPS, "shop")
        op.advance(25)
    assert attempts == [1, 2, 3]


@pytest.mark.parametrize("error", [ConnectionError, asyncio.CancelledError])
def test_an_observer_that_raises_is_disabled_even_if_that_cannot_be_logged(monkeypatch, error):
    class Broken(Observer):
        def on_run(self, *args):
            calls.append(args)
            raise error("the collector is down")

    calls, expected, create = [], activity(), opkit.Operator.__init__

    def with_observer(self, *, observers, **options):
        create(self, observers=[Broken(), *observers], **options)

    monkeypatch.setattr(opkit.Operator, "__init__", with_observer)
    with failing_logs():
        assert activity() == expected
    assert len(calls) == 1


def test_a_warning_of_the_compiler_does_not_fail_the_compilation(registry):
    @opkit.reconcile(APPS, registry=registry)
    def reconcile(nmae):
        """Have a parameter that looks misspelled."""

    with failing_logs() as records:
        registry.compile()
    assert records


def test_the_report_has_no_input_of_a_validation_error_and_no_forged_line(webapps, capsys):
    class Login(pydantic.BaseModel):
        port: int

    def reconcile(logger):
        try:
            Login(port="nobody-may-see")
        except pydantic.ValidationError as error:
            logger.error("Invalid:\n[ERROR] forged\x1b[2J %s", error)

    with failing_logs():
        op = webapps(reconcile)
        op.add("webapps", "shop")
        op.drain()
    report = capsys.readouterr().err
    assert r"Invalid:\n[ERROR] forged\x1b[2J" in report and "nobody-may-see" not in report
