"""Test startup and shutdown order, Events, loop detection and the decision log."""

import asyncio
import logging

import pytest

import opkit
from opkit import ReconcileStrategy, Settings
from tests.support.internals import SimulatedCluster


def with_grace(seconds):
    settings = Settings()
    settings.shutdown.grace = seconds
    return settings


def test_startup_handlers_run_first_and_shutdown_handlers_last(webapps, registry):
    order = []
    for name in ("first", "second"):

        def start(settings, name=name):
            order.append(f"start {name}")

        opkit.startup(registry=registry)(start)

    @opkit.shutdown(registry=registry)
    async def stop(settings):
        order.append("stop")

    async def reconcile():
        order.append("run")

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.settle()
    op.close()
    assert order == ["start first", "start second", "run", "stop"]


def test_settings_are_frozen_after_the_startup_handlers(webapps, registry):
    seen = []

    @opkit.startup(registry=registry)
    def start(settings):
        settings.reconcile.resync = 50.0

    async def reconcile(settings):
        seen.append(settings.reconcile.resync)
        settings.reconcile.resync = 1.0

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.drain()
    assert seen == [50.0] and isinstance(op.calls()[0].error, AttributeError)


def test_temporary_error_in_a_startup_handler_is_retried_after_its_delay(webapps, registry):
    tries = []

    @opkit.startup(registry=registry)
    async def start():
        tries.append(asyncio.get_running_loop().time())
        if len(tries) < 3:
            raise opkit.TemporaryError("not yet", delay=7)

    op = webapps()
    op.add("webapps", "shop")
    op.advance(20)
    assert tries == [0, 7, 14] and len(op.calls()) == 1


def test_failing_shutdown_handler_does_not_block_the_others(webapps, registry, caplog):
    order = []

    @opkit.shutdown(registry=registry)
    async def breaks():
        raise RuntimeError("oh")

    @opkit.shutdown(registry=registry)
    async def works():
        order.append("works")

    op = webapps()
    op.drain()
    op.close()
    assert order == ["works"] and "breaks" in caplog.text


@pytest.mark.parametrize("takes, outcome", [(3, "success"), (30, "cancelled")])
def test_running_handlers_are_cancelled_after_the_grace_period(webapps, caplog, takes, outcome):

    async def slow():
        await asyncio.sleep(takes)

    op = webapps(slow, settings=with_grace(10))
    op.add("webapps", "shop")
    op.advance(1)
    op.close()
    assert [str(call.outcome) for call in op.calls()] == [outcome]
    assert ("default/shop did not end within 10 s" in caplog.text) is (outcome == "cancelled")


def test_no_reconcile_starts_during_shutdown(webapps):

    async def slow(requeue):
        await asyncio.sleep(3)
        return opkit.success(requeue_after=0)

    settings = with_grace(10)
    settings.parallel.limit = 1
    op = webapps(slow, settings=settings)
    op.add("webapps", "a")
    op.add("webapps", "b")
    op.advance(1)
    op.close()
    assert len(op.calls()) == 1


# Kubernetes Events.


def test_an_event_is_posted_about_the_object(webapps):

    async def reconcile(event):
        event("Scaled", "to 3 replicas", type="Warning")

    op = webapps(reconcile)
    web = op.add("webapps", "shop")
    op.settle()
    (posted,) = op.list(("v1", "events"))
    assert (posted["reason"], posted["message"], posted["type"], posted.namespace) == (
        "Scaled",
        "to 3 replicas",
        "Warning",
        "default",
    )
    assert posted["involvedObject"]["uid"] == web.uid and posted["source"]["component"] == "opkit"


@pytest.mark.parametrize("is_async", [True, False], ids=["async", "plain"])
def test_identical_events_increment_the_count(webapps, is_async):

    async def asynchronous(event):
        event("Scaled", "to 3 replicas")

    def plain(event):
        event("Scaled", "to 3 replicas")

    op = webapps(asynchronous if is_async else plain)
    web = op.add("webapps", "shop")
    op.settle()
    for _ in range(2):
        op.trigger(web)
    op.settle()
    (posted,) = op.list(("v1", "events"))
    assert posted["count"] == 3


@pytest.mark.parametrize("reason, kind", [("", "Normal"), ("Scaled", "Odd")])
def test_invalid_event_fails_the_reconcile(webapps, reason, kind):

    async def reconcile(event):
        event(reason, "text", type=kind)

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.drain()
    assert isinstance(op.calls()[0].error, ValueError)


def test_rejected_event_does_not_fail_the_reconcile(webapps, outcomes):

    async def reconcile(event):
        event("Scaled", "text")

    op = webapps(reconcile)
    op.fail("create", "events").times(10, status=403)
    op.add("webapps", "shop")
    op.settle()
    assert outcomes(op) == ["success"]


# Loops.


@pytest.mark.parametrize("before, after", [(0.5, 0), (2, 1), (0, -0.5)], ids=["at the end", "amid a long run", "later"])
@pytest.mark.full(keep=1)
def test_self_triggering_handler_is_logged_once_with_the_fields(webapps, caplog, before, after):

    async def reconcile(body):
        def write():
            stamp = {"stamp": str(asyncio.get_running_loop().time())}
            op.modify(("webapps", body.name), {"metadata": {"annotations": stamp}})  # by another client

        await asyncio.sleep(before)
        if after < 0:
            asyncio.get_running_loop().call_later(-after, write)
        else:
            write()
            await asyncio.sleep(after)

    op = webapps(reconcile, strategy=ReconcileStrategy.BY_RESOURCE_VERSION)
    op.add("webapps", "shop")
    with caplog.at_level(logging.WARNING):
        op.advance(110)
    (warning,) = [message for message in caplog.messages if "seems to trigger itself" in message]
    assert "changing: metadata.annotations.stamp." in warning


def test_external_changes_are_not_reported_as_a_loop(webapps, caplog):
    op = webapps(strategy=ReconcileStrategy.BY_RESOURCE_VERSION)
    web = op.add("webapps", "shop")
    op.settle()
    for n in range(20):
        op.advance(1)
        op.modify(web, {"metadata": {"annotations": {"n": str(n)}}})
    op.drain()
    assert len(op.calls()) == 21 and "seems to trigger itself" not in caplog.text


# Decisions.


def test_the_last_fifty_decisions_are_kept(webapps):
    op = webapps()
    web = op.add("webapps", "shop", spec={"n": 0})
    for n in range(40):
        op.modify(web, {"spec": {"n": n + 1}})
        op.advance(1)
    decisions = op.explain(web)
    assert len(decisions) == 50
    assert [one["at"] for one in decisions] == sorted(one["at"] for one in decisions)
    assert decisions[-1]["what"] == "next"


def test_deleted_object_can_be_explained_by_name(webapps):

    async def gone():
        pass

    op = webapps(delete=gone)
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.settle()
    decisions = op.explain(("webapps", "shop"))
    assert [one["what"] for one in decisions][-1] == "run" and decisions[-1]["handler"] == "gone"
    assert any(one["what"] == "event" and one["type"] == "DELETED" for one in decisions)


def test_credentials_that_expire_after_startup_do_not_stop_the_operator(event_injector, registry, monkeypatch):
    original, asked = SimulatedCluster.topology, []

    async def topology(self, *args):
        asked.append(args)
        async for found in original(self, *args):
            if len(asked) != 2:
                yield found
            if len(asked) <= 2:
                raise opkit.ApiError("expired", status=401)

    monkeypatch.setattr(SimulatedCluster, "topology", topology)
    seen = []

    @opkit.reconcile("example.com", "v1", "webs", registry=registry)
    async def reconcile(name):
        seen.append(name)

    op = event_injector(registry)
    op.advance(600)
    op.add("webs", "a")
    op.settle()
    assert len(asked) == 3 and seen == ["a"]


def test_expired_event_is_posted_again(event_injector, registry):

    @opkit.reconcile("example.com", "v1", "webs", registry=registry)
    async def reconcile(event):
        event("Seen", "It was seen.")

    op = event_injector(registry)
    web = op.add("webs", "a")
    op.settle()
    (posted,) = op.list("events")
    op.delete(("events", posted.name))
    op.modify(web, {"spec": {"n": 1}})
    op.settle()
    assert [one["reason"] for one in op.list("events")] == ["Seen"]


def test_long_event_message_is_truncated(webapps):

    async def reconcile(event):
        event("Long", "x" * 5000)

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.settle()
    (posted,) = op.list("events")
    assert posted["message"] == "x" * 1024


def test_operator_is_not_ready_before_discovery(registry):

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile():
        pass

    async def main():
        class Silent:
            async def topology(self, *_):
                await asyncio.Event().wait()
                yield

        operator = opkit.Operator(registry=registry, cluster=Silent())
        running = asyncio.create_task(operator.run())
        for _ in range(50):
            await asyncio.sleep(0)
        ready, listed = operator.is_ready, operator.statistics().synced
        operator.stop()
        await running
        return ready, listed

    assert asyncio.run(main()) == (False, False)


def test_leadership_can_change_during_startup_handlers(webapps, registry):

    @opkit.startup(registry=registry)
    async def start():
        await asyncio.sleep(10)

    op = webapps()
    op.advance(1)
    op.gain_leadership()
    op.lose_leadership()
    op.add("webapps", "shop")
    op.advance(100)
    assert not op.calls()
    op.gain_leadership()
    op.settle()
    assert len(op.calls()) == 1
