"""Test that a project from `opkit init` does no harm in a cluster that several teams share."""

import linecache

import pytest

import opkit
from tests.support.drift_cases import deployment

SYNC = "    (deployment,) = await cluster.sync("
HANG = '    if shop.namespace == "stuck":\n        await asyncio.Event().wait()\n'


@pytest.fixture(params=[(), ("--plain",)], ids=["typed", "plain"])
def handlers(request, opkit_command, folder):
    """Create a project, and return the path of its handlers."""
    result = opkit_command("init", "shop", *request.param)
    assert result.exit_code == 0, result.output
    linecache.clearcache()  # the command has read the source, which the tests edit
    return folder / "shop" / "handlers.py"


def test_an_existing_deployment_is_neither_changed_nor_deleted(handlers, event_injector):
    op = event_injector(handlers)
    existing = op.add(deployment({"replicas": 5}))
    before = op.get(existing)
    shop = op.add("shops", before.name, spec={"replicas": 1})
    op.advance(30)
    assert isinstance(op.calls()[-1].error, opkit.AlreadyOwned)
    op.delete(shop)
    op.settle()
    assert op.get(existing) == before


def test_hanging_runs_are_reported_and_then_free_their_workers(handlers, event_injector, caplog):
    handlers.write_text("import asyncio\n" + handlers.read_text().replace(SYNC, HANG + SYNC))
    op = event_injector(handlers)
    for number in range(6):
        op.add("shops", f"shop-{number}", "stuck", spec={})
    op.advance(1)
    op.add("shops", "healthy", spec={})

    op.advance(300)
    assert not op.exists("deployments", "healthy")
    (warning,) = (text for text in caplog.messages if "5 minutes on Shop stuck/shop-0" in text)
    assert "asyncio.Event().wait()" in warning
    assert "All workers of this kind are busy" in warning

    op.advance(310)
    assert op.exists("deployments", "healthy")
