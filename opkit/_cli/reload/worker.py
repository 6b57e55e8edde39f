"""
The successor: what a process knows of being the next version of an operator.

It loads its handlers while the version before still works, tells its parent what it consists of, and begins when that
lets it. When the parent is gone, it stops.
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
"""Names the descriptor of the socket to the parent."""

GO = b"!"


class Successor:
    """This process, as the next version."""

    def __init__(self, link: socket.socket) -> None:
        self._link = link

    def await_turn(self, operator: Operator) -> None:
        """Tell what the operator consists of, and wait until it may begin. Ends the process if the parent is gone."""
        # What takes longest: meanwhile the version before still works.
        import_library("opkit._client.remote")
        message = {"files": loaded_files(), "definitions": operator.plan.definitions}
        try:
            self._link.sendall(json.dumps(message).encode() + b"\n")
            if self._link.recv(len(GO)) != GO:
                sys.exit(1)
        except ConnectionError:
            sys.exit(1)
        # Not in the loop: that may be blocked when the parent ends, and would not stop then.
        threading.Thread(target=self._outlive, args=(operator,), name="opkit-link", daemon=True).start()

    def _outlive(self, operator: Operator) -> None:
        """Wait for the end of the parent, which sends nothing any more."""
        try:
            self._link.recv(1)
        except OSError:
            pass
        if not operator.is_stopping:  # a second signal would not let it finish
            os.kill(os.getpid(), signal.SIGTERM)


@functools.cache
def this_version() -> Successor | None:
    """What this process is if `opkit dev` has started it; else `None`."""
    descriptor = os.environ.pop(VARIABLE, None)
    if descriptor is None:
        return None
    os.set_inheritable(int(descriptor), False)  # what handlers start would keep it open
    return Successor(socket.socket(fileno=int(descriptor)))
