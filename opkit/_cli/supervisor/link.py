"""
Define the protocol on the socket between the supervisor and a child process.

The parent sends a start message, and then the file descriptors of connections on which the child serves HTTP. Unlike a
listening socket, this needs no writable directory, and no other process can connect. The child sends its startup
progress.
"""

import enum
import socket


class Progress(enum.Enum):
    """Name the startup stages that a child process reports to the supervisor."""

    LOADED = b"a"
    """The child process has loaded the handlers, and accepts HTTP connections from the parent."""
    CONNECTED = b"c"
    """The startup handlers have finished, and the API server has accepted the credentials."""
    READY = b"w"
    """The child process has synced its caches, and has joined the sharded replicas."""


def connect(link: socket.socket) -> socket.socket:
    """Create a socket pair, send one end to the child process over `link`, and return the other. Raises `OSError`."""
    ours, theirs = socket.socketpair()
    with theirs:
        try:
            socket.send_fds(link, [b"+"], [theirs.fileno()])
        except BaseException:
            ours.close()
            raise
    return ours


def accept(link: socket.socket) -> socket.socket | None:
    """Wait for the next connection from the parent. Return `None` if the parent has exited."""
    try:
        message, descriptors, _, _ = socket.recv_fds(link, 1, 1)
    except OSError:
        return None
    return socket.socket(fileno=descriptors[0]) if message and descriptors else None
