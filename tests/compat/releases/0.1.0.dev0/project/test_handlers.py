"""The handlers, in virtual time: no cluster, no waiting."""

from collections.abc import Callable
from pathlib import Path

from opkit.testing import FakeEventInjector

HANDLERS = Path(__file__).with_name("handlers.py")
Injector = Callable[..., FakeEventInjector]


def test_makes_a_deployment(event_injector: Injector) -> None:
    op = event_injector(HANDLERS)
    shopoperator = op.add("shopoperators", "first", spec={"replicas": 2})
    op.drain()
    assert op.get("deployments", "first").spec["replicas"] == 2
    op.modify(shopoperator, {"spec": {"replicas": 3}})
    op.drain()
    assert op.get("deployments", "first").spec["replicas"] == 3


def test_says_how_many_are_ready(event_injector: Injector) -> None:
    op = event_injector(HANDLERS)
    shopoperator = op.add("shopoperators", "first", spec={"replicas": 2})
    op.drain()
    op.modify_status(("deployments", "first"), {"readyReplicas": 2})
    op.drain()
    assert op.get(shopoperator).status == {"replicas": 2}
    op.check_idempotent(shopoperator)
