"""
Define the protocol on the socket between the supervisor and a child.

The parent sends a start message, then passes connections on which the child serves HTTP. This needs no writable
directory, and no other process can connect. The child sends its startup progress.
"""

from __future__ import annotations

import enum
import socket


class Progress(enum.Enum):
    """Name the startup stages that a child reports."""

    ANSWERING = b"a"
    """The handlers are loaded, and the child accepts connections."""
    CONNECTED = b"c"
    """The startup handlers have finished, and the API server has accepted the credentials."""
    AT_WORK = b"w"
    """The caches are synced, and the child has joined the replicas that share the objects."""


def connect(link: socket.socket) -> socket.socket:
    """Open a connection to the child. Raises `OSError` if it cannot be passed."""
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
