"""Test the Redis backend of the shared queue: the conformance suite, outages, memory limits and access control."""

import asyncio
import contextlib
import os
import signal
import sys
import time

import pytest

import opkit.shared_queue
from opkit._sharedqueue.backends.redis import connections
from opkit._sharedqueue.backends.redis.backend import RedisBackend
from opkit.shared_queue import Completion, Counts, QueueBackendError, QueueBackendUnavailable
from opkit.testing import QueueBackendConformance
from opkit.testing._conformance.backends import AUDIT, KIND, LONG, WEB, entry, take, uids_of
from tests.e2e.shared_queue.redis_server import redis_server
from tests.support.client import eventually


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with redis_server(tmp_path_factory.mktemp("redis")) as server:
        yield server


@pytest.fixture
def server(tmp_path):
    """Yield a dedicated server that the test may stop, fill or break."""
    with redis_server(tmp_path) as server:
        yield server


class TestRedisBackend(QueueBackendConformance):
    @pytest.fixture(autouse=True)
    def _at(self, shared):
        self._url = shared.url

    def make_backend(self, name):
        return RedisBackend(self._url, name=name)


@contextlib.asynccontextmanager
async def opened(url, name="opkit"):
    backend = opkit.shared_queue.from_url(url, name=name)
    try:
        await backend.open()
        yield backend
    finally:
        await backend.close()


async def hears(backend, change):
    """Check that an idle client is notified of a change."""
    assert await take(backend) == []
    await change()
    async with asyncio.timeout(20):
        while not (holds := await take(backend)):
            await backend.wait(KIND, WEB, LONG)
    await backend.done([Completion(hold) for hold in holds])


def test_restart_keeps_claims_and_clients_reconnect(server):

    async def check():
        async with opened(server.url) as one, opened(server.url) as other:
            identity = await one.identity()
            await one.put([entry("a"), entry("b", 1.0 - LONG)])
            (hold,) = await take(one, 1)
            waits = asyncio.create_task(other.wait("others.example.com", WEB, LONG))
            await asyncio.sleep(0.05)
            server.stop()
            with pytest.raises(QueueBackendUnavailable, match=f"Redis at 127.0.0.1:{server.port} can't be used now"):
                await one.put([entry("c")])
            async with asyncio.timeout(20):
                await waits
            server.start()
            assert list(await one.done([Completion(hold, entry("b"))])) == []
            assert sorted(uids_of(await take(one))) == ["a", "b"]
            assert await one.identity() == await other.identity() != identity
            await hears(other, lambda: one.put([entry("c")]))

    asyncio.run(check())


def test_lost_writes_after_a_crash_change_the_identity(server):

    async def check():
        async with opened(server.url) as backend:
            identity = await backend.identity()
            await backend.put([entry("kept")])
            # The append-only file can lag behind the replies by a second.
            eventually(lambda: b"name-of-kept" in server.append_only_file().read_bytes())
            size = server.append_only_file().stat().st_size
            await backend.put([entry("lost")])
        server.stop(signal.SIGKILL)
        os.truncate(server.append_only_file(), size)
        server.start()
        async with opened(server.url) as backend:
            assert uids_of(await take(backend)) == ["kept"]
            assert await backend.identity() != identity

    asyncio.run(check())


def test_flushall_changes_the_identity_and_tokens_keep_increasing(server):

    async def check():
        async with opened(server.url) as backend:
            identity = await backend.identity()
            await backend.put([entry("a")])
            (before,) = await take(backend)
            server.execute("FLUSHALL")
            assert await backend.identity() != identity
            await backend.put([entry("a")])
            (after,) = await take(backend)
            assert after.token > before.token
            assert list(await backend.done([Completion(before)])) == [before]

    asyncio.run(check())


def test_frozen_server_times_out_as_unavailable(server, monkeypatch):
    monkeypatch.setattr(connections, "TIMEOUT", 0.5)

    async def check():
        async with opened(server.url) as backend:
            assert await take(backend) == []
            with server.frozen():
                started = time.monotonic()
                with pytest.raises(QueueBackendUnavailable, match=r"did not respond within 0\.5 s"):
                    await backend.counts()
                with pytest.raises(QueueBackendUnavailable):
                    while True:
                        await backend.wait(KIND, WEB, LONG)
                        await take(backend)
                assert time.monotonic() - started < LONG / 2
            await hears(backend, lambda: backend.put([entry("b")]))

    asyncio.run(check())


def test_lost_pubsub_connection_is_restored(server):

    async def check():
        async with opened(server.url) as one, opened(server.url) as other:
            await hears(one, lambda: other.put([entry("a")]))

            async def change():
                server.execute("CLIENT", "KILL", "TYPE", "pubsub")
                await other.put([entry("b")])

            await hears(one, change)
            await hears(one, lambda: other.put([entry("c")]))

    asyncio.run(check())


def test_cancellation_propagates_even_if_the_driver_swallows_it(shared, monkeypatch):
    """The driver sometimes mistakes a cancellation for its own timeout."""

    async def check():
        async with opened(shared.url) as backend:
            is_asked = asyncio.Event()

            async def answer(**_):
                is_asked.set()
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.sleep(LONG)
                return b'["0"]'

            monkeypatch.setattr(backend._connections, "_script", answer)
            call = asyncio.create_task(backend.cancel([]))
            await is_asked.wait()
            call.cancel()
            with pytest.raises(asyncio.CancelledError):
                await call

    asyncio.run(check())


def test_full_server_rejects_writes_and_keeps_claims(server):

    async def check():
        async with opened(server.url) as backend:
            await backend.put([entry("a")])
            (hold,) = await take(backend)
            server.execute("CONFIG", "SET", "maxmemory", "1")
            for call in (lambda: backend.put([entry("b")]), lambda: backend.done([Completion(hold, entry("a"))])):
                with pytest.raises(QueueBackendUnavailable, match="maxmemory"):
                    await call()
            server.execute("CONFIG", "SET", "maxmemory", "0")
            assert await backend.counts() == {(KIND, WEB): Counts(claimed=1)}
            assert list(await backend.done([Completion(hold, entry("a"))])) == []

    asyncio.run(check())


def test_blocked_entries_are_scanned_only_once(server):

    async def check():
        async with opened(server.url) as backend:
            uids = [f"u{number}" for number in range(2000)]
            await backend.put([entry(uid, -LONG, controller=AUDIT) for uid in uids])
            await backend.put([entry(uid) for uid in uids])
            assert len(await take(backend, 2000)) == 2000
            assert await take(backend, 10, controller=AUDIT) == []
            server.execute("CONFIG", "RESETSTAT")
            assert await take(backend, 10, controller=AUDIT) == []
            calls = {name: facts["calls"] for name, facts in server.execute("INFO", "commandstats").items()}
            assert sum(calls.values()) < 20, calls

    asyncio.run(check())


def test_user_without_admin_commands_can_use_the_queue(server):
    server.execute("ACL", "SETUSER", "worker", "on", ">word", "~*", "&*", "+@all", "-@dangerous", "-@admin")

    async def check():
        async with opened(server.url.replace("//", "//worker:word@")) as backend:
            identity = await backend.identity()
            await hears(backend, lambda: backend.put([entry("a")]))
            assert await backend.identity() == identity
            server.execute("FLUSHALL")
            assert await backend.identity() != identity

    asyncio.run(check())


def test_open_error_gives_the_fix_without_the_password(tmp_path):
    refusals = {
        "redis://:secret@127.0.0.1:{port}": r"returned an error: .* as in redis://user:password@host$",
        "valkey://127.0.0.1:{port}": r"returned an error: .* as in redis://user:password@host$",
        "redis://secret@127.0.0.1:{port}": r"returned an error: .* as in redis://user:password@host$",
        "redis://:sec@/ret@127.0.0.1:{port}": r"^the queue's URL can't be read: .* %40 for an @ in the password, ",
        "redis://:right@127.0.0.1:{port}/99": r"returned an error: DB index is out of range$",
    }

    async def check(url):
        async with opened(url):
            pass

    with redis_server(tmp_path, "--requirepass", "right") as server:
        for url, message in refusals.items():
            with pytest.raises(QueueBackendError, match=message) as refused:
                asyncio.run(check(url.format(port=server.port)))
            assert not isinstance(refused.value, QueueBackendUnavailable)
            assert not {"secret", "sec", "right"} & set(str(refused.value).replace("/", " ").split())


def test_the_format_version_is_written_with_the_first_entry(server):
    """Reading writes nothing, and a queue without a version is version 1."""

    async def check():
        async with opened(server.url) as backend:
            assert await backend.counts() == {}
            assert server.execute("KEYS", "*") == []
            await backend.put([entry("a")])
            assert server.execute("GETDEL", "{opkit}:format") == b"1"
        async with opened(server.url) as backend:
            await backend.put([entry("b")])
            assert server.execute("GET", "{opkit}:format") == b"1"
            assert sorted(uids_of(await take(backend))) == ["a", "b"]

    asyncio.run(check())


@pytest.mark.parametrize("version", ["2", "10", "BUSY\r\n" + "x" * 1000], ids=["2", "10", "garbage"])
def test_an_unknown_format_is_rejected_and_left_unchanged(server, version):
    """This applies to new clients, and to those that were connected when the queue was migrated."""

    def stored():
        return {key: server.execute("DUMP", key) for key in server.execute("KEYS", "{opkit}*")}

    async def check():
        async with opened(server.url) as backend:
            await backend.put([entry("a"), entry("b")])
            (hold,) = await take(backend, 1)
            server.execute("SET", "{opkit}:format", version)
            before = stored()
            for call in (
                RedisBackend(server.url).open,
                backend.counts,
                backend.waiting,
                lambda: take(backend),
                lambda: backend.put([entry("c")]),
                lambda: backend.done([Completion(hold)]),
                lambda: backend.extend([hold], LONG),
                lambda: backend.reclaim(lambda _: 0),
                lambda: backend.cancel([entry("b").place]),
            ):
                with pytest.raises(
                    QueueBackendError, match=r'format version ".{1,25}", .* version 1: upgrade'
                ) as raised:
                    await call()
                assert not isinstance(raised.value, QueueBackendUnavailable)
            assert stored() == before
        async with opened(server.url, name="other") as other:
            assert await other.counts() == {}

    asyncio.run(check())


def test_old_server_version_is_rejected():

    async def answer(reader, writer):
        with contextlib.suppress(asyncio.IncompleteReadError):
            while True:
                count = int((await reader.readuntil(b"\r\n"))[1:])
                words = []
                for _ in range(count):
                    size = int((await reader.readuntil(b"\r\n"))[1:])
                    words.append((await reader.readexactly(size + 2))[:-2])
                writer.write(b"$19\r\nredis_version:5.0.7\r\n" if words[0] == b"INFO" else b"+OK\r\n")
        writer.close()

    async def check():
        async with await asyncio.start_server(answer, "127.0.0.1", 0) as old:
            port = old.sockets[0].getsockname()[1]
            with pytest.raises(QueueBackendError, match=r"is version 5\.0\.7: the queue needs Redis 6\.2 or newer"):
                async with opened(f"redis://127.0.0.1:{port}"):
                    pass

    asyncio.run(check())


def test_open_can_be_retried_after_an_outage(server):
    server.stop()

    async def check():
        backend = opkit.shared_queue.redis(server.url)
        with pytest.raises(QueueBackendUnavailable):
            await backend.open()
        server.start()
        await backend.open()
        await backend.put([entry("a")])
        await backend.close()

    asyncio.run(check())


def test_settings_that_can_lose_entries_cause_warnings(server, caplog):

    async def check():
        async with opened(server.url):
            pass
        return [record.getMessage().partition(" ")[2].partition(" ")[2].partition(" ")[2] for record in caplog.records]

    assert asyncio.run(check()) == []
    for setting in (("maxmemory", "1gb"), ("maxmemory-policy", "allkeys-lru"), ("appendonly", "no")):
        server.execute("CONFIG", "SET", *setting)
    assert asyncio.run(check()) == [
        "drops entries of the queue when it is full: set maxmemory-policy to noeviction, not allkeys-lru",
        "loses the queue when it restarts: set appendonly to yes",
    ]


def test_missing_driver_error_says_what_to_install(monkeypatch):
    monkeypatch.delattr("opkit._sharedqueue.backends.redis.connections")
    monkeypatch.delitem(sys.modules, "opkit._sharedqueue.backends.redis.connections")
    monkeypatch.setitem(sys.modules, "redis.asyncio", None)
    with pytest.raises(QueueBackendError, match=r"pip install redis"):
        opkit.shared_queue.redis("redis://127.0.0.1")


@pytest.mark.parametrize(
    "start",
    [
        "redis://p%2Fw%3F%23+=@",
        "redis://p/w?#+=@",
        "redis://:p/w?#+=@",
        "REDIS://default:p%2Fw%3F%23%2B%3D@",
        "valkey://worker:a%40b:c@",
        "redis://worker:a@b:c@",
        "redis://guest@",
    ],
)
def test_redis_cli_url_forms_connect(tmp_path, start):
    """A single word before the @ is the password, or else a user that needs none."""
    rights = ("~*", "&*", "+@all")
    users = ("--user", "worker", "on", ">a@b:c", *rights, "--user", "guest", "on", "nopass", *rights)

    async def check():
        async with opened(f"{start}127.0.0.1:{server.port}/3") as backend:
            await backend.put([entry("a")])
        async with opened(f"redis://worker:a%40b%3Ac@127.0.0.1:{server.port}?db=3") as backend:
            assert uids_of(await take(backend)) == ["a"]

    with redis_server(tmp_path, "--requirepass", "p/w?#+=", *users) as server:
        asyncio.run(check())


def test_info_and_config_may_be_renamed(tmp_path):
    async def check():
        async with opened(server.url) as backend:
            identity = await backend.identity()
            await hears(backend, lambda: backend.put([entry("a")]))
            assert await backend.identity() == identity

    with redis_server(tmp_path, "--rename-command", "INFO", "", "--rename-command", "CONFIG", "") as server:
        asyncio.run(check())


def test_a_password_that_the_server_echoes_is_not_shown(tmp_path):
    with redis_server(tmp_path, "--rename-command", "AUTH", "") as server:
        with pytest.raises(QueueBackendError, match="unknown command") as caught:
            asyncio.run(opkit.shared_queue.redis(server.url.replace("//", "//:hunter2@")).open())
    assert "hunter2" not in str(caught.value)
