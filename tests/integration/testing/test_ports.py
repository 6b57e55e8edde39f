"""Test finding free ports for test servers."""

import errno
import socket

import pytest

from opkit.testing._ports import free_port


def refusing(monkeypatch, *numbers):
    """Make the next bind attempts fail with these error numbers."""
    create, errors = socket.create_server, [OSError(number, "refused") for number in numbers]

    def refuse(address):
        if errors:
            raise errors.pop(0)
        return create(address)

    monkeypatch.setattr(socket, "create_server", refuse)


def test_free_port_skips_ports_in_use(monkeypatch):
    refusing(monkeypatch, errno.EADDRINUSE, errno.EADDRINUSE)
    port = free_port()
    with socket.create_server(("127.0.0.1", port)) as server:
        assert server.getsockname()[1] == port


def test_free_port_raises_if_loopback_is_unavailable(monkeypatch):
    refusing(monkeypatch, errno.EADDRNOTAVAIL)
    with pytest.raises(OSError, match="refused"):
        free_port()
