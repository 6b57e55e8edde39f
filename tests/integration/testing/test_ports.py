"""Test finding free ports for test servers."""

import errno
import socket

import pytest

from opkit.testing._servers import ports as _ports
from tests.support.internals import free_port


@pytest.fixture
def choose(mocker):
    """Return a function that sets the ports which `free_port` tries, in order."""
    return lambda *ports: mocker.patch.object(_ports._random, "choice", side_effect=ports)


def test_free_port_skips_ports_in_use(choose):
    with socket.create_server(("127.0.0.1", 0)) as server:
        other = free_port()
        choose(server.getsockname()[1], other)
        assert free_port() == other
    socket.create_server(("127.0.0.1", other)).close()


@pytest.mark.parametrize("has_exited", [False, True])
def test_free_port_leaves_its_port_to_a_server_that_restarts(choose, has_exited):
    server = socket.create_server(("127.0.0.1", free_port()))
    address = server.getsockname()
    with server, socket.create_connection(address) as client, server.accept()[0] as connection:
        server.close()
        if has_exited:
            connection.close()
            client.close()
        other = free_port()
        choose(address[1], other)
        assert free_port() == other


def test_free_port_raises_if_loopback_is_unavailable(mocker):
    mocker.patch.object(socket.socket, "bind", side_effect=OSError(errno.EADDRNOTAVAIL, "refused"))
    with pytest.raises(OSError, match="refused"):
        free_port()
