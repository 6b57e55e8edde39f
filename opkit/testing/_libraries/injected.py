"""Create the clients that handlers take as arguments, for the simulated cluster."""

from typing import Any

from opkit._client.auth.connection_info import ConnectionInfo
from opkit._client.injected.clients import ASYNC_LIBRARIES, make_client
from opkit._client.injected.timeouts import add_timeouts
from opkit._runtime.operator import Operator
from opkit.testing._libraries.destination import SERVER
lazy from opkit.testing._libraries.asynchronous import injected_client

_INFO = ConnectionInfo(server=SERVER, default_namespace="default")


class _Credentials:
    def current(self) -> ConnectionInfo:
        return _INFO

    def cached(self) -> ConnectionInfo:
        return _INFO

    def after_rejection(self, rejected: ConnectionInfo) -> None:
        return None

    def mark_accepted(self) -> None:
        """Do nothing, because there is no login to repeat."""


def simulated_client(library: str, operator: Operator) -> Any:
    """Return a library's client as in production: only the leader can write, and `secondary()` sees the writes."""
    manager = operator._internals.manager
    assert manager is not None
    if library in ASYNC_LIBRARIES:  # in production, it has a transport of its own
        client = injected_client(library, manager._leader_state.check_call, operator._on_client_write)
    else:
        client = make_client(library, _Credentials(), manager._leader_state.check_call, operator._on_client_write)
    add_timeouts(library, client, operator.settings)
    return client
