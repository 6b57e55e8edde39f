"""Test port sharing, lifecycle and error handling of HTTP listeners."""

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
from opkit._endpoints.server.listeners import Unavailable, group_by_address, opened
from opkit._endpoints.server.routes import HttpEndpoint, RouteGroup
from tests.support.internals import free_port


async def request(address, path, method="GET"):
    async with aiohttp.request(method, f"http://{address}{path}") as answer:
        return answer.status, await answer.text()


def test_endpoints_with_the_same_address_share_a_listener(make_endpoint):
    place = ("127.0.0.1", free_port())
    endpoints = [make_endpoint("/a", "health", address=place), make_endpoint("/b", "metrics", address=place)]

    async def main():
        async with opened(group_by_address(endpoints)) as (address,):
            assert await request(address, "/a") == (200, "health")
            assert await request(address, "/b") == (200, "metrics")
            assert await request(address, "/b", "HEAD") == (200, "")
            assert (await request(address, "/c"))[0] == 404

    asyncio.run(main())


def test_endpoints_on_port_0_get_separate_ports(make_endpoint):

    async def main():
        async with opened(group_by_address([make_endpoint("/a"), make_endpoint("/a")])) as (one, other):
            assert one.port != other.port

    asyncio.run(main())


def test_duplicate_path_on_one_address_names_both_options(make_endpoint):
    endpoints = [
        make_endpoint("/x", option=option, address=("127.0.0.1", 8080)) for option in ("--liveness", "--metrics")
    ]
    with pytest.raises(ValueError, match="--liveness and --metrics: /x would be served twice"):
        group_by_address(endpoints)


def test_shared_port_requires_the_same_tls_settings(make_endpoint, tmp_path):
    place = ("127.0.0.1", 8080)
    endpoints = [
        make_endpoint("/a", address=place, option="--a"),
        make_endpoint("/b", address=place, certificates=tmp_path),
    ]
    with pytest.raises(ValueError, match="but have different TLS settings; use different ports"):
        group_by_address(endpoints)


def test_port_in_use_is_reported_with_the_endpoint_name(make_endpoint):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        listeners = group_by_address([make_endpoint("/a", "probes", address=taken.getsockname())])

        async def main():
            async with opened(listeners):
                pass

        with pytest.raises(Unavailable, match=r"cannot serve probes at 127.0.0.1:\d+: .*in use"):
            asyncio.run(main())


def test_same_port_with_overlapping_hosts_is_rejected(make_endpoint):
    port = free_port()
    listeners = group_by_address([make_endpoint("/a", address=(host, port)) for host in ("0.0.0.0", "127.0.0.1")])

    async def main():
        async with opened(listeners):
            pass

    with pytest.raises(ValueError, match="give both options the same host"):
        asyncio.run(main())


def test_route_group_context_and_lag_meter_run_while_listening(make_endpoint):
    steps = []

    @contextlib.asynccontextmanager
    async def lifespan():
        steps.append("begin")
        yield
        steps.append("end")

    async def main():
        async with opened(group_by_address([make_endpoint("/a", lifespan=lifespan)])) as (address,):
            assert steps == ["begin"]
            assert (await request(address, "/a"))[0] == 200
            assert meter.running.is_running
        assert steps == ["begin", "end"]
        assert not meter.running.is_running

    asyncio.run(main())


def reachable(endpoint):
    """Open a listener, and return the loopback addresses at which it responds."""

    async def main():
        found = set()
        async with opened(group_by_address([endpoint])) as (address,):
            for host in ("127.0.0.1", "::1"):
                with contextlib.suppress(aiohttp.ClientConnectorError):
                    assert await request(Address(host, address.port), "/a") == (200, "it")
                    found.add(host)
        return found

    return asyncio.run(main())


@pytest.mark.parametrize(
    ("host", "expected"), [("*", {"127.0.0.1", "::1"}), ("0.0.0.0", {"127.0.0.1"}), ("::", {"::1"})]
)
def test_only_the_wildcard_host_serves_both_ip_families(make_endpoint, host, expected):
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("needs IPv6 on loopback")
    assert reachable(make_endpoint("/a", address=(host, 0))) == expected


@pytest.mark.parametrize(("method", "code"), [("__init__", errno.EAFNOSUPPORT), ("bind", errno.EADDRNOTAVAIL)])
def test_wildcard_host_serves_ipv4_if_ipv6_is_disabled(make_endpoint, monkeypatch, method, code):
    original = getattr(socket.socket, method)

    def without_ipv6(self, *args, **options):
        family = self.family if method == "bind" else options.get("family", args[0] if args else None)
        if family == socket.AF_INET6:
            raise OSError(code, "IPv6 is disabled")
        return original(self, *args, **options)

    monkeypatch.setattr(socket.socket, method, without_ipv6)
    assert reachable(make_endpoint("/a", address=("*", 0))) == {"127.0.0.1"}


def test_wildcard_host_fails_if_the_port_is_in_use_in_one_family(make_endpoint):
    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(Unavailable, match="in use"):
        reachable(make_endpoint("/a", address=("*", taken.getsockname()[1])))


def serving(handler):
    return opened(
        group_by_address([HttpEndpoint("--it", Address("127.0.0.1", 0), RouteGroup("it", (web.get("/a", handler),)))])
    )


def errors(caplog):
    return [record for record in caplog.records if record.name == "opkit.http" and record.levelno >= logging.ERROR]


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
            assert (await request(address, "/a?token=secret"))[0] == status

    asyncio.run(main())
    expected = [("Request GET /a failed.", error)] if status == 500 else []
    assert [(record.getMessage(), record.exc_info[1]) for record in errors(caplog)] == expected


def test_client_disconnect_is_not_logged_as_an_error(caplog):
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
