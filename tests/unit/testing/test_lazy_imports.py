"""Test handlers with `lazy import` in the event injector."""

import pytest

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
