"""Test finding free ports for test servers."""

import errno
import socket

import pytest

from opkit.testing._ports import free_port


def refusing(monkeypatch, *numbers):
    """Make the next bind attempts fail with these error numbers. Return the errors that are yet to be raised."""
    create, errors = socket.create_server, [OSError(number, "refused") for number in numbers]

    def refuse(address):
        if errors:
            raise errors.pop(0)
        return create(address)

    monkeypatch.setattr(socket, "create_server", refuse)
    return errors


def test_free_port_skips_ports_in_use(monkeypatch):
    remaining = refusing(monkeypatch, errno.EADDRINUSE, errno.EADDRINUSE)
    port = free_port()
    assert not remaining
    socket.create_server(("127.0.0.1", port)).close()


def test_free_port_raises_if_loopback_is_unavailable(monkeypatch):
    refusing(monkeypatch, errno.EADDRNOTAVAIL)
    with pytest.raises(OSError, match="refused"):
        free_port()
