"""Test the address of the web UI of `opkit dev`, and when a browser is opened."""

import asyncio
import contextlib
import socket
import sys

import pytest

from opkit._cli import dev
from opkit._endpoints.server.address import Address


def test_default_port_is_used_unless_it_is_taken(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        monkeypatch.setattr(dev, "UI_PORT", port)
        assert dev.free_address().port not in (0, port)
    assert dev.free_address() == Address("127.0.0.1", port)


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


def test_browser_opens_once_the_port_is_listening(monkeypatch):
    probes, answers = [], dev._is_listening

    async def main():
        opened, loop = asyncio.Future(), asyncio.get_running_loop()
        with socket.socket() as listener:
            listener.bind(("127.0.0.1", 0))
            address = Address(*listener.getsockname())

            async def probe(address):
                probes.append(await answers(address))
                if len(probes) == 2:
                    listener.listen()
                return probes[-1]

            monkeypatch.setattr(dev, "_POLL_INTERVAL", 0.0)
            monkeypatch.setattr(dev, "_is_listening", probe)
            monkeypatch.setattr("webbrowser.open", lambda url: loop.call_soon_threadsafe(opened.set_result, url))
            async with dev.open_in_browser(address, "http://there/"), asyncio.timeout(10):
                assert await opened == "http://there/"
        assert probes == [False, False, True]

    asyncio.run(main())


@pytest.mark.parametrize(
    ("options", "scheme"),
    [
        ([], "http"),
        (["--browser"], "http"),
        (["--ui-tls", "tls"], "https"),
        (["--no-browser"], None),
        (["--ui", ":8080"], None),
    ],
    ids=str,
)
def test_options_control_whether_a_browser_opens(opkit_command, monkeypatch, default_page_port, options, scheme):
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
