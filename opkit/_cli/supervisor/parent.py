"""
The parent: all that runs in it, from the first door to the last process.

Loads no client and no handler. What shows the processes to the outside is loaded when somebody wants to see them.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from opkit._cli.supervisor.supervisor import Supervisor
from opkit._endpoints.status.local_socket import offered_by

if TYPE_CHECKING:
    from opkit._cli.supervisor.endpoints import Shown
    from opkit._endpoints.server.routes import RouteGroup


def shown(supervisor: Supervisor) -> Shown:
    """The processes as one, for doors."""
    from opkit._cli.supervisor.endpoints import Shown

    return Shown(supervisor.children)


async def run(
    supervisor: Supervisor,
    *,
    server: contextlib.AbstractAsyncContextManager[object],
    doors: contextlib.AbstractAsyncContextManager[object],
) -> int:
    """Run all processes, beside a server for them and behind these doors; the exit status."""

    def load() -> RouteGroup:
        from opkit._endpoints.status.authentication import Authenticator

        return shown(supervisor).state(Authenticator())

    async with server, doors, offered_by(load):
        return await supervisor.run()
