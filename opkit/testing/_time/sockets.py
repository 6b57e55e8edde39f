"""
Tell the author of a test what to mock when a handler uses the network.

Without `real_io`, async I/O always fails. A blocking socket works, as for a fake on loopback.
"""

import contextlib
import ipaddress
import socket
from collections.abc import Callable, Iterator
from typing import Any, NoReturn

from opkit.errors import OpkitError
from opkit.testing._callers import caller
from opkit.testing._time.loop import VirtualLoop

REAL_IO_REMEDY = "pass real_io=True or set the ini option opkit_real_io"

_REMEDY = "mock the function or client that makes this call, as in mocker.patch('handlers.create_bucket')"


class RealSocket(OpkitError, NotImplementedError):
    """Report that a handler has used a socket or a subprocess through the virtual event loop."""


class LoopWithoutSockets(VirtualLoop):
    """Raise `RealSocket` for all I/O, instead of asyncio's `NotImplementedError` without a message."""

    def _refuse(self, action: str) -> NoReturn:
        message = (
            f"{caller() or 'a handler'} tries to {action}, but the simulated operator has no network or subprocesses; "
            f"{_REMEDY}, or {REAL_IO_REMEDY}"
        )
        self.hints = {message}  # a library may catch the error
        raise RealSocket(message)

    async def getaddrinfo(self, host: Any, port: Any, **options: Any) -> NoReturn:
        self._refuse(f"connect to {host}:{port}")

    async def create_connection(self, protocol_factory: Any, host: Any = None, port: Any = None, **_: Any) -> NoReturn:
        self._refuse(f"connect to {host}:{port}" if host else "open a connection")

    async def create_unix_connection(self, protocol_factory: Any, path: Any = None, **_: Any) -> NoReturn:
        self._refuse(f"connect to {path}")

    async def sock_connect(self, sock: socket.socket, address: Any) -> NoReturn:
        sock.close()
        self._refuse(f"connect to {_shown(address)}")

    async def _open_socket(self, *arguments: Any, **options: Any) -> NoReturn:
        self._refuse("open a socket")

    async def _open_pipe(self, *arguments: Any, **options: Any) -> NoReturn:
        self._refuse("open a pipe")

    async def _start_process(self, *arguments: Any, **options: Any) -> NoReturn:
        self._refuse("start a subprocess")

    def _watch_socket(self, *arguments: Any, **options: Any) -> NoReturn:
        self._refuse("wait for a socket")

    create_server = create_unix_server = create_datagram_endpoint = _open_socket
    sock_accept = sock_recv = sock_recv_into = sock_sendall = sock_sendto = _open_socket
    sock_recvfrom = sock_recvfrom_into = connect_accepted_socket = _open_socket
    connect_read_pipe = connect_write_pipe = _open_pipe
    subprocess_exec = subprocess_shell = _start_process
    add_reader = add_writer = _watch_socket  # type: ignore[assignment]


@contextlib.contextmanager
def explained(is_handler: Callable[[], bool], remote: set[str]) -> Iterator[None]:
    """Add the remedy to the errors of handlers' blocking connections, and add the hosts beyond loopback to `remote`."""
    resolve, connect = socket.getaddrinfo, socket.socket.connect

    def getaddrinfo(host: Any, port: Any, *arguments: Any, **options: Any) -> Any:
        with _with_remedy((host, port)) if is_handler() else contextlib.nullcontext():
            return resolve(host, port, *arguments, **options)

    def connect_socket(sock: socket.socket, address: Any) -> None:
        if not is_handler():
            return connect(sock, address)
        add_if_remote(address, remote)
        with _with_remedy(address):
            return connect(sock, address)

    is_inherited = "connect" not in vars(socket.socket)
    socket.getaddrinfo, socket.socket.connect = getaddrinfo, connect_socket  # type: ignore[method-assign,assignment]
    try:
        yield
    finally:
        socket.getaddrinfo, socket.socket.connect = resolve, connect  # type: ignore[method-assign]
        if is_inherited:
            del socket.socket.connect


@contextlib.contextmanager
def _with_remedy(address: Any) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.strerror and _REMEDY not in error.strerror and not isinstance(error, BlockingIOError):
            error.strerror += f" ({caller() or 'a handler'} connects to {_shown(address)} in a test; {_REMEDY})"
            error.args = (error.errno, error.strerror)
        raise


def add_if_remote(address: Any, remote: set[str]) -> None:
    if isinstance(address, tuple) and not _is_loopback(address[0]):
        remote.add(_shown(address))


def _shown(address: Any) -> str:
    return f"{address[0]}:{address[1]}" if isinstance(address, tuple) else str(address)


def _is_loopback(host: Any) -> bool:
    try:
        return ipaddress.ip_address(str(host).removeprefix("::ffff:")).is_loopback
    except ValueError:
        return host in ("", "localhost")
