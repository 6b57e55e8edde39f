"""Test that work in `asyncio.to_thread` and in executors belongs to its run."""

import asyncio
import concurrent.futures

import pytest

import opkit

pytestmark = pytest.mark.rule("5.11")

WEBAPPS = ("example.com", "v1", "webapps")


class Backend:
    """Provide a blocking call that takes virtual time, and record how many overlap."""

    def __init__(self):
        self.active = self.most = self.calls = 0

    def call(self, loop, seconds):
        self.calls += 1
        self.active += 1
        self.most = max(self.most, self.active)
        try:
            loop.wait_from_thread(asyncio.sleep(seconds))
        finally:
            self.active -= 1


WAYS = {
    "to_thread": lambda loop, *call: asyncio.to_thread(*call),
    "default executor": lambda loop, *call: loop.run_in_executor(None, *call),
    "own executor": lambda loop, *call: loop.run_in_executor(concurrent.futures.ThreadPoolExecutor(), *call),
    "task": lambda loop, *call: asyncio.gather(asyncio.to_thread(*call)),
}


@pytest.mark.rule("6.11")
@pytest.mark.parametrize("way", WAYS)
def test_a_retry_waits_for_the_thread_of_a_timed_out_run(webapps, caplog, way):
    backend = Backend()

    async def reconcile(attempt):
        loop = asyncio.get_running_loop()
        await WAYS[way](loop, backend.call, loop, 60 if attempt == 1 else 0)

    op = webapps(reconcile, timeout=2)
    op.add("webapps", "shop")
    op.advance(3)
    assert "reconcile has exceeded its timeout of 2 s" in caplog.text
    op.settle()
    assert [call.outcome for call in op.calls()] == ["failure", "success"] and backend.most == 1


def test_what_the_thread_of_a_timed_out_run_writes_to_the_patch_is_kept(webapps):
    created = []

    def create(loop, patch):
        Backend().call(loop, 60)
        created.append(f"bucket-{len(created)}")
        patch.status["bucket"] = created[-1]

    async def reconcile(status, patch):
        if "bucket" not in status:
            await asyncio.to_thread(create, asyncio.get_running_loop(), patch)

    op = webapps(reconcile, timeout=2)
    op.add("webapps", "shop")
    op.settle()
    assert [call.outcome for call in op.calls()] == ["failure", "success"]
    assert created == ["bucket-0"] == [op.get("webapps", "shop")["status"]["bucket"]]


def test_a_new_leadership_waits_for_the_thread_of_a_cancelled_run(webapps):
    backend, stops = Backend(), []

    async def reconcile(stopping):
        stops.append(stopping)
        await asyncio.to_thread(backend.call, asyncio.get_running_loop(), 60)

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.lose_leadership()
    assert stops[0].is_set()
    op.gain_leadership()
    op.settle()
    assert (backend.calls, backend.most) == (2, 1)


@pytest.mark.parametrize(("way", "is_awaited"), [("default executor", True), ("own executor", False)])
def test_a_run_waits_for_unawaited_work_only_in_the_default_executor(webapps, caplog, way, is_awaited):
    backend = Backend()

    async def reconcile():
        loop = asyncio.get_running_loop()
        WAYS[way](loop, backend.call, loop, 60)

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.advance(100)
    assert op.calls()[0].duration == 60 * is_awaited and ("left a function in a thread" in caplog.text) == is_awaited


def test_a_timeout_that_ends_the_handler_logs_only_the_failure(webapps, caplog):
    async def reconcile(attempt):
        await asyncio.sleep(60 if attempt == 1 else 0)

    op = webapps(reconcile, timeout=2)
    op.add("webapps", "shop")
    op.settle()
    assert "took longer than 2" in caplog.text and "can't be interrupted" not in caplog.text


def test_results_and_errors_of_a_thread_reach_the_handler(webapps):
    seen = []

    async def reconcile():
        seen.append(await asyncio.to_thread(int, "7"))
        await asyncio.to_thread(int, "x")

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.drain()
    assert seen == [7] and isinstance(op.calls()[0].error, ValueError)


def test_a_hanging_poll_is_not_called_again(event_injector, registry):
    backend = Backend()
    opkit.reconcile(*WEBAPPS, registry=registry)(lambda: None)

    @opkit.poll(of=WEBAPPS, interval=10, each=True, registry=registry)
    async def observe():
        await asyncio.to_thread(backend.call, asyncio.get_running_loop(), 0 if backend.calls else 1000)

    op = event_injector(registry)
    op.add("webapps", "shop")
    op.advance(2000)
    assert backend.calls > 1 and backend.most == 1


def test_a_kopf_handler_is_not_called_again_while_its_thread_runs(event_injector, tmp_path):
    (tmp_path / "handlers.py").write_text(
        "import asyncio, time, kopf\n"
        "active = []\n"
        "def work():\n"
        "    active.append(1)\n"
        "    time.sleep(20)\n"
        "    count = len(active)\n"
        "    active.pop()\n"
        "    return count\n"
        "@kopf.on.create('example.com', 'v1', 'webapps')\n"
        "async def create(**_):\n"
        "    overlapping = len(active)\n"
        "    await asyncio.to_thread(work)\n"
        "    return {'overlapping': overlapping}\n"
    )
    op = event_injector(tmp_path / "handlers.py")
    web = op.add("webapps", "shop")
    op.advance(1)
    op.lose_leadership()
    op.gain_leadership()
    op.settle()
    assert op.get(web).status["create"] == {"overlapping": 0}
