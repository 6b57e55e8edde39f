"""
Implement the child's side of `opkit dev`.

The child loads its handlers while the previous version is still running, reports its files and CRDs, and waits for the
parent's start message. It stops when the parent exits.
"""

from __future__ import annotations

import contextlib
import functools
import json
import os
import socket
import threading

from opkit._cli.child_process import keep_private, stop_orphan, wait_for_go_ahead
from opkit._registry.loader import loaded_files
from opkit._registry.loader.isolation import import_library
from opkit._runtime.operator import Operator

VARIABLE = "OPKIT_SUCCESSOR"
"""The environment variable with the descriptor of the socket to the parent."""


class DevChild:
    """Represent this process as a child of `opkit dev`."""

    def __init__(self, link: socket.socket) -> None:
        self._link = link

    def await_turn(self, operator: Operator) -> None:
        """Report the operator's files and CRDs, and wait for the start message. Exit if the parent is gone."""
        # Do the slowest import while the previous version is still running.
        import_library("opkit._client.remote")
        message = {"files": loaded_files(), "definitions": operator.plan.definitions}
        wait_for_go_ahead(self._link, json.dumps(message).encode() + b"\n")
        # Use a thread, because the event loop may be blocked when the parent exits.
        threading.Thread(target=self._outlive, args=(operator,), name="opkit-link", daemon=True).start()

    def _outlive(self, operator: Operator) -> None:
        """Stop this process when the parent closes the socket."""
        with contextlib.suppress(OSError):
            self._link.recv(1)
        stop_orphan(operator)


@functools.cache
def current_dev_child() -> DevChild | None:
    """Return the link to `opkit dev` if it started this process, otherwise `None`."""
    descriptor = os.environ.pop(VARIABLE, None)
    if descriptor is None:
        return None
    keep_private(int(descriptor))
    return DevChild(socket.socket(fileno=int(descriptor)))
