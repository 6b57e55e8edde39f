"""Free ports for servers of tests."""

import errno
import socket

import pytest

from opkit.testing._ports import free_port


def refusing(monkeypatch, *numbers):
    """Let the next ports be refused with these errors."""
    create, errors = socket.create_server, [OSError(number, "refused") for number in numbers]

    def refuse(address):
        if errors:
            raise errors.pop(0)
        return create(address)

    monkeypatch.setattr(socket, "create_server", refuse)


def test_a_port_that_is_taken_is_left_to_its_owner(monkeypatch):
    """Another one is found."""
    refusing(monkeypatch, errno.EADDRINUSE, errno.EADDRINUSE)
    with socket.create_server(("127.0.0.1", free_port())):
        pass


def test_without_loopback_there_is_no_port(monkeypatch):
    """That is told, and not tried for ever."""
    refusing(monkeypatch, errno.EADDRNOTAVAIL)
    with pytest.raises(OSError, match="refused"):
        free_port()
