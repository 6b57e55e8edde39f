"""
Implement the operator process that `opkit dev` starts after each file change.

The process loads its handlers while its predecessor is still running, reports its source files and CRDs to the parent,
and waits for permission to start. It stops when the parent exits.
"""

import contextlib
import functools
import json
import os
import socket
import threading
from collections.abc import Sequence

from opkit._cli.child_process import stop_orphan, wait_for_start_message
from opkit._registry.loader import loaded_files
from opkit._registry.loader.isolation import import_library
from opkit._runtime.operator import Operator
lazy from opkit._registry.plan.simulated_webhooks import registration

VARIABLE = "OPKIT_SUCCESSOR"
"""The environment variable with the file descriptors of the socket to `opkit dev`, and then of the web UI's."""

OUTDATED = b"?"
"""The message from `opkit dev` that a newer version of the code has failed to start."""


class DevChild:
    """Communicate with the `opkit dev` process that started this operator process."""

    def __init__(self, link: socket.socket, *ui_sockets: socket.socket) -> None:
        self._link = link
        self.ui_sockets = ui_sockets

    def wait_for_start(self, operator: Operator, namespaces: Sequence[str]) -> None:
        """
        Report the source files, CRDs and webhooks to `opkit dev`, and block until it has stopped the previous process.

        Exit if `opkit dev` is gone.
        """
        # Do the slowest import while the previous version is still running.
        import_library("opkit._client.remote")
        webhooks = registration(operator.plan, namespaces) if operator.plan.has_webhooks else None
        message = {
            "files": loaded_files(),
            "definitions": operator.plan.definitions,
            "placeholders": operator.plan.placeholder_crds,
            "webhooks": webhooks,
        }
        wait_for_start_message(self._link, json.dumps(message).encode() + b"\n")
        # Use a thread, because the event loop may be blocked when the parent exits.
        threading.Thread(target=self._follow_parent, args=(operator,), name="opkit-link", daemon=True).start()

    def _follow_parent(self, operator: Operator) -> None:
        """Receive the messages of `opkit dev` until it closes its socket, and then stop this process."""
        with contextlib.suppress(OSError):
            while self._link.recv(len(OUTDATED)) == OUTDATED:
                operator._internals.is_outdated = True
        stop_orphan(operator)


@functools.cache
def current_dev_child() -> DevChild | None:
    """Return the connection to `opkit dev` if that command started this process, otherwise `None`."""
    descriptors = [int(word) for word in os.environ.pop(VARIABLE, "").split()]
    if not descriptors:
        return None
    for descriptor in descriptors:
        os.set_inheritable(descriptor, False)  # subprocesses of handlers would hold it open
    return DevChild(*(socket.socket(fileno=descriptor) for descriptor in descriptors))
