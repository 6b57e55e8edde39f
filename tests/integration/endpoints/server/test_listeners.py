"""Which faces share a port, and when they are open."""

import asyncio
import contextlib
import errno
import logging
import socket

import aiohttp
import pytest
from aiohttp import web

from opkit._endpoints.server.address import Address
from opkit._endpoints.server.lag import meter
from opkit._endpoints.server.listeners import Unavailable, arrange, opened
from opkit._endpoints.server.routes import HttpEndpoint, RouteGroup
from opkit.testing._ports import free_port


async def ask(address, path, method="GET"):
    async with aiohttp.request(method, f"http://{address}{path}") as answer:
        return answer.status, await answer.text()


@pytest.mark.rule("16.1")
def test_doors_at_one_address_share_a_port(make_door):
    """Each path leads to its own face."""
    place = ("127.0.0.1", free_port())
    doors = [make_door("/a", "health", address=place), make_door("/b", "metrics", address=place)]

    async def main():
        async with opened(arrange(doors)) as (address,):
            assert await ask(address, "/a") == (200, "health")
            assert await ask(address, "/b") == (200, "metrics")
            assert await ask(address, "/b", "HEAD") == (200, "")
            assert (await ask(address, "/c"))[0] == 404

    asyncio.run(main())


def test_any_free_port_is_one_of_their_own(make_door):
    """Nobody has asked for the same one."""

    async def main():
        async with opened(arrange([make_door("/a"), make_door("/a")])) as (one, other):
            assert one.port != other.port

    asyncio.run(main())


@pytest.mark.rule("16.1")
def test_a_path_is_served_once(make_door):
    """Two faces with one path at one address are a mistake that names both options."""
    doors = [make_door("/x", option=option, address=("127.0.0.1", 8080)) for option in ("--liveness", "--metrics")]
    with pytest.raises(ValueError, match="--liveness and --metrics: /x would be served twice"):
        arrange(doors)


@pytest.mark.rule("16.1")
def test_a_port_has_one_kind_of_tls(make_door, tmp_path):
    """It is plain for both, or has the same certificates."""
    place = ("127.0.0.1", 8080)
    doors = [make_door("/a", address=place, option="--a"), make_door("/b", address=place, certificates=tmp_path)]
    with pytest.raises(ValueError, match="but have different TLS settings; use different ports"):
        arrange(doors)


def test_a_port_of_another_program_is_named(make_door):
    """With what can't be served there."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        listeners = arrange([make_door("/a", "probes", address=taken.getsockname())])

        async def main():
            async with opened(listeners):
                pass

        with pytest.raises(Unavailable, match=r"cannot serve probes at 127.0.0.1:\d+: .*in use"):
            asyncio.run(main())


def test_a_port_that_another_door_has_taken_is_a_mistake(make_door):
    """All hosts include each of them: who means the same port says the same host."""
    port = free_port()
    listeners = arrange([make_door("/a", address=(host, port)) for host in ("0.0.0.0", "127.0.0.1")])

    async def main():
        async with opened(listeners):
            pass

    with pytest.raises(ValueError, match="use the same host to share it"):
        asyncio.run(main())


def test_a_face_has_company_while_it_is_open(make_door):
    """It comes before the first request, and goes after the last answer; the loop's lag is measured meanwhile."""
    told = []

    @contextlib.asynccontextmanager
    async def meanwhile():
        told.append("begin")
        yield
        told.append("end")

    async def main():
        async with opened(arrange([make_door("/a", meanwhile=meanwhile)])) as (address,):
            assert told == ["begin"]
            assert (await ask(address, "/a"))[0] == 200
            assert meter.running.is_running
        assert told == ["begin", "end"]
        assert not meter.running.is_running

    asyncio.run(main())


def reachable(door):
    """Open a listener, and return the loopback addresses at which it responds."""

    async def main():
        found = set()
        async with opened(arrange([door])) as (address,):
            for host in ("127.0.0.1", "::1"):
                with contextlib.suppress(aiohttp.ClientConnectorError):
                    assert await ask(Address(host, address.port), "/a") == (200, "it")
                    found.add(host)
        return found

    return asyncio.run(main())


@pytest.mark.parametrize(
    ("host", "expected"), [("*", {"127.0.0.1", "::1"}), ("0.0.0.0", {"127.0.0.1"}), ("::", {"::1"})]
)
def test_only_the_star_serves_both_ip_families(make_door, host, expected):
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("needs IPv6 on loopback")
    assert reachable(make_door("/a", address=(host, 0))) == expected


@pytest.mark.parametrize(("method", "code"), [("__init__", errno.EAFNOSUPPORT), ("bind", errno.EADDRNOTAVAIL)])
def test_the_star_serves_ipv4_where_ipv6_is_disabled(make_door, monkeypatch, method, code):
    original = getattr(socket.socket, method)

    def without_ipv6(self, *args, **options):
        family = self.family if method == "bind" else options.get("family", args[0] if args else None)
        if family == socket.AF_INET6:
            raise OSError(code, "IPv6 is disabled")
        return original(self, *args, **options)

    monkeypatch.setattr(socket.socket, method, without_ipv6)
    assert reachable(make_door("/a", address=("*", 0))) == {"127.0.0.1"}


def test_the_star_fails_if_one_family_has_the_port_in_use(make_door):
    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(Unavailable, match="in use"):
        reachable(make_door("/a", address=("*", taken.getsockname()[1])))


def serving(handler):
    return opened(arrange([HttpEndpoint("--it", Address("127.0.0.1", 0), RouteGroup("it", (web.get("/a", handler),)))]))


def errors(caplog):
    return [record for record in caplog.records if record.name == "opkit.doors" and record.levelno >= logging.ERROR]


@pytest.mark.parametrize(
    ("error", "status"),
    [
        (NameError("Member"), 500),
        (ConnectionResetError("by the database"), 500),
        (web.HTTPInternalServerError(), 500),
        (web.HTTPServiceUnavailable(), 503),
        (web.HTTPNotFound(), 404),
    ],
)
def test_a_500_is_logged_with_its_traceback(caplog, error, status):
    async def fail(request):
        raise error

    async def main():
        async with serving(fail) as (address,):
            assert (await ask(address, "/a?token=secret"))[0] == status

    asyncio.run(main())
    expected = [("Request GET /a failed.", error)] if status == 500 else []
    assert [(record.getMessage(), record.exc_info[1]) for record in errors(caplog)] == expected


def test_a_client_that_disconnects_is_no_error(caplog):
    ended = asyncio.Event()

    async def stream(request):
        response = web.StreamResponse()
        await response.prepare(request)
        try:
            while True:
                await response.write(b"line\n")
                await asyncio.sleep(0.01)
        finally:
            ended.set()

    async def main():
        async with serving(stream) as (address,):
            async with aiohttp.request("GET", f"http://{address}/a") as response:
                assert await response.content.readline() == b"line\n"
            await ended.wait()

    asyncio.run(main())
    assert errors(caplog) == []
