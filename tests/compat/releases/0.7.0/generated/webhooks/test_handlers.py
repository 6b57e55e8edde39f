"""Test the handlers against a simulated cluster, in virtual time."""

from collections.abc import Callable
from pathlib import Path

import opkit
import pytest
from opkit.testing import FakeEventInjector

HANDLERS = Path(__file__).with_name("handlers.py")
Injector = Callable[..., FakeEventInjector]


# Runs the test again for each kill, failed request and delayed watch that the
# operator could meet, and fails if it does not recover from one.
@pytest.mark.opkit_faults
def test_creates_a_deployment(event_injector: Injector) -> None:
    op = event_injector(HANDLERS)
    shopoperator = op.add("shopoperators", "first", spec={"replicas": 2})
    op.drain()
    assert op.get("deployments", "first").spec["replicas"] == 2
    op.modify(shopoperator, {"spec": {"replicas": 3}})
    op.drain()
    assert op.get("deployments", "first").spec["replicas"] == 3


def test_is_ready_after_the_rollout(event_injector: Injector) -> None:
    op = event_injector(HANDLERS)
    shopoperator = op.add("shopoperators", "first", spec={"replicas": 2})
    op.drain()
    assert not opkit.is_ready(op.get(shopoperator))
    op.make_ready(("deployments", "first"))
    op.drain()
    assert opkit.is_ready(op.get(shopoperator))
    assert op.get(shopoperator).status["replicas"] == 2
    op.check_idempotent(shopoperator)


def test_reverts_manual_changes(event_injector: Injector) -> None:
    op = event_injector(HANDLERS)
    op.add("shopoperators", "first", spec={"replicas": 2})
    op.drain()
    op.modify(("deployments", "first"), {"spec": {"replicas": 0}})
    op.drain()
    assert op.get("deployments", "first").spec["replicas"] == 2


# Changes the sample's name and each field within the CRD's schema, and fails if a
# handler crashes, a child is rejected, or an edit has the wrong result.
def test_schema(event_injector: Injector) -> None:
    op = event_injector(HANDLERS)
    op.check_schema(HANDLERS.with_name("sample.yaml"))
