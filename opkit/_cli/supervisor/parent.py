"""Run the parent process: its listeners, the embedded server and the supervisor. Endpoints are imported lazily."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from opkit._cli.supervisor.supervisor import Supervisor
from opkit._endpoints.status.local_socket import serving_routes

if TYPE_CHECKING:
    from opkit._cli.supervisor.endpoints import MergedRoutes
    from opkit._endpoints.server.routes import RouteGroup


def shown(supervisor: Supervisor) -> MergedRoutes:
    """Return the route groups that merge all processes."""
    from opkit._cli.supervisor.endpoints import MergedRoutes

    return MergedRoutes(supervisor.children)


async def run(
    supervisor: Supervisor,
    *,
    server: contextlib.AbstractAsyncContextManager[object],
    endpoints: contextlib.AbstractAsyncContextManager[object],
) -> int:
    """Run the child processes while the server and the listeners are open, and return the exit status."""

    def load() -> RouteGroup:
        from opkit._endpoints.status.authentication import Authenticator

        return shown(supervisor).state(Authenticator())

    async with server, endpoints, serving_routes(load):
        return await supervisor.run()
