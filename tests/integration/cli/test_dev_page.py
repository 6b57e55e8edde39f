"""Test the address of the web UI of `opkit dev`, and when a browser is opened."""

import asyncio
import contextlib
import re
import socket
import sys

import aiohttp.web
import pytest

from opkit._cli import dev
from opkit._endpoints.server.address import Address
from opkit._endpoints.server.listeners import serving


def test_default_port_is_used_unless_it_is_taken(opkit_command, monkeypatch):
    monkeypatch.setattr(dev, "_run_embedded", lambda *_: asyncio.sleep(0, result=0))
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        monkeypatch.setattr(dev, "UI_PORT", port)
        assert int(re.search(r":(\d+)/", opkit_command("dev").stderr)[1]) not in (0, port)
    assert f"Web UI: http://127.0.0.1:{port}/" in opkit_command("dev").stderr


@pytest.mark.parametrize(
    ("environment", "is_terminal", "has_viewer"),
    [
        ({"DISPLAY": ":0"}, True, True),
        ({"WAYLAND_DISPLAY": "wayland-0"}, True, True),
        ({"DISPLAY": ":0"}, False, False),
        ({"DISPLAY": ":0", "SSH_CONNECTION": "x"}, True, False),
        ({}, True, False),
    ],
)
def test_browser_opens_only_in_a_local_interactive_session(monkeypatch, environment, is_terminal, has_viewer):
    """A text-mode browser would take over the terminal."""
    for name in ("DISPLAY", "WAYLAND_DISPLAY", "SSH_CONNECTION"):
        monkeypatch.delenv(name, raising=False)
    for name, value in environment.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(sys, "platform", "linux")
    monkeypatch.setattr(sys.stderr, "isatty", lambda: is_terminal)
    assert dev.is_desktop_session() is has_viewer


def test_browser_opens_once_the_port_is_served(monkeypatch):
    async def main():
        opened = asyncio.Future()
        loop = asyncio.get_running_loop()
        monkeypatch.setattr("webbrowser.open", lambda url: loop.call_soon_threadsafe(opened.set_result, url))
        with socket.create_server(("127.0.0.1", 0)) as bound:
            async with dev.open_in_browser(Address(*bound.getsockname()), "http://there/"), asyncio.timeout(10):
                await asyncio.sleep(0.1)
                assert not opened.done()
                async with serving([]) as runner:
                    await aiohttp.web.SockSite(runner, bound).start()
                    assert await opened == "http://there/"

    asyncio.run(main())


@pytest.mark.parametrize(
    ("options", "scheme"),
    [
        ([], "http"),
        (["--browser"], "http"),
        (["--ui-tls", "tls"], "https"),
        (["--no-browser"], None),
        (["--ui", ":0"], None),
    ],
    ids=str,
)
def test_options_control_whether_a_browser_opens(opkit_command, monkeypatch, options, scheme):
    """`--ui` suppresses the browser, and browser options are not passed on to the operator."""
    urls, commands = [], []

    def opened(address, url):
        urls.append(url)
        return contextlib.nullcontext()

    async def embedded(command, *_):
        commands.append(command)
        return 0

    monkeypatch.setattr("opkit._cli.dev.is_desktop_session", lambda: True)
    monkeypatch.setattr("opkit._cli.dev.open_in_browser", opened)
    monkeypatch.setattr("opkit._cli.dev._run_embedded", embedded)
    assert opkit_command("dev", *options).exit_code == 0
    assert [url.partition("://127.0.0.1:")[0] for url in urls] == ([scheme] if scheme else [])
    assert "--ui" in commands[0] and not {"--browser", "--no-browser"} & set(commands[0])
