"""Test that `opkit status`, `opkit explain` and the metrics show a loop through a child."""

import pytest

import opkit
from opkit._cli.explain import _text_lines
from opkit._cli.status import status_sections
from tests.unit.endpoints.status.conftest import WIDGETS


@pytest.fixture
def status(seen):
    """Return an operator that has reverted another client's edit 12 times."""
    registry = opkit.Registry()

    @opkit.reconcile(*WIDGETS, owns=["configmaps"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync([{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"b": "c"}}])

    status = seen(registry)
    status.op.add("widgets", "a")
    for _ in range(12):
        status.op.advance(15)
        status.op.modify(("configmaps", "a"), {"data": {"b": "theirs"}})
    return status


def printed(status):
    status.op.advance(1)  # the overview is cached for half a second
    return "\n".join(status_sections({**status.request("overview"), "running": [], "failing": []}))


def test_status_lists_a_loop_until_it_ends(status):
    assert "Loops:\ndefault/a: reconcile is in a loop through ConfigMap default/a" in printed(status)
    assert "data.b" in "\n".join(_text_lines(status.request("explain", "widgets", "default", "a")))
    status.op.advance(300)
    assert "Loops" not in printed(status)


def test_status_forgets_the_loop_of_a_deleted_owner(status):
    assert "Loops" in printed(status)
    status.op.delete(("widgets", "a"))
    assert "Loops" not in printed(status)


def test_metric_counts_the_writes_from_the_threshold_on(status):
    status.op.drain()
    assert status.op.metric("opkit_child_loop_writes_total", controller="widgets", cause="fight") == 1
    assert status.op.metric("opkit_child_loop_writes_total", controller="widgets", cause="manifest") == 0


def test_status_lists_an_object_that_triggers_itself(seen):
    registry = opkit.Registry()

    @opkit.reconcile(*WIDGETS, registry=registry, strategy=opkit.ReconcileStrategy.BY_RESOURCE_VERSION)
    async def reconcile():
        pass

    status = seen(registry)
    widget = status.op.add("widgets", "a")
    for number in range(12):
        status.op.advance(0.5)
        status.op.modify_status(widget, {"count": number})
    status.op.advance(1)
    (loop,) = status.request("overview")["loops"]
    assert (loop["object"], loop["cause"]) == ("default/a", "self") and "status.count" in loop["message"]
    assert status.op.metric("opkit_self_triggered_total", controller="widgets") == 11
