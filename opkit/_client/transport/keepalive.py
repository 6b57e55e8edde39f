"""Define the TCP keepalive options of connections to the API server."""

import socket

# These detect a dead peer after 45 s, as client-go does. Each platform has only some of them.
_TCP_OPTIONS = {
    "TCP_KEEPIDLE": 30,
    "TCP_KEEPALIVE": 30,  # the name of TCP_KEEPIDLE on macOS
    "TCP_KEEPINTVL": 5,
    "TCP_KEEPCNT": 3,
    "TCP_USER_TIMEOUT": 45_000,  # milliseconds; probes are not sent while data is unacknowledged
}

KEEPALIVE_OPTIONS = (
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    *(
        (socket.IPPROTO_TCP, getattr(socket, name), value)
        for name, value in _TCP_OPTIONS.items()
        if hasattr(socket, name)
    ),
)
"""The arguments of the `socket.setsockopt` calls that enable TCP keepalive."""
