"""Test handlers that await sockets, subprocesses and threads in the event injector."""

import asyncio
import concurrent.futures
import contextlib
import fcntl
import re
import socket
import socketserver
import subprocess
import threading
import warnings

import aiohttp.web
import anyio
import pytest

import opkit
from opkit.errors import OpkitError
from opkit.testing import NotSettled
from tests.support.client import eventually
from tests.support.internals import free_port

SHOPS = "shops.v1.example.com"


@pytest.fixture
def registry():
    return opkit.Registry()


@pytest.fixture
def server():
    """Yield a server that returns each line after the seconds that it names, and lists its open connections."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            server.clients.add(self)
            with contextlib.suppress(ConnectionError):
                for line in self.rfile:
                    work(float(line))
                    self.wfile.write(line)
            server.clients.remove(self)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        server.clients = set()
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def start(server, event_injector, registry):
    def start(handler, names="a", **options):
        opkit.reconcile(SHOPS, registry=registry)(handler)
        op = event_injector(registry, **{"real_io": True, **options})
        for name in names:
            op.add("shops", name)
        return op

    return start


def results(op):
    return [(call.outcome, call.duration) for call in op.calls()]


def work(seconds=0.1):
    threading.Event().wait(seconds)


async def request(server, seconds=0.1):
    reader, writer = await asyncio.open_connection(*server.server_address)
    with contextlib.closing(writer):
        writer.write(b"%f\n" % seconds)
        assert await reader.readline()


async def anyio_request(server):
    async with await anyio.connect_tcp(*server.server_address) as stream:
        await stream.send(b"0\n")
        await stream.receive()
        await stream.send(b"1.2\n")  # longer than the wait for an unknown event
        await stream.receive()


async def library_thread(server=None):
    await anyio.to_thread.run_sync(work)


async def in_generator(server):
    async def pages():
        yield await anyio.to_thread.run_sync(work, 1.2)

    await library_thread()
    assert [page async for page in pages()] == [None]


async def own_thread(server):
    done = asyncio.Event()
    threading.Timer(0.1, asyncio.get_running_loop().call_soon_threadsafe, [done.set]).start()
    await done.wait()


async def executor(server):
    with concurrent.futures.ThreadPoolExecutor() as threads:
        await asyncio.wrap_future(threads.submit(work))


async def child_process(server):
    process = await asyncio.create_subprocess_shell("sleep 0.1; echo done", stdout=subprocess.PIPE)
    assert await process.communicate() == (b"done\n", None)


async def busy_polling(server):
    task = asyncio.create_task(request(server))
    while not task.done():  # noqa: ASYNC110
        await asyncio.sleep(0)


@pytest.mark.parametrize(
    "real", [request, anyio_request, library_thread, in_generator, own_thread, executor, child_process, busy_polling]
)
def test_real_work_takes_no_virtual_time(start, server, real):
    async def reconcile():
        await asyncio.wait_for(real(server), 0.001)
        await asyncio.sleep(100)

    op = start(reconcile)
    op.settle()
    assert results(op) == [("success", 100)]


async def gather(*functions):
    await asyncio.gather(*(asyncio.shield(function()) for function in functions))


async def wait(*functions):
    await asyncio.wait([asyncio.create_task(function()) for function in functions])


async def as_completed(*functions):
    for result in asyncio.as_completed([function() for function in functions]):
        await result


async def task_group(*functions):
    async with asyncio.TaskGroup() as group:
        for function in functions:
            group.create_task(function())


async def anyio_group(*functions):
    async with anyio.create_task_group() as group:
        for function in functions:
            group.start_soon(function)


@pytest.mark.parametrize("join", [gather, wait, as_completed, task_group, anyio_group])
def test_sleeps_and_delays_stay_virtual_beside_real_work(start, server, join):
    finished = []

    async def real():
        await asyncio.sleep(1)
        await request(server, 0.6)  # longer than the wait for a background task
        await library_thread()
        finished.append(asyncio.get_running_loop().time())

    async def reconcile(cluster):
        async def read():
            await cluster.get("secrets", "key", missing_ok=True)

        await join(real, read, lambda: asyncio.sleep(5))

    op = start(reconcile)
    op.fail("get", "secrets").delay(7)
    op.settle()
    assert (finished, results(op)) == ([1], [("success", 7)])


def test_each_kind_of_handler_can_wait(event_injector, tmp_path):
    decorators = {
        "startup": "opkit.startup()",
        "shutdown": "opkit.shutdown()",
        "reconcile": "opkit.reconcile(SHOPS)",
        "finalizer": "opkit.finalizer(SHOPS, name='example.com/clean')",
        "poll": "opkit.poll(of=SHOPS, interval=60, each=True)",
        "webhook": "opkit.validate(SHOPS, operations=['create'])",
        "kopf_startup": "kopf.on.startup()",
        "kopf_create": "kopf.on.create('configmaps')",
        "kopf_daemon": "kopf.daemon('configmaps')",
    }
    source = f"import asyncio, kopf, opkit\nSHOPS = {SHOPS!r}\n"
    for name, decorator in decorators.items():
        source += f"""
@{decorator}
async def {name}(**_):
    process = await asyncio.create_subprocess_exec("sleep", "0.6")
    await asyncio.wait_for(process.wait(), 0.001)
    open({str(tmp_path / name)!r} + ".done", "w").close()
"""
    (tmp_path / "kinds.py").write_text(source)
    with event_injector(tmp_path / "kinds.py", real_io=True) as op:
        shop = op.add("shops", "a")
        op.add("configmaps", "a")
        op.advance(70)
        op.delete(shop)
        op.settle()
    assert {file.stem for file in tmp_path.glob("*.done")} == decorators.keys()


@pytest.mark.parametrize(
    "make_lock",
    [asyncio.Lock, anyio.Lock, lambda: anyio.Semaphore(1), lambda: anyio.CapacityLimiter(1)],
    ids=["asyncio", "anyio lock", "anyio semaphore", "anyio limiter"],
)
def test_a_handler_waits_for_the_lock_of_one_that_sleeps(start, server, make_lock):
    lock = make_lock()

    async def reconcile():
        async with lock:
            await request(server)
            await asyncio.sleep(10)

    op = start(reconcile, "ab")
    op.settle()
    assert results(op) == [("success", 10), ("success", 20)]


def test_a_handler_waits_for_the_test(start):
    allowed = asyncio.Event()

    async def reconcile():
        await allowed.wait()

    op = start(reconcile)
    op.advance(30)
    allowed.set()
    op.drain()
    assert results(op) == [("success", 30)]


def test_a_handler_polls_for_a_thread(start):
    async def reconcile():
        thread = threading.Thread(target=work, args=[0.5])
        thread.start()
        async with asyncio.timeout(5):
            while thread.is_alive():  # noqa: ASYNC110
                await asyncio.sleep(0.1)

    op = start(reconcile)
    op.settle()
    assert [call.outcome for call in op.calls()] == ["success"]


def test_a_librarys_task_polls_on_behalf_of_a_handler(start):
    source = """
async def flush(batch):
    await asyncio.sleep(0.05)
    batch.set_result(None)
    await asyncio.Event().wait()

async def send():
    batch = asyncio.get_running_loop().create_future()
    tasks.append(asyncio.create_task(flush(batch)))
    await batch
"""
    producer = {"asyncio": asyncio, "tasks": []}
    exec(compile(source, "/site-packages/producer.py", "exec"), producer)

    async def reconcile():
        await producer["send"]()

    op = start(reconcile)
    op.drain()
    assert results(op) == [("success", 0)]


@pytest.mark.full
def test_a_background_task_wakes_up_for_a_handler_that_waits_for_it(start):
    released = threading.Event()

    async def release():
        await asyncio.sleep(1)
        released.set()

    async def reconcile():
        task = asyncio.create_task(release())
        await anyio.to_thread.run_sync(released.wait, 60)
        await task

    op = start(reconcile)
    op.drain()
    assert results(op) == [("success", 0)]


def test_background_tasks_serve_a_handler_and_let_time_pass(start, registry, server):
    jobs = asyncio.Queue()

    async def worker():
        while True:
            await request(server, await jobs.get())
            jobs.task_done()

    async def subscriber():
        reader, writer = await asyncio.open_connection(*server.server_address)
        with contextlib.closing(writer):
            while True:
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(reader.read(), 10)

    @opkit.startup(registry=registry)
    async def begin(memo):
        memo.tasks = [asyncio.create_task(worker()), asyncio.create_task(subscriber())]

    @opkit.shutdown(registry=registry)
    async def end(memo):
        for task in memo.tasks:
            task.cancel()

    async def reconcile():
        jobs.put_nowait(1.2)
        await jobs.join()

    op = start(reconcile)
    op.advance(3600)
    assert set(results(op)) == {("success", 0)}


def test_threads_wait_for_each_other_and_for_the_loop(start, registry, server):
    lock = threading.Lock()

    @opkit.startup(registry=registry)
    async def begin(memo):
        memo.loop = asyncio.get_running_loop()

    def reconcile(cluster, memo):
        with lock:
            cluster.list("secrets")
            asyncio.run_coroutine_threadsafe(request(server), memo.loop).result()

    op = start(reconcile, "ab")
    op.drain()
    assert results(op) == [("success", 0)] * 2


def test_a_librarys_thread_reaches_the_simulated_server(start):
    import pykube

    async def reconcile():
        client = pykube.HTTPClient(pykube.KubeConfig.from_env())
        await anyio.to_thread.run_sync(pykube.ConfigMap(client, {"metadata": {"name": "menu"}}).create)

    op = start(reconcile)
    op.fail("create", "configmaps").delay(3)
    op.settle()
    assert results(op) == [("success", 3)]


def test_a_long_wait_fails_and_names_the_line(start, server):
    async def reconcile():
        await asyncio.gather(request(server, 600))

    op = start(reconcile, real_timeout=0.5)
    line = request.__code__.co_firstlineno + 4
    with pytest.raises(OpkitError, match=rf"test_real_io.py:{line}\) has waited for more than 0.5 s.*real_timeout"):
        op.settle()


@pytest.mark.parametrize("waiter", ["socket", "thread", "thread without real_io"])
def test_an_expired_timeout_is_the_only_error(replicas, registry, server, caplog, waiter):
    released = threading.Event()

    async def reconcile():
        await (request(server, 600) if waiter == "socket" else asyncio.to_thread(released.wait))

    opkit.reconcile(SHOPS, registry=registry)(reconcile)
    group = replicas(registry, n=2, real_io=waiter != "thread without real_io", real_timeout=0.3)
    group.add("shops", "a")
    try:
        with pytest.raises(OpkitError, match=r"^\w+ \(test_real_io.py:\d+\) [^\n]* 0.3 s [^\n]*opkit_real_timeout$"):
            group.advance(3600)
        assert "running for" not in caplog.text
        group.close()
    finally:
        released.set()


@pytest.fixture
def library():
    """Return the globals of an installed library that waits on events and queues."""
    source = """
async def run(seconds):
    done = asyncio.Event()
    threading.Timer(seconds, asyncio.get_running_loop().call_soon_threadsafe, [done.set]).start()
    await done.wait()

async def ask(address, seconds):
    class Client(asyncio.Protocol):
        def data_received(self, data):
            answers.put_nowait(data)

    answers = asyncio.Queue()
    transport, _ = await asyncio.get_running_loop().create_connection(Client, *address)
    with contextlib.closing(transport):
        transport.write(b"%f\\n" % seconds)
        await answers.get()

async def next_message():
    await asyncio.Queue().get()
"""
    scope = {"asyncio": asyncio, "contextlib": contextlib, "threading": threading}
    exec(compile(source, "/site-packages/client.py", "exec"), scope)
    return scope


@pytest.mark.parametrize("wait", ["queue", pytest.param("event beside a thread", marks=pytest.mark.full)])
def test_an_explicit_timeout_lengthens_the_wait_for_a_library(start, server, library, wait):
    async def reconcile():
        call = library["ask"](server.server_address, 1.5) if wait == "queue" else library["run"](5.5)
        await asyncio.wait_for(call, 10)

    op = start(reconcile, real_timeout=60)
    op.settle()
    assert results(op) == [("success", 0)]


def test_the_clock_continues_after_the_wait_for_a_librarys_empty_queue(start, library):
    async def reconcile():
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(library["next_message"](), 5)

    op = start(reconcile, real_timeout=1.2)
    op.settle()
    assert results(op) == [("success", 5)]


def test_a_failure_after_the_wait_for_a_library_names_the_option(start, library):
    async def reconcile():
        await library["next_message"]()

    with pytest.raises(NotSettled, match=r"had waited for 1 s .* real_timeout=") as failure:
        start(reconcile).settle()
    assert "await it" not in str(failure.value)


def test_endless_real_work_fails(start, server):
    async def reconcile():
        while True:
            await request(server, 0.02)

    with pytest.raises(OpkitError, match="of real time"):
        start(reconcile, real_timeout=0.1).drain()


@pytest.mark.parametrize("seconds", [0, -1, "5", float("nan")])
def test_an_invalid_timeout_is_rejected(start, seconds):
    with pytest.raises(ValueError, match="real_timeout must be a positive number"):
        start(lambda: None, real_timeout=seconds)


@pytest.mark.parametrize("kill", [False, True])
def test_a_restart_ends_the_connections_and_servers_of_the_operator_only(start, registry, server, kill):
    port = free_port()

    @opkit.startup(registry=registry)
    async def begin(memo):
        runner = aiohttp.web.AppRunner(aiohttp.web.Application())
        await runner.setup()
        await aiohttp.web.TCPSite(runner, "127.0.0.1", port).start()
        memo.session = aiohttp.ClientSession()
        memo.streams = await asyncio.open_connection(*server.server_address)
        memo.blocking = socket.create_connection(server.server_address)

    async def reconcile(memo):
        async with memo.session.get(f"http://127.0.0.1:{port}") as response:
            assert response.status == 404

    op = start(reconcile)
    op.drain()
    with socket.create_connection(server.server_address) as own:
        eventually(lambda: len(server.clients) == 3)
        op.restart(kill=kill)
        eventually(lambda: len(server.clients) == 1)
        op.drain()
        own.sendall(b"0\n")
        assert own.recv(2) == b"0\n"
    assert results(op) == [("success", 0)] * 2
    op.restart(kill=True)
    eventually(lambda: not server.clients)


def test_leaks_are_reported_except_between_a_restart_and_the_closing_of_the_injector(start):
    with warnings.catch_warnings(record=True, action="always") as reported:
        with start(lambda: None) as op:
            op.drain()
            warnings.warn("running", ResourceWarning, stacklevel=1)
            op.restart(kill=True)
            warnings.warn("killed", ResourceWarning, stacklevel=1)
            op.restart()
        warnings.warn("closed", ResourceWarning, stacklevel=1)
    # The garbage of earlier tests may be collected meanwhile.
    assert {str(warning.message) for warning in reported} & {"running", "killed", "closed"} == {"running", "closed"}


def test_only_blocking_connections_outlast_the_test(start, server):
    async def reconcile(memo):
        memo.streams = await asyncio.open_connection(*server.server_address)
        shared.connect(server.server_address)

    with socket.socket() as shared:
        with start(reconcile) as op:
            op.drain()
            eventually(lambda: len(server.clients) == 2)
        eventually(lambda: len(server.clients) == 1)
        shared.sendall(b"0\n")
        assert shared.recv(2) == b"0\n"


@pytest.mark.full
@pytest.mark.opkit_faults
def test_the_search_releases_a_lock_that_survives_a_kill(start):
    lock = threading.Lock()

    def reconcile(name, cluster):
        with lock:
            cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}})

    op = start(reconcile)
    op.settle()
    assert op.exists("configmaps", "a")


def test_a_kill_ends_subprocesses_and_allows_no_cleanup(start, tmp_path):
    async def reconcile():
        command = ["flock", tmp_path / "lock", "sh", "-c", "echo; exec sleep 600"]
        process = await asyncio.create_subprocess_exec(*command, stdout=subprocess.PIPE)
        await process.stdout.readline()
        try:
            await asyncio.sleep(10)
        finally:
            subprocess.run(["touch", tmp_path / "cleaned"], check=True)  # noqa: ASYNC221

    def is_unlocked():
        with (tmp_path / "lock").open() as file, contextlib.suppress(BlockingIOError):
            return fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB) is None

    op = start(reconcile)
    op.drain()
    assert not is_unlocked()
    op.restart(kill=True)
    eventually(is_unlocked)
    assert not (tmp_path / "cleaned").exists()


def test_a_killed_replica_loses_only_its_own_connection(server, replicas, registry):
    @opkit.startup(registry=registry)
    async def begin(memo):
        memo.streams = await asyncio.open_connection(*server.server_address)

    @opkit.reconcile(SHOPS, registry=registry)
    async def reconcile(memo, patch):
        reader, writer = memo.streams
        writer.write(b"0.1\n")
        patch.status["response"] = (await reader.readline()).decode()

    group = replicas(registry, n=2, real_io=True)
    group.settle()
    eventually(lambda: len(server.clients) == 2)
    group.leader.kill()
    eventually(lambda: len(server.clients) == 1)
    shop = group.add("shops", "a")
    group.settle()
    assert group.get(shop).status == {"response": "0.1\n"}


def test_the_checks_replay_with_real_io(start, registry, server):
    @opkit.resource(SHOPS, registry=registry)
    class Shop(opkit.Object):
        spec: dict[str, int]

    async def reconcile(patch):
        await request(server, 0)
        patch.metadata.labels["seen"] = "yes"

    op = start(reconcile, names="")
    example = {"apiVersion": "example.com/v1", "kind": "Shop", "metadata": {"name": "a"}, "spec": {}}
    assert re.search(r"no problem", op.check_schema(example))
    op.add(example)
    op.check_converges()


@pytest.mark.parametrize("place", ["startup", "reconcile"])
def test_an_awaited_thread_names_the_option(start, registry, place):
    released = threading.Event()

    async def wait_for_thread():
        await anyio.to_thread.run_sync(released.wait)

    if place == "startup":
        opkit.startup(registry=registry)(wait_for_thread)
    op = start(wait_for_thread, real_io=False)
    try:
        with pytest.raises(NotSettled, match="real_io=True"), op:
            op.settle()
    finally:
        released.set()


def test_a_refused_connection_names_the_option(start, server):
    async def reconcile():
        await request(server)

    with pytest.raises(NotSettled, match=r"tries to connect.*real_io=True"):
        start(reconcile, real_io=False).settle()


def test_a_failed_startup_is_named(start, registry, server):
    @opkit.startup(registry=registry)
    async def listen():
        await asyncio.start_server(print, *server.server_address)

    with pytest.raises(NotSettled, match=r"has exited.*address already in use"), start(lambda: None) as op:
        op.settle()


def test_a_failure_names_a_wait_for_which_the_clock_has_continued(start):
    async def reconcile():
        await asyncio.Event().wait()

    with pytest.raises(NotSettled, match=r"continued after reconcile \(test_real_io.py:\d+\) had waited"):
        start(reconcile).settle()
