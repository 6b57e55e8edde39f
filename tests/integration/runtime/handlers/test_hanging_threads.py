"""Test with real threads that pools are bounded, and that a hanging function blocks nothing but its own object."""

import asyncio
import concurrent.futures
import datetime
import pickle
import random
import threading

import pytest

import opkit
from tests.support.internals import ClusterStore, SimulatedCluster

pytestmark = pytest.mark.rule("5.11")


def run(registry, settings, configmaps, check):
    """Run an operator with this many ConfigMaps, and await `check(operator, add)`."""

    async def main():
        cluster = SimulatedCluster(ClusterStore(lambda: datetime.datetime.now(datetime.UTC), random.Random(0)))
        operator = opkit.Operator(registry=registry, settings=settings, cluster=cluster)

        async def add(plural, name):
            resource = next(one for one in cluster.store.resources() if one.plural == plural)
            await cluster.create(resource, {"metadata": {"name": name}}, "default")

        for number in range(configmaps):
            await add("configmaps", f"hangs-{number}")
        running = asyncio.create_task(operator.run())
        try:
            await asyncio.wait_for(check(operator, add), 20)
        finally:
            operator.stop()
            await running

    asyncio.run(main())


async def until(condition):
    while not condition():  # noqa: ASYNC110  (threads change it)
        await asyncio.sleep(0.01)


@pytest.mark.parametrize("way", ["def", "to_thread"])
def test_a_kind_that_hangs_stops_no_other_kind_probe_or_the_default_executor(registry, way):
    settings, release, hanging, served = opkit.Settings(), threading.Event(), [], []
    settings.parallel.limit = 40  # more than asyncio's default executor has threads

    def hang(name):
        hanging.append(name)
        release.wait()

    async def hang_in_thread(name):
        await asyncio.to_thread(hang, name)

    opkit.reconcile("v1", "configmaps", timeout=0.05, registry=registry)(hang if way == "def" else hang_in_thread)

    @opkit.reconcile("v1", "secrets", registry=registry)
    def in_thread(name):
        served.append("def")

    @opkit.reconcile("v1", "secrets", registry=registry)
    async def in_loop(name):
        await asyncio.to_thread(served.append, "to_thread")

    @opkit.probe(registry=registry)
    def alive():
        return True

    async def check(operator, add):
        try:
            await until(lambda: len(hanging) == 40)
            await asyncio.sleep(0.1)
            await add("secrets", "healthy")
            await until(lambda: len(served) == 2)
            assert await asyncio.to_thread(len, hanging) == 40
            assert await operator.probe() == {"alive": True}
        finally:
            release.set()

    run(registry, settings, 40, check)


def test_a_default_executor_that_the_user_has_set_is_used(registry):
    names = []

    @opkit.startup(registry=registry)
    async def configure():
        asyncio.get_running_loop().set_default_executor(concurrent.futures.ThreadPoolExecutor(1, "mine"))

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile():
        names.append((await asyncio.to_thread(threading.current_thread)).name)

    run(registry, None, 2, lambda operator, add: until(lambda: len(names) == 2))
    assert names == ["mine_0"] * 2


def test_the_runs_of_a_kind_share_a_bounded_pool(registry):
    settings = opkit.Settings()
    settings.parallel.limit = 4
    threads = []

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile():
        threads.extend(await asyncio.gather(*(asyncio.to_thread(threading.current_thread) for _ in range(3))))

    run(registry, settings, 100, lambda operator, add: until(lambda: len(threads) == 300))
    assert len(set(threads)) <= 32


def test_a_full_pool_resolves_hosts_and_never_starts_a_cancelled_function(registry):
    release = threading.Event()
    started = []
    addresses = []

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile(settings):
        loop = asyncio.get_running_loop()
        busy = [loop.run_in_executor(None, release.wait, 20) for _ in range(32 + settings.parallel.limit)]
        loop.run_in_executor(None, started.append, "cancelled").cancel()
        await asyncio.sleep(0)  # asyncio cancels the function in its next iteration, and a fast lookup may not yield
        found = await loop.getaddrinfo("127.0.0.1", 80)
        release.set()
        await asyncio.gather(*busy, asyncio.to_thread(started.append, "awaited"))
        addresses.extend(found)

    run(registry, None, 1, lambda operator, add: until(lambda: addresses))
    assert started == ["awaited"]


class ElsewhereExecutor(concurrent.futures.ThreadPoolExecutor):
    """Call a copy of each function, as `InterpreterPoolExecutor` does."""

    def submit(self, function, *args):
        return super().submit(*pickle.loads(pickle.dumps((function, *args))))


def test_an_executors_own_result_or_error_reaches_the_handler(registry):
    outcomes = []

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile():
        with ElsewhereExecutor() as copying, concurrent.futures.ThreadPoolExecutor(initializer=lambda: 1 / 0) as broken:
            calls = [asyncio.get_running_loop().run_in_executor(pool, int, "7") for pool in (copying, broken)]
            outcomes.extend(await asyncio.gather(*calls, return_exceptions=True))

    run(registry, None, 1, lambda operator, add: until(lambda: outcomes))
    assert outcomes[0] == 7
    assert isinstance(outcomes[1], concurrent.futures.BrokenExecutor)


def test_polls_that_hang_leave_threads_for_the_other_objects(registry):
    release = threading.Event()
    polled = set()
    opkit.reconcile("v1", "configmaps", registry=registry)(lambda: None)

    def hang(name):
        polled.add(name)
        release.wait()

    @opkit.poll(of=("v1", "configmaps"), interval=0.05, each=True, registry=registry)
    async def observe(name):
        await asyncio.wait_for(asyncio.to_thread(hang, name), 0.05)

    async def check(operator, add):
        try:
            await until(lambda: len(polled) == 40)
        finally:
            release.set()

    run(registry, None, 40, check)
    assert len(polled) == 40
