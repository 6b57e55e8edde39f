"""
Run the parent process of `opkit run --processes`: its HTTP listeners, embedded API server and supervisor.

The HTTP endpoints are imported only when needed.
"""

import contextlib

from opkit._cli.supervisor.supervisor import Supervisor
from opkit._endpoints.status.local_socket import serving_routes
lazy from opkit._cli.supervisor.endpoints import MergedRoutes
lazy from opkit._endpoints.server.routes import RouteGroup
lazy from opkit._endpoints.status.authentication import Authenticator


def merged_routes(supervisor: Supervisor) -> MergedRoutes:
    """Return the provider of HTTP routes that merge the responses of all child processes."""
    return MergedRoutes(supervisor.children)


async def run(
    supervisor: Supervisor,
    *,
    server: contextlib.AbstractAsyncContextManager[object],
    endpoints: contextlib.AbstractAsyncContextManager[object],
) -> int:
    """Run the child processes while the embedded API server and HTTP listeners are open; return the exit status."""

    def load() -> RouteGroup:
        return merged_routes(supervisor).state(Authenticator())

    async with server, endpoints, serving_routes(load):
        return await supervisor.run()
