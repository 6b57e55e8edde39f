"""Find a free port for a server that needs its port number before it starts."""

import errno
import random
import socket

# Below the ephemeral range, so that no outgoing connection takes the port before the server starts.
_PORTS = range(10_000, 30_000)

# Not the seeded generator, which would give parallel test processes the same port.
_random = random.SystemRandom()


def free_port() -> int:
    """Return a free loopback port. Raises `OSError` if loopback is unavailable."""
    while True:
        port = _random.choice(_PORTS)
        try:
            # Without SO_REUSEADDR, the remaining connections of a server that restarts keep its port taken.
            with socket.socket() as probe:
                probe.bind(("127.0.0.1", port))
                return port
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
