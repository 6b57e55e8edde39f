"""
Implement the child's side of `opkit dev`.

The child loads its handlers while the previous version is still running, reports its files and CRDs, and waits for the
parent's go-ahead. It stops when the parent exits.
"""

from __future__ import annotations

import functools
import json
import os
import signal
import socket
import sys
import threading

from opkit._registry.loader import loaded_files
from opkit._registry.loader.isolation import import_library
from opkit._runtime.operator import Operator

VARIABLE = "OPKIT_SUCCESSOR"
"""The environment variable with the descriptor of the socket to the parent."""

GO = b"!"


class Successor:
    """Represent this process as a child of `opkit dev`."""

    def __init__(self, link: socket.socket) -> None:
        self._link = link

    def await_turn(self, operator: Operator) -> None:
        """Report the operator's files and CRDs, and wait for the go-ahead. Exit if the parent is gone."""
        # Do the slowest import while the previous version is still running.
        import_library("opkit._client.remote")
        message = {"files": loaded_files(), "definitions": operator.plan.definitions}
        try:
            self._link.sendall(json.dumps(message).encode() + b"\n")
            if self._link.recv(len(GO)) != GO:
                sys.exit(1)
        except ConnectionError:
            sys.exit(1)
        # Use a thread, because the event loop may be blocked when the parent exits.
        threading.Thread(target=self._outlive, args=(operator,), name="opkit-link", daemon=True).start()

    def _outlive(self, operator: Operator) -> None:
        """Stop this process when the parent closes the socket."""
        try:
            self._link.recv(1)
        except OSError:
            pass
        if not operator.is_stopping:  # a second signal would abort the graceful shutdown
            os.kill(os.getpid(), signal.SIGTERM)


@functools.cache
def this_version() -> Successor | None:
    """Return the link to `opkit dev` if it started this process, otherwise `None`."""
    descriptor = os.environ.pop(VARIABLE, None)
    if descriptor is None:
        return None
    os.set_inheritable(int(descriptor), False)  # subprocesses of handlers would keep it open
    return Successor(socket.socket(fileno=int(descriptor)))
