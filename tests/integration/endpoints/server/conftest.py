"""Provide endpoints for the listener tests."""

import pytest
from aiohttp import web

from opkit._endpoints.server.address import Address
from opkit._endpoints.server.routes import HttpEndpoint, RouteGroup


def say(text):
    async def answer(request):
        return web.Response(text=text)

    return answer


@pytest.fixture
def make_endpoint():
    """Return a factory for endpoints that respond with their name."""

    def make_endpoint(path, name="it", option="--it", address=("127.0.0.1", 0), certificates=None, **options):
        group = RouteGroup(name, (web.get(path, say(name)),), **options)
        return HttpEndpoint(option, Address(*address), group, certificates)

    return make_endpoint
