"""
Ports: a free one for a server that has to be told its port before it starts.
"""

from __future__ import annotations

import errno
import random
import socket

# Below those that systems give to outgoing connections, one of which could have the port by the time the server starts.
_PORTS = range(10_000, 30_000)

# Not that of tests: with one seed, processes that run side by side would all come to the same port.
_random = random.SystemRandom()


def free_port() -> int:
    """A port of loopback at which nobody listens. Raises `OSError` where nobody could."""
    while True:
        port = _random.choice(_PORTS)
        try:
            with socket.create_server(("127.0.0.1", port)):
                return port
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
