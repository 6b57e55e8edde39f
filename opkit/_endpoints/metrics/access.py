"""Require a bearer token for the metrics."""

import dataclasses
import functools

import aiohttp.typedefs
import aiohttp.web

from opkit._core.timing.clock import LoopClock
from opkit._endpoints.server.routes import RouteGroup
from opkit._endpoints.status.authentication import Authenticator


def with_authentication(group: RouteGroup, authenticator: Authenticator) -> RouteGroup:
    """Return the same routes with a token check. Other routes on their port, such as the probes, are not affected."""

    async def serve(handler: aiohttp.typedefs.Handler, request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        rejection = await authenticator.check_scrape(request.headers, request.remote or "", LoopClock().now())
        if rejection is None:
            return await handler(request)
        status, reason = rejection
        headers = {"WWW-Authenticate": "Bearer"} if status == 401 else {}
        return aiohttp.web.Response(status=status, text=f"{reason}\n", headers=headers)

    routes = (
        aiohttp.web.route(route.method, route.path, functools.partial(serve, route.handler)) for route in group.routes
    )
    return dataclasses.replace(group, routes=tuple(routes))
