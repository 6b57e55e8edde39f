"""Which faces share a port, and when they are open."""

import asyncio
import contextlib
import socket

import aiohttp
import pytest

from opkit.doors.lag import meter
from opkit.doors.listeners import Unavailable, arrange, opened
from opkit.testing.ports import free_port


async def ask(address, path, method="GET"):
    async with aiohttp.request(method, f"http://{address}{path}") as answer:
        return answer.status, await answer.text()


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


def test_a_path_is_served_once(make_door):
    """Two faces with one path at one address are a mistake that names both options."""
    doors = [make_door("/x", option=option, address=("127.0.0.1", 8080)) for option in ("--liveness", "--metrics")]
    with pytest.raises(ValueError, match="--liveness and --metrics: /x would be served twice"):
        arrange(doors)


def test_a_port_has_one_kind_of_tls(make_door, tmp_path):
    """It is plain for both, or has the same certificates."""
    place = ("127.0.0.1", 8080)
    doors = [make_door("/a", address=place, option="--a"), make_door("/b", address=place, certificates=tmp_path)]
    with pytest.raises(ValueError, match="but not their TLS: give one another port"):
        arrange(doors)


def test_a_port_of_another_program_is_named(make_door):
    """With what can't be served there."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        listeners = arrange([make_door("/a", "the health", address=taken.getsockname())])

        async def main():
            async with opened(listeners):
                pass

        with pytest.raises(Unavailable, match=r"the health can't be served at 127.0.0.1:\d+: .*in use"):
            asyncio.run(main())


def test_a_port_that_another_door_has_taken_is_a_mistake(make_door):
    """All hosts include each of them: who means the same port says the same host."""
    port = free_port()
    listeners = arrange([make_door("/a", address=(host, port)) for host in ("0.0.0.0", "127.0.0.1")])

    async def main():
        async with opened(listeners):
            pass

    with pytest.raises(ValueError, match="name the same host for both, so that they share it"):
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
