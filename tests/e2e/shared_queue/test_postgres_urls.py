"""Test the URLs that psql accepts against a real server."""

import asyncio
import shutil
import socket
from urllib.parse import quote

import pytest

from opkit._sharedqueue.backends.postgres import url as postgres_url
from opkit._sharedqueue.backends.postgres.connections import _open_session
from opkit.shared_queue import Completion, QueueBackendError, from_url
from opkit.testing._conformance.backends import entry, take, uids_of
from tests.e2e.shared_queue.postgres_server import PASSWORD, postgres_server
from tests.support.internals import free_port

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def server():
    with postgres_server() as server:
        server.execute("CREATE ROLE \"a@b\" SUPERUSER LOGIN PASSWORD 'p?w#+:/'")
        yield server


async def use(url):
    backend = from_url(url)
    try:
        await backend.open()
        await backend.put([entry("a")])
        holds = await take(backend)
        await backend.done([Completion(hold) for hold in holds])
        assert uids_of(holds) == ["a"]
    finally:
        await backend.close()


@pytest.mark.parametrize(
    "url",
    [
        "{url}?connect_timeout=10&keepalives=1&channel_binding=prefer&gssencmode=disable&sslcompression=0&sslsni=1",
        "{url}?target_session_attrs=read-write&client_encoding=LATIN1&sslmode=prefer&fallback_application_name=x&",
        "postgres://a%40b:p?w#+:%2F@127.0.0.1:{port}/postgres",
        "postgresql:///postgres?user=a@b&password=p?w#+:/&host=127.0.0.1&port={port}",
        "postgresql://{login}@127.0.0.1:{closed}/none?port={port}&dbname=postgres",
        "postgresql://{login}@name.invalid:{port}/postgres?hostaddr=127.0.0.1",
        "postgresql://{login}@127.0.0.1:{closed},127.0.0.1:{port}/postgres?load_balance_hosts=random",
        "postgresql://{login}@127.0.0.1:{silent},127.0.0.1:{port}/postgres?connect_timeout=1",
        "postgresql://{login}@{folder}:{port}/postgres?keepalives_idle=5",
        "postgresql://{login}@:{port}/postgres?host={folder}",
    ],
)
def test_libpq_url_forms_connect(server, url):
    names = {"url": server.url(), "login": f"opkit:{PASSWORD}", "folder": quote(str(server.folder), safe="")}
    with socket.create_server(("127.0.0.1", 0)) as silent:
        asyncio.run(use(url.format(**names, port=server.port, closed=free_port(), silent=silent.getsockname()[1])))


def test_parameters_take_effect(server):
    query = "application_name=a+b%20c&options=-c%20work_mem%3D7MB&timezone=Asia/Tokyo&keepalives_idle=77"

    async def check():
        connection = await _open_session(postgres_url.parse(f"{server.url()}?{query}"), 10, {})
        shown = [await connection.fetchval(f"SHOW {name}") for name in ("application_name", "work_mem", "timezone")]
        sock = connection._transport.get_extra_info("socket")
        assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == 77
        await connection.close()
        assert shown == ["a+b c", "7MB", "Asia/Tokyo"]

    asyncio.run(check())


def test_a_read_only_host_is_skipped(server):
    with postgres_server() as read_only:
        read_only.execute("ALTER DATABASE postgres SET default_transaction_read_only = on")
        asyncio.run(use(server.url().replace("@", f"@127.0.0.1:{read_only.port},")))


def test_tls_modes_verify_as_requested(write_pair, tmp_path, monkeypatch):
    with postgres_server() as server:
        url, data = server.url(), server.folder / "data"
        with pytest.raises(QueueBackendError, match="rejected SSL"):
            asyncio.run(use(f"{url}?ssl=true"))
        write_pair(tmp_path)
        for name in ("crt", "key"):
            shutil.copy(tmp_path / f"tls.{name}", copy := data / f"server.{name}")
            shutil.chown(copy, data.stat().st_uid)
            copy.chmod(0o600)
        server.execute("ALTER SYSTEM SET ssl = on")
        server.stop()
        server.start()
        asyncio.run(use(f"{url}?sslmode=require&keepalives_idle=5"))
        asyncio.run(use(f"{url}?sslmode=verify-ca&sslrootcert={tmp_path}/tls.crt"))
        write_pair(tmp_path)
        monkeypatch.setenv("HOME", str(tmp_path))
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "tls.crt"))
        for query, words in {
            f"sslmode=verify-ca&sslrootcert={tmp_path}/tls.crt": "certificate verify failed",
            "sslrootcert=system": "certificate verify failed",
            "sslmode=verify-full": "needs a CA",
            f"sslmode=verify-full&sslrootcert={tmp_path}/none": "does not exist",
        }.items():
            with pytest.raises(QueueBackendError, match=words):
                asyncio.run(use(f"{url}?{query}"))
