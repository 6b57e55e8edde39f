"""Test how handlers are called and which arguments they receive."""

import asyncio
import datetime
import logging
import threading

import pytest

import opkit
from opkit import Settings, Stopping
from opkit._registry.plan.parts import Handler
from opkit._runtime.handlers.invoker import Invoker
from opkit._runtime.handlers.run import RUN_MAKERS, Run, Source
from opkit._runtime.threads import Pool


@pytest.mark.parametrize("is_async", [True, False], ids=["async", "plain"])
def test_all_arguments_are_passed_by_name(webapps, is_async):
    given = {}

    def take(**arguments):
        given.update(arguments)

    def plain(
        body,
        spec,
        meta,
        status,
        name,
        namespace,
        uid,
        labels,
        annotations,
        resource,
        logger,
        memo,
        patch,
        settings,
        attempt,
        retry,
        trigger,
        requeue,
        cluster,
        event,
        stopping,
    ):
        take(**locals())

    async def asynchronous(
        body,
        spec,
        meta,
        status,
        name,
        namespace,
        uid,
        labels,
        annotations,
        resource,
        logger,
        memo,
        patch,
        settings,
        attempt,
        retry,
        trigger,
        requeue,
        cluster,
        event,
        stopping,
    ):
        take(**locals())

    op = webapps(asynchronous if is_async else plain)
    web = op.add("webapps", "shop", spec={"n": 1}, labels={"a": "b"}, annotations={"c": "d"}, status={"e": "f"})
    op.settle()
    assert (given["name"], given["namespace"], given["uid"]) == ("shop", "default", web.uid)
    assert (given["spec"], given["labels"], given["annotations"]) == ({"n": 1}, {"a": "b"}, {"c": "d"})
    assert (given["attempt"], given["retry"], given["trigger"]) == (1, 0, {opkit.Trigger.ADDED})
    assert given["resource"].plural == "webapps" and not given["stopping"]


def test_absent_and_null_fields_read_as_empty(webapps):
    given = []

    async def handler(spec, status, labels, annotations, body):
        given.append((spec, status, labels, annotations, body.spec))

    async def cleanup():
        pass

    op = webapps(handler, finalizers=[], generic=opkit.filter.generic(lambda body: not body.labels.get("x")))
    op.drain()
    meta = {
        "name": "a",
        "namespace": "default",
        "uid": "1",
        "resourceVersion": "1",
        "labels": None,
        "annotations": None,
        "finalizers": None,
    }
    op.inject("ADDED", {"apiVersion": "example.com/v1", "kind": "Webapp", "metadata": meta, "spec": None})
    op.drain()
    assert given == [({}, {}, {}, {}, {})]


def test_null_field_stays_null_in_the_body(webapps):
    seen = []

    async def handler(body, spec, status):
        seen.append((body["spec"], spec, body["status"], status))

    op = webapps(handler)
    op.drain()
    meta = {"name": "a", "namespace": "default", "uid": "1", "resourceVersion": "1"}
    op.inject(
        "ADDED", {"apiVersion": "example.com/v1", "kind": "Webapp", "metadata": meta, "spec": None, "status": None}
    )
    op.drain()
    assert seen == [(None, {}, None, {})]


def test_mutating_the_body_does_not_affect_the_cache(webapps):
    seen = []

    async def handler(body, spec, patch):
        seen.append(spec["x"]["y"])
        body["spec"]["x"]["y"] = "spoilt"
        spec["x"]["z"] = 1
        body.metadata["labels"] = {"spoilt": "yes"}
        patch.spec["x"] = {"y": spec["x"]["y"]}

    op = webapps(handler, strategy=opkit.ReconcileStrategy.BY_RESOURCE_VERSION)
    web = op.add("webapps", "shop", spec={"x": {"y": "good"}})
    op.settle()
    assert op.get(web).spec["x"]["y"] == "spoilt"
    op.modify(web, {"spec": {"x": {"y": "good"}}})
    op.settle()
    assert seen == ["good", "good"]


def test_spec_status_and_meta_are_views_of_the_body(webapps):
    seen = []

    async def handler(meta, spec, body, status, labels):
        spec["n"], status["m"], labels["l"] = 2, 3, "x"
        seen.append((body["spec"], body["status"], body["metadata"]["labels"], body.metadata is meta))

    op = webapps(handler)
    op.add("webapps", "shop", spec={"n": 1}, status={"m": 1}, labels={"a": "b"})
    op.settle()
    assert seen == [({"n": 2}, {"m": 3}, {"a": "b", "l": "x"}, True)]


def test_mock_in_place_of_a_handler_gets_all_keyword_arguments(webapps, monkeypatch):
    given = {}

    async def mock(**arguments):
        given.update(arguments)

    op = webapps(_overlooks)
    op.settle()
    monkeypatch.setitem(globals(), "_overlooks", mock)
    op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    assert given["name"] == "shop" and "logger" in given


async def _overlooks(spec, **_):
    raise AssertionError("the mock is called in its place")


def test_memo_persists_for_the_lifetime_of_one_object(webapps):
    seen = []

    async def handler(memo):
        memo.runs = memo.get("runs", 0) + 1
        seen.append(memo.runs)

    async def gone(memo):
        seen.append(("gone", memo["runs"]))

    op = webapps(handler, delete=gone)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    op.delete(web)
    op.settle()
    op.add("webapps", "shop")
    op.settle()
    assert seen == [1, 2, ("gone", 2), 1]


def test_startup_memo_is_copied_to_each_object(webapps, registry):

    @opkit.startup(registry=registry)
    async def start(memo):
        memo.pool = "pool"

    seen = []

    async def handler(memo, name):
        seen.append((memo.pool, memo.get("name")))
        memo.name = name

    op = webapps(handler)
    op.add("webapps", "a")
    op.add("webapps", "b")
    op.settle()
    assert seen == [("pool", None)] * 2


def test_missing_memo_attribute_raises_attribute_error():
    from opkit._runtime.handlers.values import Memo

    memo = Memo()
    with pytest.raises(AttributeError):
        memo.nothing
    memo.x = 1
    del memo.x
    with pytest.raises(AttributeError):
        del memo.x


def test_single_unknown_parameter_receives_the_object(webapps):
    seen = []

    async def handler(webapp):
        seen.append(webapp.name)

    op = webapps(handler)
    op.add("webapps", "shop")
    op.settle()
    assert seen == ["shop"]


def test_kwargs_receives_all_applicable_arguments(webapps):
    seen = []

    async def handler(name, **kwargs):
        seen.append(kwargs)

    op = webapps(handler)
    op.add("webapps", "shop")
    op.settle()
    assert seen[0]["attempt"] == 1 and "reason" not in seen[0]


def test_kwargs_of_a_delete_handler_includes_the_reason(webapps):
    seen = []

    async def gone(**kwargs):
        seen.append(kwargs)

    op = webapps(delete=gone)
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.settle()
    assert seen[0]["reason"] is opkit.DeleteReason.DELETED and seen[0]["name"] == "shop"


@pytest.mark.rule("5.8")
def test_sync_handlers_run_in_threads(webapps):
    threads = []

    def handler():
        threads.append(threading.current_thread() is threading.main_thread())

    op = webapps(handler)
    op.add("webapps", "shop")
    op.settle()
    assert threads == [False]


def test_awaitable_returned_by_a_sync_handler_is_awaited(webapps):
    done = []

    async def inner():
        done.append(True)

    op = webapps(lambda name: inner())
    op.add("webapps", "shop")
    op.settle()
    assert done == [True]


def test_handler_log_records_carry_the_object_and_controller(webapps, caplog):

    async def handler(logger):
        logger.info("hello", extra={"mine": 1})

    op = webapps(handler)
    op.add("webapps", "shop")
    with caplog.at_level(logging.INFO, "opkit.objects"):
        op.settle()
    record = next(record for record in caplog.records if record.getMessage() == "hello")
    assert record.k8s_ref["name"] == "shop" and record.controller == "handler" and record.mine == 1


def test_current_run_is_available_in_handler_threads(webapps):
    from opkit._runtime.handlers.run import current_run

    names = []

    def plain():
        names.append(current_run.get().name)

    op = webapps(plain)
    op.add("webapps", "shop")
    op.settle()
    assert names == ["shop"]


@pytest.mark.rule("5.8")
def test_object_stays_locked_until_its_cancelled_thread_ends(webapps, outcomes):
    running, most = [], []

    def handler(cluster, name):
        running.append(name)
        most.append(len(running))
        for _ in range(5):
            cluster.get("webapps", name)
        running.pop()

    op = webapps(handler)
    op.fail("get", "webapps").delay(10, n=5)
    op.add("webapps", "shop")
    op.advance(1)
    op.lose_leadership()
    op.gain_leadership()
    op.settle()
    assert max(most) == 1 and outcomes(op) == ["cancelled", "success"]


@pytest.mark.parametrize("kind, name", [("webapps", "default/shop"), ("namespaces", "shop")])
def test_busy_thread_is_reported_with_its_handler_and_object(webapps, kind, name):

    def handler(cluster):
        cluster.list(kind)

    op = webapps(handler, resource=("v1", kind) if kind == "namespaces" else ("example.com", "v1", kind))
    op.drain()
    op.fail("list", kind).delay(10, n=10)
    op.add(kind, "shop")
    op.advance(1)
    assert op._process.operator._internals.manager.stuck() == [f"handler on {name}"]
    op.settle()
    assert op._process.operator._internals.manager.stuck() == []


def test_third_party_client_requires_a_real_api_server():
    handler = Handler(lambda api: None, "handler", "", 0, False, clients=(("api", "pykube"),))
    with pytest.raises(TypeError, match="a pykube client is only available with a real API server"):
        asyncio.run(Invoker(Pool(1)).call(handler, Source()))


def test_unknown_run_attribute_raises_attribute_error():
    unused = dict.fromkeys(["resource", "controller", "settings", "number", "trigger", "period"])
    run = Run(raw={}, attempt=3, makers=RUN_MAKERS, **unused)
    assert run.retry == 2 and not hasattr(run, "nonsense")


def test_stopping_is_not_set_after_the_reconcile_has_ended(webapps, outcomes):
    kept = []

    def handler(stopping):
        kept.append(stopping)

    op = webapps(handler, timeout=100)
    op.add("webapps", "shop")
    op.settle()
    op.advance(1000)
    op.lose_leadership()
    assert [bool(stopping) for stopping in kept] == [False] and outcomes(op) == ["success"]


def test_stopping_wakes_all_waiting_threads():
    stopping, woken = Stopping(), []
    assert not stopping and not stopping.is_set() and not stopping.wait(0)

    def wait():
        began.release()
        woken.append(stopping.wait(60))

    began = threading.Semaphore(0)
    threads = [threading.Thread(target=wait, daemon=True) for _ in range(2)]
    for thread in threads:
        thread.start()
        began.acquire()
    stopping.set()
    for thread in threads:
        thread.join(30)
    assert woken == [True, True] and stopping and stopping.is_set()
    assert not stopping._waiting, "a thread that looks every second leaves nothing behind"


def test_waiting_after_the_stop_returns_immediately():
    for stopping in (Stopping(), Stopping()):
        stopping.set()
        assert stopping.wait(0) and stopping.wait()


def test_stopping_is_set_for_running_handlers_on_shutdown(webapps):
    seen = []

    async def handler(stopping):
        while not stopping:  # noqa: ASYNC110  # a handler that looks at the flag, as the rule says
            await asyncio.sleep(1)
        seen.append(True)

    settings = Settings()
    settings.shutdown.grace = 10
    op = webapps(handler, settings=settings)
    op.add("webapps", "shop")
    op.advance(3)
    op.restart()
    assert seen == [True]


@pytest.mark.parametrize("is_async", [True, False], ids=["async", "plain"])
def test_now_is_the_operator_clock_in_utc(webapps, is_async):
    times = []

    async def asynchronous(now):
        await asyncio.sleep(5)
        times.append(now)

    def plain(now):
        times.append(now)

    op = webapps(asynchronous if is_async else plain, resync=60)
    start = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)
    op.add("webapps", "shop")
    op.advance(200)
    assert len(times) >= 3 and times[0] == start and all(start < now < op_end(op, start) for now in times[1:])
    assert times == sorted(set(times)) and all(now.tzinfo is datetime.UTC for now in times)


def op_end(op, start):
    return start + datetime.timedelta(seconds=op.now)


def test_polls_and_probes_have_their_own_thread_pool(loop):
    release = threading.Event()

    async def main():
        pool = Pool(1)
        busy = pool.handlers.start(release.wait, "handler")
        looked = await pool.activities.start(lambda: "looked", "poll")
        await asyncio.sleep(0)  # if the future was already done, its callbacks have not run yet
        working = pool.working()
        release.set()
        assert working == ["handler"]
        assert await busy and looked == "looked"
        pool.close()

    asyncio.run(main())


def test_pool_size_is_read_on_first_use():
    """A startup handler may change the settings after the pool is created."""
    asked = []

    async def main():
        pool = Pool(lambda: asked.append(1) or 2)
        assert not asked
        assert await pool.handlers.start(lambda: 1, "one") == 1
        assert await pool.handlers.start(lambda: 2, "two") == 2
        pool.close()

    asyncio.run(main())
    assert asked == [1]
