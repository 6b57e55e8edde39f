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
def make_door():
    """Return a factory for endpoints that respond with their name."""

    def make_door(path, name="it", option="--it", address=("127.0.0.1", 0), certificates=None, **options):
        face = RouteGroup(name, (web.get(path, say(name)),), **options)
        return HttpEndpoint(option, Address(*address), face, certificates)

    return make_door
