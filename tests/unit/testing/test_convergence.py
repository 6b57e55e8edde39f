"""Test `check_converges`, which requires the same final state after a kill at any step."""

import asyncio

import pytest

import opkit

CHILD = {"apiVersion": "v1", "kind": "ConfigMap"}


@pytest.fixture
def registry():
    return opkit.Registry()


def level_triggered(registry):
    """Register a level-triggered operator with a child, a status and a finalizer."""

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(name, spec, body, cluster, patch):
        await cluster.apply({**CHILD, "metadata": {"name": name}, "data": {"n": str(spec.get("n"))}}, owner=body)
        await asyncio.sleep(1)
        patch.status["ready"] = spec.get("n")

    @opkit.finalizer("example.com", "v1", "webapps", registry=registry)
    async def cleanup(name, cluster):
        await asyncio.sleep(1)
        try:
            await cluster.delete(("v1", "configmaps"), name)
        except opkit.NotFound:
            pass


def play(op):
    web = op.add("webapps", "shop", spec={"n": 1})
    op.drain()
    op.modify(web, {"spec": {"n": 2}})
    op.add("webapps", "other", spec={"n": 7})
    op.advance(0.5)
    op.delete(web)
    op.advance(20)


def test_a_level_triggered_operator_converges(event_injector, registry):
    level_triggered(registry)
    op = event_injector(registry)
    play(op)
    op.check_converges()
    assert op.exists("configmaps", "other") and not op.exists("webapps", "shop")


def test_operator_that_counts_its_runs_does_not_converge(event_injector, registry):

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(status, patch):
        patch.status["runs"] = status.get("runs", 0) + 1

    op = event_injector(registry)
    op.add("webapps", "shop", spec={"n": 1})
    op.drain()
    with pytest.raises(AssertionError, match=r"(?s)killed after step 1.*status\.runs is 2 instead of 1"):
        op.check_converges()


def test_edge_triggered_operator_does_not_converge(event_injector, registry):

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(trigger, cluster, name):
        if opkit.Trigger.MODIFIED in trigger:
            await asyncio.sleep(1)
            await cluster.create({**CHILD, "metadata": {"name": f"changed-{name}"}})

    op = event_injector(registry)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.drain()
    op.modify(web, {"spec": {"n": 2}})
    with pytest.raises(AssertionError, match="changed-shop is missing"):
        op.check_converges()


def test_paths_can_be_ignored(event_injector, registry):

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(status, patch):
        patch.status["runs"] = status.get("runs", 0) + 1

    op = event_injector(registry)
    op.add("webapps", "shop")
    op.drain()
    op.check_converges(ignore=["status.runs"])
    with pytest.raises(AssertionError, match=r"status\.runs"):
        op.check_converges(ignore=["status.other"])


@pytest.mark.full
def test_uids_and_timestamps_are_ignored(event_injector, registry):

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(name, body, cluster, patch, uid):
        loop = asyncio.get_running_loop()
        patch.status["since"] = f"2030-01-01T00:00:{int(loop.time()) % 60:02}Z"
        patch.status["owner"] = uid
        await cluster.apply({**CHILD, "metadata": {"name": name}}, owner=body)

    op = event_injector(registry)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.advance(5)
    op.delete(web)
    op.drain()
    op.add("webapps", "shop", spec={"n": 2})
    op.check_converges()
    stored = op.get("webapps", "shop")
    assert stored.status["owner"] == stored["metadata"]["uid"] and stored.status["since"].startswith("2030")


@pytest.mark.full
def test_replays_do_not_add_calls_to_the_original_injector(event_injector, registry):
    level_triggered(registry)
    op = event_injector(registry)
    play(op)
    op.settle()
    calls = len(op.calls())
    op.check_converges()
    assert len(op.calls()) == calls


def test_history_records_each_external_step_once(event_injector, registry):
    level_triggered(registry)
    op = event_injector(registry)
    web = op.add("webapps", "shop", spec={"n": 1}, status={"x": 1})
    op.modify(web, {"spec": {"n": 2}})
    op.restart()
    op.trigger(web)
    assert [step.method for step in op.history.steps] == ["add", "modify", "restart", "trigger"]
    assert op.history.steps[1].args[0][1:] == ("shop", "default")
