"""Test that the crash of a task that nothing awaits fails the test, without the garbage collector."""

import asyncio
import gc

import pytest

import opkit
from opkit.testing._failures import RuntimeFailed

SHOPS = "shops.v1.example.com"


@pytest.fixture(autouse=True)
def without_collector():
    gc.disable()
    yield
    gc.enable()


@pytest.fixture(params=["alone", "real I/O", "replicas"])
def start(request, event_injector, replicas):
    def start(handler, role="reconcile"):
        registry = opkit.Registry()
        opkit.reconcile(SHOPS, registry=registry)(handler if role == "reconcile" else lambda: None)
        if role == "startup":
            opkit.startup(registry=registry)(handler)
        if request.param == "replicas":
            op = replicas(registry, n=1)
        else:
            op = event_injector(registry, real_io=request.param == "real I/O")
        op.add("shops", "a")
        op.advance(30)
        return op

    return start


def restart(op, kill):
    if hasattr(op, "restart"):
        op.restart(kill=kill)
    else:
        op[0].restart()


async def crash():
    raise RuntimeError("the notification is lost")


class Notifier:
    """Hold a task whose frame refers back to it."""

    def __init__(self):
        self.task = asyncio.create_task(self.send())

    async def send(self):
        await crash()


async def in_a_cycle():
    Notifier()


async def in_a_cycle_while_busy():
    Notifier()
    return opkit.success(requeue_after=3600)


async def unreferenced():
    asyncio.create_task(crash())  # noqa: RUF006


async def in_the_memo(memo):
    memo.task = asyncio.create_task(crash())


@pytest.mark.parametrize("ending", ["close", "stop", "kill"])
@pytest.mark.parametrize("handler", [in_a_cycle, in_a_cycle_while_busy, unreferenced])
@pytest.mark.full(keep=9)  # each case runs the garbage collector
def test_a_crash_fails_the_test(start, handler, ending):
    op = start(handler)
    if ending != "close":
        restart(op, ending == "kill")
    with pytest.raises(RuntimeFailed, match="the notification is lost"):
        op.close()


def test_a_kill_or_a_standby_excuses_a_task_that_a_handler_would_await(replicas):
    registry = opkit.Registry()
    opkit.startup(registry=registry)(in_the_memo)

    @opkit.reconcile(SHOPS, registry=registry)
    async def reconcile(memo, patch):
        patch.status["error"] = str(memo.task.exception())

    with replicas(registry, n=3) as group:
        shop = group.add("shops", "a")
        group.settle()
        next(replica for replica in group if replica is not group.leader).kill()
        assert group.get(shop).status == {"error": "the notification is lost"}


def test_a_crash_of_a_startup_handlers_task_fails_the_test(start):
    with pytest.raises(RuntimeFailed, match="the notification is lost"):
        start(in_a_cycle, "startup").close()


async def awaits_it():
    with pytest.raises(RuntimeError):
        await Notifier().task


async def looks_in_the_next_run(memo):
    if "task" in memo:
        assert memo.task.exception()
    memo.task = asyncio.create_task(crash())
    return opkit.success(requeue_after=20)


async def looks_after_the_next_change(memo):
    await looks_in_the_next_run(memo)


@pytest.mark.parametrize("kill", [False, True])
@pytest.mark.parametrize("handler", [looks_after_the_next_change, awaits_it, looks_in_the_next_run])
@pytest.mark.full(keep=4)
def test_a_task_that_is_or_may_yet_be_awaited_passes(start, handler, kill):
    op = start(handler)
    restart(op, kill)
    op.advance(30)
    op.close()
    assert {call.outcome for call in op.calls()} == {"success"}


def test_a_librarys_task_that_a_kill_ends_passes(start):
    source = """
async def listen():
    try:
        await asyncio.sleep(1e6)
    except asyncio.CancelledError:
        raise ConnectionError("the connection is lost")

def connect():
    tasks.append(asyncio.create_task(listen()))
"""
    library = {"asyncio": asyncio, "tasks": []}
    exec(compile(source, "/site-packages/listener.py", "exec"), library)

    async def reconcile():
        if not library["tasks"]:
            library["connect"]()

    op = start(reconcile)
    restart(op, kill=True)
    op.advance(30)
    assert library["tasks"][0].done()
    library["tasks"][0] = None
    gc.collect()
    op.close()
