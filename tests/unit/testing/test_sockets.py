"""Test what a handler gets when it uses a real socket in the event injector."""

import asyncio
import socket
import urllib.request

import aiohttp
import pytest

import opkit


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server


def outcome_of(event_injector, handler):
    registry = opkit.Registry()
    opkit.reconcile("example.com", "v1", "buckets", registry=registry)(handler)
    op = event_injector(registry)
    op.add("buckets", "a")
    op.drain()
    return op.calls()[0]


async def with_aiohttp(host, port):
    async with aiohttp.ClientSession() as session:
        await session.get(f"http://{host}:{port}/")


async def with_subprocess(host, port):
    await asyncio.create_subprocess_exec("true")


async def with_streams(host, port):
    await asyncio.open_connection(host, port)


async def with_server(host, port):
    await asyncio.start_server(print, host, 0)


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
@pytest.mark.parametrize("use", [with_aiohttp, with_streams, with_server, with_subprocess])
@pytest.mark.full(keep=3)
def test_async_io_fails_the_run_and_says_what_to_mock(event_injector, listener, use, host):
    async def reconcile():
        await use(host, listener.getsockname()[1])

    error = outcome_of(event_injector, reconcile).error
    assert "tries to" in str(error) and "mock the function or client" in str(error)


def test_the_error_names_the_line_and_the_address(event_injector):
    async def reconcile():
        await with_streams("127.0.0.1", 9)

    line = with_streams.__code__.co_firstlineno + 1
    assert f"test_sockets.py:{line} tries to connect to 127.0.0.1:9" in str(outcome_of(event_injector, reconcile).error)


def test_a_blocking_socket_reaches_a_fake_on_loopback(event_injector, listener):
    def reconcile():
        with socket.create_connection(listener.getsockname()) as connection:
            connection.sendall(b"hello")

    assert outcome_of(event_injector, reconcile).outcome == "success"
    with listener.accept()[0] as connection:
        assert connection.recv(5) == b"hello"


def test_a_failed_blocking_connection_says_what_to_mock(event_injector):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = closed.getsockname()

        def reconcile():
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{address[1]}/")

        error = outcome_of(event_injector, reconcile).error
        assert isinstance(error.reason, ConnectionRefusedError) and "mock the function or client" in str(error)
        with pytest.raises(ConnectionRefusedError) as own:
            socket.create_connection(address)
        assert "mock" not in str(own.value)
