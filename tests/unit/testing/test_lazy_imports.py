"""Test handlers with `lazy import` in the event injector."""

import importlib
import sys
from unittest import mock

import pytest

import opkit
from opkit.testing import FakeEventInjector

MODELS = """
import opkit
import pydantic

class Spec(pydantic.BaseModel):
    port: int = {port}

@opkit.resource("shops.v1.example.com")
class Shop(opkit.Object):
    spec: Spec
"""

HANDLERS = """
import opkit
lazy import counter
lazy import not_installed
lazy from models import Shop, Spec

@opkit.reconcile({resource})
def reconcile({parameter}, patch, unused: not_installed.Type = None):
    counter.runs += 1
    patch.metadata.labels.update(port=str({spec}.port), runs=str(counter.runs))
"""


@pytest.mark.parametrize(
    ("port", "resource", "parameter", "spec"),
    [
        (1, "Shop", "spec: Spec", "spec"),
        (2, "'shops.v1.example.com'", "spec: Spec", "spec"),
        (3, "'shops.v1.example.com'", "shop: Shop", "shop.spec"),
    ],
)
def test_each_test_and_each_restart_has_its_own_modules(event_injector, tmp_path, port, resource, parameter, spec):
    (tmp_path / "models.py").write_text(MODELS.format(port=port))
    (tmp_path / "counter.py").write_text("runs = 0")
    (tmp_path / "handlers.py").write_text(HANDLERS.format(resource=resource, parameter=parameter, spec=spec))
    op = event_injector(tmp_path / "handlers.py")
    shop = op.add("shops", "books", spec={})
    op.drain()
    assert op.get(shop).labels == {"port": str(port), "runs": "1"}
    op.restart()
    op.drain()
    assert op.get(shop).labels == {"port": str(port), "runs": "1"}
    assert len(op.calls()) == 2


IMPORTED = """
import opkit
lazy import lazy_provider

@opkit.reconcile("configmaps")
def reconcile(patch):
    patch.metadata.labels["provider"] = lazy_provider.name()
"""


def test_a_mock_reaches_a_module_that_an_earlier_test_has_resolved(tmp_path, monkeypatch):
    (tmp_path / "lazy_handlers.py").write_text(IMPORTED)
    (tmp_path / "lazy_provider.py").write_text("def name():\n    return 'real'")
    monkeypatch.syspath_prepend(tmp_path)

    def provider():
        with FakeEventInjector(handlers) as op:
            one = op.add("configmaps", "one")
            op.settle()
            return op.get(one).labels["provider"]

    with opkit.Registry().as_default(), mock.patch.dict(sys.modules):
        handlers = importlib.import_module("lazy_handlers")
        assert provider() == "real"
        with mock.patch("lazy_provider.name", return_value="mock"):
            assert provider() == "mock"


def test_a_module_that_the_test_has_resolved_is_unloaded_with_the_handlers(tmp_path):
    (tmp_path / "lazy_handlers.py").write_text(IMPORTED)
    (tmp_path / "lazy_provider.py").write_text("calls = []")
    for _ in range(2):
        with FakeEventInjector(tmp_path / "lazy_handlers.py"):
            provider = sys.modules["lazy_handlers"].lazy_provider
            provider.calls.append(1)
            assert provider.calls == [1]
