"""Test forwarding triggers to the replica that owns the object."""

import asyncio
import types

import aiohttp
import pytest

import opkit
from opkit._endpoints import trigger_server
from opkit._endpoints.server.address import Address
from opkit._endpoints.server.listeners import group_by_address, opened
from opkit._endpoints.server.routes import HttpEndpoint
from tests.support.tokens import accept_secret


class Replica:
    """Fake the parts of an operator that the trigger endpoint uses."""

    is_ready = True
    _internals = types.SimpleNamespace(queue_client=None)
    settings = opkit.Settings()

    def __init__(self, has_it, owner=None):
        self.has_it = has_it
        self.owner = owner
        self.asked = []

    def knows(self, resource, name, namespace):
        return True

    def trigger(self, resource, name, namespace):
        self.asked.append((resource, name, namespace))
        return self.has_it

    async def address(self, resource, name, namespace):
        if isinstance(self.owner, Exception):
            raise self.owner
        return self.owner


async def send_trigger(replicas, token="secret"):
    """Serve all replicas, resolve each `owner` to its address, and send a trigger to the first."""
    endpoints = [
        HttpEndpoint("--trigger", Address("127.0.0.1", 0), trigger_server.route_group(one, accept_secret))
        for one in replicas
    ]
    async with opened(group_by_address(endpoints)) as addresses, aiohttp.ClientSession() as session:
        for replica in replicas:
            if replica.owner in replicas:
                replica.owner = str(addresses[replicas.index(replica.owner)])
        headers = {"Authorization": f"Bearer {token}"}
        async with session.post(f"http://{addresses[0]}/reconcile/webapps/default/shop", headers=headers) as answer:
            return answer.status, answer.headers.get("Retry-After")


def test_trigger_is_forwarded_to_the_owner():
    first, second = Replica(has_it=False), Replica(has_it=True)
    first.owner = second
    assert asyncio.run(send_trigger([first, second])) == (202, None)
    assert second.asked == [("webapps", "shop", "default")]


def test_trigger_is_forwarded_at_most_once():
    """During a handover, two replicas may each consider the other the owner."""
    first, second = Replica(has_it=False), Replica(has_it=False)
    first.owner, second.owner = second, first
    assert asyncio.run(send_trigger([first, second])) == (503, "1")
    assert len(first.asked) == len(second.asked) == 1


@pytest.mark.parametrize("owner", [None, "127.0.0.1:1", opkit.ApiError("busy", status=503)], ids=str)
def test_unknown_or_unreachable_owner_returns_503_with_retry_after(owner):
    assert asyncio.run(send_trigger([Replica(has_it=False, owner=owner)])) == (503, "1")


def test_nonexistent_object_returns_404():
    """A replica that caches only its own shards learns this from the API server."""
    assert asyncio.run(send_trigger([Replica(has_it=False, owner=opkit.NotFound("gone", status=404))])) == (404, None)
