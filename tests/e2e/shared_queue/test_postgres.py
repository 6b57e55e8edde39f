"""Test the PostgreSQL backend of the shared queue: the conformance suite and backend-specific behavior."""

import asyncio
import json
import os
import signal
import sys
from unittest.mock import patch

import asyncpg
import pytest

from opkit._sharedqueue.backends.postgres import connections as postgres_connections
from opkit._sharedqueue.backends.postgres import statements
from opkit.shared_queue import Completion, QueueBackendError, QueueBackendUnavailable, postgres
from opkit.testing import QueueBackendConformance
from opkit.testing._conformance.backends import (
    AUDIT,
    HOUR,
    KIND,
    LONG,
    WEB,
    BackendSuite,
    entry,
    eventually,
    take,
    two_clients,
    uids_of,
)
from tests.e2e.shared_queue.postgres_server import PASSWORD, postgres_server


@pytest.fixture(scope="module")
def server():
    with postgres_server() as server:
        yield server


class PostgresSuite(BackendSuite):
    @pytest.fixture(autouse=True)
    def _use(self, server):
        self.server = server
        if not server.is_running():
            server.start()

    def make_backend(self, name):
        self.name = name
        return postgres(self.server.url(), name=name)


class TestPostgresBackend(PostgresSuite, QueueBackendConformance):
    """Run the conformance suite."""


async def retrying(call, *arguments):
    """Call a function, retrying while the server is unavailable, as the operator does."""
    async with asyncio.timeout(30):
        while True:
            try:
                return await call(*arguments)
            except QueueBackendUnavailable:
                await asyncio.sleep(0.01)


async def another_identity(client, before):
    """Wait until the queue's identity differs from `before`."""

    async def new_identity():
        return [found for found in [await retrying(client.identity)] if found != before]

    await eventually(new_identity)


class TestFailures(PostgresSuite):
    """Test what clients see when the server fails."""

    @two_clients
    async def test_restart_keeps_entries_and_claims_and_wakes_waiters(self, one, other):
        await one.put([entry("a", -1.0), entry("b")])
        (hold,) = await take(one, 1)
        identity = await other.identity()
        assert uids_of(await take(other)) == ["b"]
        waiting = asyncio.create_task(other.wait(KIND, WEB, HOUR))
        await asyncio.sleep(0.05)
        self.server.stop()
        await waiting
        for call in (one.identity(), one.put([entry("c")]), take(one), one.wait(KIND, WEB, HOUR)):
            with pytest.raises(QueueBackendUnavailable, match=r"PostgreSQL at 127.0.0.1:\d+ can't be reached: "):
                await call
        self.server.start()
        await retrying(one.put, [entry("a"), entry("c")])
        assert uids_of(await retrying(take, other)) == ["c"]
        assert await one.extend([hold], LONG) == []
        assert await one.identity() == await other.identity() != identity

    @two_clients
    async def test_crash_never_hands_out_an_object_twice(self, one, other):
        """Killing one backend process makes PostgreSQL lose its unwritten data."""
        for uid in "abc":
            await one.put([entry(uid)])
            identity = await one.identity()
            (hold,) = await take(one)
            connections = "SELECT min(pid) FROM pg_stat_activity WHERE application_name = 'opkit'"
            os.kill(int(self.server.execute(connections)), signal.SIGKILL)
            # The other connections work until the server notices the crash.
            await another_identity(other, identity)
            assert await retrying(take, other) == []
            assert await retrying(one.extend, [hold], LONG) == []

    @two_clients
    async def test_restored_backup_changes_the_identity_and_invalidates_old_tokens(self, one, other):
        for number, is_running in enumerate((True, False)):
            kept, lost = f"kept-{number}", f"lost-{number}"
            await retrying(one.put, [entry(kept)])
            self.server.save(is_running)
            identity = await retrying(one.identity)
            (hold,) = await retrying(take, one)
            await retrying(other.put, [entry(lost)])
            self.server.set_back()
            assert await retrying(one.identity) == await retrying(other.identity) != identity
            (again,) = await take(other)
            assert again.entry.request.key == kept
            assert again.token > hold.token
            assert await one.done([Completion(hold, entry(kept))]) == [hold]

    @two_clients
    async def test_emptying_the_tables_changes_the_identity(self, one, other):
        emptied = ("TRUNCATE {}.entries", "DELETE FROM {}.entries", "DELETE FROM {}.holds")
        for statement in (*emptied, "DROP TABLE {}.holds", "DROP SCHEMA {} CASCADE"):
            identity = await one.identity()
            self.server.execute(statement.format(self.name))
            assert await other.identity() == await one.identity() != identity, statement
            await one.put([entry(statement)])
            assert uids_of(await take(other)) == [statement]

    @two_clients
    @pytest.mark.full
    async def test_frozen_server_times_out_as_unavailable(self, one, other):
        with patch.object(postgres_connections, "TIMEOUT", 0.3), patch.object(statements, "SILENCE", 0.1):
            with self.server.frozen():
                for call in (one.put([entry("a")]), one.identity(), one.wait(KIND, WEB, HOUR), take(other)):
                    with pytest.raises(QueueBackendUnavailable, match=r"did not respond within 0\.3 s"):
                        async with asyncio.timeout(10):
                            await call
        await retrying(one.put, [entry("a")])
        assert uids_of(await retrying(take, other)) == ["a"]

    @two_clients
    async def test_unknown_notification_wakes_waiters(self, one, other):
        """Another program or a later opkit version may use the same channel."""
        assert await take(one) == []
        waiting = asyncio.create_task(one.wait(KIND, WEB, HOUR))
        await asyncio.sleep(0.05)
        self.server.execute(f"NOTIFY {self.name}, 'hello'")
        async with asyncio.timeout(30):
            await waiting

    @two_clients
    async def test_concurrent_batches_do_not_deadlock(self, one, other):
        entries = [entry(f"u{number}", controller=controller) for number in range(50) for controller in (WEB, AUDIT)]

        async def work(client, order):
            for _ in range(10):
                await client.put(entries[::order])
                holds = (await take(client) + await take(client, controller=AUDIT))[::order]
                assert await client.extend(holds, LONG) == []
                assert await client.done([Completion(hold, hold.entry) for hold in holds]) == []
                await client.cancel([entry.place for entry in entries[::order][::2]])

        await asyncio.gather(*(work(client, order) for client in (one, other) for order in (1, -1)))
        assert "deadlock" not in self.server.log()

    @two_clients
    @pytest.mark.full
    async def test_deadlock_with_another_client_is_retried(self, one, other):
        await one.put([entry("a", HOUR), entry("b", HOUR)])
        stranger = await asyncpg.connect(self.server.url(), server_settings={"deadlock_timeout": "1h"})
        try:
            async with stranger.transaction():
                lock = f"SELECT FROM {self.name}.entries WHERE uid = $1 FOR UPDATE"
                await stranger.fetch(lock, "b")
                put = asyncio.create_task(other.put([entry("a"), entry("b")]))
                await eventually(lambda: stranger.fetch("SELECT pid FROM pg_locks WHERE NOT granted"))
                await stranger.fetch(lock, "a")
        finally:
            await stranger.close()
        await put
        assert "deadlock detected" in self.server.log()
        assert sorted(uids_of(await take(one))) == ["a", "b"]


QUEUE = f"'{KIND}', '{WEB}'"
ROW = {"token": 0, "priority": 0, "rest": 0, "entry": "{}"}
CHANGES = f"'{json.dumps([{'uid': 'entry1', 'version': '(0,2) 1', **ROW}, {'uid': 'hold1', **ROW}])}'"
HELD = "0, 'tests', now(),"
CALLS = {
    "TAKE": f"{QUEUE}, 10, 'tests', 30",
    "TAKE_SPLIT": f"{QUEUE}, 10, 'tests', 30, 10",
    "PUT": f"{QUEUE}, 'news', NULL, {CHANGES}",
    "END": f"{QUEUE}, 'news', NULL, {CHANGES}, false",
    "EXTEND": f"ARRAY['hold1', 'hold2'], ARRAY['{KIND}', '{KIND}'], ARRAY[0, 0], 30",
    "CANCEL": f"{QUEUE}, ARRAY['entry1', 'entry2']",
}


class TestPlans(PostgresSuite):
    @two_clients
    @pytest.mark.full
    async def test_cached_query_plans_stay_cheap_with_many_entries(self, one, other):
        """The plans were made while the tables were empty."""
        settings = {**statements.SETTINGS, "search_path": self.name}
        connection = await asyncpg.connect(self.server.url(), server_settings=settings)
        await connection.execute("ANALYZE entries; ANALYZE holds")
        for name, arguments in CALLS.items():
            await connection.execute(f'PREPARE "{name}" AS {getattr(statements, name)}')
            await connection.execute(f'EXECUTE "{name}" ({arguments})')
        rows = f"SELECT '{{}}' || n, '{KIND}', '{WEB}', {{}} now() + n * interval '1 hour', '{{{{}}}}'"
        numbers = " FROM generate_series(1, 20000) AS n ON CONFLICT DO NOTHING"
        await connection.execute(f"INSERT INTO entries {rows.format('entry', '2,')} {numbers}")
        await connection.execute(f"INSERT INTO holds {rows.format('hold', HELD)} {numbers}")
        for name, arguments in CALLS.items():
            found = await connection.fetchval(f'EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) EXECUTE "{name}" ({arguments})')
            plan = json.loads(found)[0]["Plan"]
            assert plan["Shared Hit Blocks"] + plan["Shared Read Blocks"] < 100, name
        await connection.close()


class TestOpening(PostgresSuite):
    """Test opening a queue, and the errors when that fails."""

    @two_clients
    async def test_many_clients_can_create_a_queue_concurrently(self, one, other):
        clients = [postgres(self.server.url(), name=f'{self.name} "new"') for _ in range(8)]
        await asyncio.gather(*(client.open() for client in clients))
        await clients[0].put([entry("a")])
        assert uids_of(await take(clients[-1])) == ["a"]
        assert len({await client.identity() for client in clients}) == 1
        await asyncio.gather(*(client.close() for client in clients))

    @two_clients
    async def test_existing_queue_needs_no_create_privilege(self, one, other):
        self.server.execute(
            f"CREATE ROLE worker LOGIN PASSWORD '{PASSWORD}'; GRANT USAGE ON SCHEMA {self.name} TO worker;"
            f"GRANT ALL ON ALL TABLES IN SCHEMA {self.name} TO worker;"
            f"GRANT ALL ON ALL SEQUENCES IN SCHEMA {self.name} TO worker"
        )
        worker = postgres(self.server.url(user="worker"), name=self.name)
        await worker.open()
        await one.put([entry("a")])
        assert await worker.done([Completion(hold, entry("a")) for hold in await take(worker)]) == []
        assert await worker.identity() == await other.identity()
        assert uids_of(await take(other)) == ["a"]
        await worker.close()

    @pytest.mark.parametrize(
        ("url", "name", "words"),
        [
            ({"password": "wrong"}, "opkit", 'password authentication failed for user "opkit"; correct user and pass'),
            ({"database": "none"}, "opkit", 'database "none" does not exist; create the database, or correct'),
            ({"user": "guest"}, "opkit", "permission denied for database postgres; grant the queue's user CREATE"),
            ({"password": "wrong/1@"}, "opkit", "the queue's URL can't be read: use postgresql://user:password@"),
            ({}, "newer", "the queue 'newer' at PostgreSQL at 127.0.0.1:"),
            ({}, "pg_opkit", 'unacceptable schema name "pg_opkit"'),
        ],
    )
    def test_open_error_gives_the_fix_in_one_line_without_the_password(self, url, name, words):
        self.server.execute(
            f"DROP ROLE IF EXISTS guest; CREATE ROLE guest LOGIN PASSWORD '{PASSWORD}';"
            "CREATE SCHEMA IF NOT EXISTS newer; CREATE TABLE IF NOT EXISTS newer.layout AS SELECT 99 AS version"
        )

        async def open_it():
            backend = postgres(self.server.url(**url), name=name)
            try:
                await backend.open()
            finally:
                await backend.close()

        with pytest.raises(QueueBackendError) as refusal:
            asyncio.run(open_it())
        text = str(refusal.value)
        assert refusal.type is QueueBackendError
        assert words in text
        assert "\n" not in text and "wrong" not in text and PASSWORD not in text

    @two_clients
    async def test_old_server_version_is_rejected(self, one, other):
        version = asyncpg.types.ServerVersion(12, 22, 0, "final", 0)
        with patch.object(asyncpg.Connection, "get_server_version", lambda _: version):
            with pytest.raises(QueueBackendError, match="is PostgreSQL 12: the queue needs 13 or newer"):
                await postgres(self.server.url(), name=self.name).open()

    def test_invalid_schema_name_is_rejected(self):
        for name in ("", "x" * 64):
            with pytest.raises(QueueBackendError, match="must have 1 to 63 bytes"):
                postgres(self.server.url(), name=name)


def test_missing_driver_error_says_what_to_install(monkeypatch):
    monkeypatch.setitem(sys.modules, "asyncpg", None)
    monkeypatch.delitem(sys.modules, "opkit._sharedqueue.backends.postgres.connections")
    with pytest.raises(QueueBackendError, match=r"needs asyncpg: pip install asyncpg"):
        postgres("postgresql://localhost")
