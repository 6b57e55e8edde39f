"""
The link: a socket between the parent and one of its processes.

The parent first says when the process may load the handlers. Then it sends connections, on which the process answers
HTTP: so nothing has to be writable, and nobody else gets there. The process sends how far it has come. Either end is
closed by the system when its owner ends, however that happens.
"""

from __future__ import annotations

import enum
import socket

GO = b"!"
"""Load the handlers."""


class Progress(enum.Enum):
    """How far a process has come."""

    ANSWERING = b"a"
    """It has loaded what it is to run, and takes connections."""
    CONNECTED = b"c"
    """Its startup handlers are done, and the API server has taken its credentials."""
    AT_WORK = b"w"
    """Everything is listed, and it takes part."""


def call(link: socket.socket) -> socket.socket:
    """A new connection to the process behind a link. Raises `OSError` if it takes none."""
    ours, theirs = socket.socketpair()
    with theirs:
        try:
            socket.send_fds(link, [b"+"], [theirs.fileno()])
        except BaseException:
            ours.close()
            raise
    return ours


def called(link: socket.socket) -> socket.socket | None:
    """Wait for the next connection; `None` if the parent is gone."""
    try:
        message, descriptors, _, _ = socket.recv_fds(link, 1, 1)
    except OSError:
        return None
    return socket.socket(fileno=descriptors[0]) if message and descriptors else None
