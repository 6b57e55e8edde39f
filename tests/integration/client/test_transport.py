"""Test HTTP behavior against a server that writes raw bytes."""

import asyncio
import contextlib
import gzip
import socket
import time
import traceback

import kopf
import pytest

from opkit._client.connection import Connection
from opkit.errors import ApiError, CredentialsError, Unreachable

OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"
UNFINISHED = OK + b"Content-Length: 9\r\n\r\n{}"
CLOSE = object()


def response(body=b"{}", headers=b"", status=OK):
    return status + headers + b"Content-Length: %d\r\n\r\n" % len(body) + body


class RawServer:
    """Reply to each request with the next script: bytes, or a list of bytes that may end in `CLOSE`."""

    def __init__(self, *scripts):
        self._scripts = iter(scripts)
        self.requests, self.connections = [], []

    async def __aenter__(self):
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        self.host = f"127.0.0.1:{self._server.sockets[0].getsockname()[1]}"
        return self

    async def __aexit__(self, *_):
        self._server.close()
        await asyncio.gather(*self.connections)  # hangs if the client leaks a connection

    async def _serve(self, reader, writer):
        self.connections.append(asyncio.current_task())
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                head = (await reader.readuntil(b"\r\n\r\n")).decode()
                if "Content-Length: " in head:
                    await reader.readexactly(int(head.partition("Content-Length: ")[2].split()[0]))
                self.requests.append(head)
                script = next(self._scripts)
                for step in [script] if isinstance(script, bytes) else script:
                    if step is CLOSE:
                        return
                    writer.write(step)
                    await asyncio.sleep(0)


def run(test, *scripts, settings=None, **credentials):
    """Return the result of `test(connection, server)`. `{}` in the credentials stands for the server's host."""

    async def main():
        async with asyncio.timeout(20), RawServer(*scripts) as server:
            fields = {"server": "http://{}", "token": "s3cret", **credentials}
            info = kopf.ConnectionInfo(**{name: value.format(server.host) for name, value in fields.items()})
            connection = Connection(logins=[lambda: info], retries=(), settings=settings)
            await connection.open()
            try:
                return await test(connection, server)
            finally:
                await connection.close()

    return asyncio.run(main())


async def get(connection, _server=None):
    return await connection.json("GET", "/")


@pytest.mark.parametrize(
    "raw",
    [
        pytest.param(response(), id="length"),
        pytest.param(CHUNKED + b"1\r\n{\r\n1\r\n}\r\n0\r\n\r\n", id="chunked"),
        pytest.param(b"HTTP/1.1 100 Continue\r\n\r\n" + response(), id="after-100"),
        pytest.param(response(gzip.compress(b"{}"), b"Content-Encoding: gzip\r\n"), id="gzip"),
        pytest.param(response(gzip.compress(b"{") + gzip.compress(b"}"), b"Content-Encoding: gzip\r\n"), id="gzips"),
        pytest.param(response(headers=b'Warning: 299 - "unknown field"\r\n' * 200), id="many-warnings"),
    ],
)
@pytest.mark.parametrize("size", [1, 7, 10_000])
def test_a_body_is_read_and_its_connection_is_reused(raw, size):
    async def test(connection, server):
        return await get(connection), await get(connection), len(server.connections)

    chunks = [raw[start : start + size] for start in range(0, len(raw), size)]
    assert run(test, chunks, chunks) == ({}, {}, 1)


def test_a_body_may_end_with_the_connection():
    assert run(get, [OK + b"\r\n{", b"}", CLOSE]) == {}


@pytest.mark.parametrize(
    "script",
    [
        pytest.param([UNFINISHED, CLOSE], id="body"),
        pytest.param([CHUNKED + b"2\r\n{}", CLOSE], id="chunk"),
        pytest.param([OK + b"Content", CLOSE], id="headers"),
        pytest.param([CLOSE], id="nothing"),
        pytest.param(b"<html>\r\n\r\n", id="not-http"),
        pytest.param(response(b"abc", b"Content-Encoding: gzip\r\n"), id="not-gzip"),
    ],
)
@pytest.mark.parametrize("method", ["POST", "PATCH"])
def test_a_broken_response_is_an_error_and_the_write_is_not_repeated(script, method):
    async def test(connection, server):
        await get(connection)
        with pytest.raises(Unreachable) as caught:
            await connection.json(method, "/", payload={})
        assert "\n" not in str(caught.value)
        return await get(connection), len(server.requests)

    assert run(test, response(), script, response()) == ({}, 3)


def test_a_read_survives_a_pooled_connection_that_the_server_closes():
    async def test(connection, _):
        return await get(connection), await get(connection)

    assert run(test, response(), [CLOSE], response()) == ({}, {})


def test_a_connection_that_expired_while_the_loop_was_blocked_is_not_reused(monkeypatch):
    async def test(connection, server):
        await get(connection)
        monkeypatch.setattr("aiohttp.connector.monotonic", lambda: time.monotonic() + 16)
        await connection.json("POST", "/", payload={})
        return len(server.connections)

    assert run(test, response(), response()) == 2


def test_an_unresponsive_address_does_not_block_the_others(monkeypatch):
    async def test(connection, server):
        addresses = [full.getsockname(), ("127.0.0.1", int(server.host.partition(":")[2]))]
        records = [(socket.AF_INET, socket.SOCK_STREAM, 6, "", address) for address in addresses]
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: records)
        return await get(connection)

    # With a full backlog, a listener neither accepts nor refuses connections.
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, socket.create_connection(full.getsockname()):
        assert run(test, response(), server="http://api.invalid") == {}


@pytest.mark.parametrize("limit", ["total", "read_timeout"])
@pytest.mark.parametrize("sent", [b"", UNFINISHED], ids=["headers", "body"])
def test_a_timeout_drops_the_connection(limit, sent):
    async def test(connection, server):
        with pytest.raises(Unreachable, match=f"{server.host} timed out"):
            await connection.json("GET", "/", **{limit: 0.2})
        await asyncio.gather(*server.connections)

    run(test, sent)


@pytest.mark.parametrize("is_waiting", [True, False])
def test_a_malformed_chunk_does_not_stall_a_stream(is_waiting):
    async def test(connection, server):
        stream = await connection.request("GET", "/", read_timeout=0.3)
        if not is_waiting:
            await asyncio.gather(*server.connections)
        with pytest.raises(OSError, match=r"timed out|closed|corrupt"):
            await anext(stream)

    run(test, [CHUNKED, *[b""] * 10, b"no size\r\n"])


def test_a_connect_timeout_names_the_host_but_not_the_path():
    settings = kopf.OperatorSettings()
    settings.networking.connect_timeout = 0.05
    # It never accepts, so the TLS handshake hangs.
    with socket.create_server(("127.0.0.1", 0)) as listener:
        host = f"127.0.0.1:{listener.getsockname()[1]}"
        url = f"https://{host}/s3cret"
        with pytest.raises(Unreachable, match=f"can't connect to {host}: timed out") as caught:
            run(get, server=url, settings=settings)
    assert "s3cret" not in "".join(traceback.format_exception(caught.value))


def test_an_invalid_host_name_is_reported():
    with pytest.raises(Unreachable, match=r"can't connect to a\.\.b"):
        run(get, server="http://a..b")


def test_closing_wakes_readers_and_rejects_requests():
    async def test(connection, _):
        reading = asyncio.create_task((await connection.request("GET", "/")).read())
        await asyncio.sleep(0)
        await connection.close()
        with pytest.raises(ConnectionError):
            await reading
        with pytest.raises(Unreachable, match="closed"):
            await get(connection)

    run(test, UNFINISHED)


def test_a_redirect_does_not_turn_a_create_into_a_read():
    moved = response(headers=b"Location: /other\r\n", status=b"HTTP/1.1 301 Moved\r\n")
    with pytest.raises(ApiError, match="/other: use that address"):
        run(lambda connection, _: connection.json("POST", "/", payload={}), moved, response())


def test_a_large_body_is_sent_without_a_warning():
    assert run(lambda connection, _: connection.json("POST", "/", payload="x" * 2**21), response()) == {}


def test_the_token_is_not_sent_to_a_proxy():
    async def test(connection, server):
        with pytest.raises(Unreachable, match="the proxy responded with 403"):
            await get(connection)
        return server.requests

    denied = response(b"", status=b"HTTP/1.1 403 Forbidden\r\n")
    (request,) = run(test, denied, server="https://{}", proxy_url="http://{}")
    assert request.startswith("CONNECT ") and "s3cret" not in request


def test_a_conflict_with_netrc_is_explained(tmp_path, monkeypatch):
    (tmp_path / "netrc").write_text("default login a password b")
    monkeypatch.setenv("NETRC", str(tmp_path / "netrc"))
    with pytest.raises(Unreachable, match=r"conflict with \.netrc"):
        run(get, trust_env="yes")


def test_the_server_url_may_have_a_path_and_a_user_name():
    async def test(connection, server):
        await connection.json("GET", "/api/näme%3F", params={"labelSelector": "a in (b),c!=d&+"})
        return server.requests

    (request,) = run(test, response(), server="http://user:other@{}/k8s/c-1/")
    assert request.startswith("GET /k8s/c-1/api/n%C3%A4me%3F?labelSelector=a+in+") and "%3Dd%26%2B " in request
    assert "Authorization: Bearer s3cret\r\n" in request and "User-Agent: opkit\r\n" in request


@pytest.mark.parametrize("url", ["", "host:1", "ftp://host", "https://", "https://host:port"])
def test_an_invalid_server_url_is_rejected_at_login(url):
    with pytest.raises(CredentialsError, match=r"server URL|Port"):
        run(get, server=url)


@pytest.mark.parametrize("token", ["s3cret\r\nX: b", "s3cret\0"])
def test_a_token_with_control_characters_is_rejected_at_login(token):
    with pytest.raises(CredentialsError, match="Authorization") as caught:
        run(get, token=token)
    assert "s3cret" not in str(caught.value)
