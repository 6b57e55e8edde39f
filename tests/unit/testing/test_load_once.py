"""Test `load_once`, and the errors that recommend it."""

import importlib
import sys
import textwrap
import types
from unittest import mock

import prometheus_client
import pytest

from opkit.errors import OpkitError
from opkit.testing import FakeEventInjector, NotSettled

TABLES = """
    import orm, shop_state

    assert __file__ not in orm.tables, "the table is already defined"
    orm.tables.append(__file__)

    def count():
        shop_state.runs += 1
"""
HANDLERS = """
    import opkit, shop_state

    @opkit.reconcile("shops.v1.example.com")
    def reconcile(patch):
        count()
        patch.status["runs"] = shop_state.runs
"""


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Return a function that writes modules, and returns the handler file."""
    monkeypatch.setitem(sys.modules, "orm", types.SimpleNamespace(tables=[]))

    def write(handlers, folder=".", **modules):
        for name, text in {"shop_handlers": handlers, "shop_state": "runs = 0", **modules}.items():
            file = tmp_path / folder / f"{name}.py"
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(textwrap.dedent(text))
        return tmp_path / folder / "shop_handlers.py"

    return write


def runs_after_restart(file, **options):
    with FakeEventInjector(file, **options) as op:
        shop = op.add("shops", "books")
        op.settle()
        op.restart()
        op.check_converges()
        return op.get(shop).status["runs"]


@pytest.mark.parametrize(
    ("handlers", "modules", "names"),
    [
        (f"{HANDLERS}\n    from orm_tables import count", {"orm_tables": TABLES}, "orm_tables"),
        (
            f"{HANDLERS}\n    def count(): import orm_tables; orm_tables.count()",
            {"orm_tables": TABLES},
            "x, orm_tables",
        ),
        (f"{HANDLERS}\n    from db.tables import count", {"db/__init__": "", "db/tables": TABLES}, ["db.tables"]),
        (f"{HANDLERS}\n    from db.tables import count", {"db/tables": TABLES}, ["db"]),
        (
            f"{HANDLERS}\n    from db import count",
            {"db/__init__": "from .count import count", "db/count": TABLES},
            "db",
        ),
        (TABLES + HANDLERS, {}, ["shop_handlers"]),
        ("import orm_tables", {"orm_tables": TABLES + HANDLERS}, ["orm_tables"]),
    ],
    ids=["module", "lazy", "submodule", "namespace-package", "package", "handler-file", "with-handlers"],
)
def test_only_the_named_modules_survive_restarts_and_tests(project, handlers, modules, names):
    file = project(handlers, **modules)
    assert [runs_after_restart(file, load_once=names) for _ in range(2)] == [1, 1]


def test_a_restart_resets_what_a_lazily_imported_module_has_assigned(project):
    counter = "import shop_state\ndef count(): shop_state.runs += 1"
    file = project(f"{HANDLERS}\n    def count(): import counter; counter.count()", counter=counter)
    assert runs_after_restart(file) == 1


def test_projects_keep_their_own_modules_of_one_name(project):
    files = [project(f"{HANDLERS}\n    from orm_tables import count", folder, orm_tables=TABLES) for folder in "ab"]
    for file in files * 2:
        FakeEventInjector(file, load_once="orm_tables").close()
    assert sys.modules["orm"].tables == [str(file.with_name("orm_tables.py")) for file in files]


def test_a_later_test_can_import_the_module(project, monkeypatch):
    file = project(f"{HANDLERS}\n    from orm_tables import count", orm_tables=TABLES)
    FakeEventInjector(file, load_once="orm_tables").close()
    monkeypatch.syspath_prepend(file.parent)
    try:
        assert runs_after_restart(file, load_once=[importlib.import_module("orm_tables")]) == 1
    finally:
        del sys.modules["orm_tables"], sys.modules["shop_state"]


def test_the_modules_metrics_stay_registered(project):
    metrics = "import prometheus_client\nRUNS = prometheus_client.Gauge('runs_of_shops', 'Runs')\ncount = RUNS.inc"
    file = project(f"{HANDLERS}\n    from gauges import count", gauges=metrics)
    for total in (1, 2):
        with FakeEventInjector(file, load_once="gauges") as op:
            gauge = sys.modules["gauges"].RUNS
            op.add("shops", "books")
            op.drain()
            assert prometheus_client.REGISTRY.get_sample_value("runs_of_shops") == total
    prometheus_client.REGISTRY.unregister(gauge)


def test_a_failed_second_load_names_the_option(project):
    file = project(f"{HANDLERS}\n    from orm_tables import count", orm_tables=TABLES)
    advice = r"already defined.*\n.*add orm_tables to the ini option opkit_load_once"
    with FakeEventInjector(file) as op, pytest.raises(OpkitError, match=advice):
        op.restart()
    with pytest.raises(OpkitError, match=advice):
        FakeEventInjector(file)


def test_a_failed_first_load_does_not_name_it(project):
    with pytest.raises(OpkitError, match="ZeroDivisionError") as raised:
        FakeEventInjector(project("1 / 0"))
    assert "load_once" not in str(raised.value)


@pytest.mark.parametrize("check", ["restart", "check_converges"])
def test_a_mock_with_an_earlier_class_needs_the_option(project, check):
    count = """
    import contextlib, provider

    def count():
        with contextlib.suppress(provider.NotFound):
            provider.get()
    """
    file = project(HANDLERS + count, provider="class NotFound(Exception): ...\ndef get(): ...")

    def run(**options):
        with FakeEventInjector(file, **options) as op:
            provider = sys.modules["provider"]
            provider.get = mock.Mock(side_effect=provider.NotFound)
            op.add("shops", "books")
            getattr(op, check)()
            op.settle()

    run(load_once="provider")
    with pytest.raises(NotSettled, match=r"provider.NotFound has been defined again.*load_once"):
        run()


@pytest.mark.parametrize("names", ["tables.py", ["db/tables"], True, [3], "db.*"])
def test_only_names_are_accepted(project, names):
    with pytest.raises(ValueError, match="load_once takes the names of modules"):
        FakeEventInjector(project(HANDLERS), load_once=names)
