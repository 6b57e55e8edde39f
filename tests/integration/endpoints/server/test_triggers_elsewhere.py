"""Triggers for objects that another replica has: passed on once, to the one that has them."""

import asyncio
import types

import aiohttp
import pytest

import opkit
from opkit._endpoints import trigger_server
from opkit._endpoints.server.address import Address
from opkit._endpoints.server.listeners import arrange, opened
from opkit._endpoints.server.routes import HttpEndpoint


class Replica:
    """An operator, as far as triggers are concerned."""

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


async def ask(replicas, token="secret"):
    """Ask the first one; `owner` of each is put into place when the addresses are known."""
    doors = [
        HttpEndpoint("--trigger", Address("127.0.0.1", 0), trigger_server.route_group(one, "secret"))
        for one in replicas
    ]
    async with opened(arrange(doors)) as addresses, aiohttp.ClientSession() as session:
        for replica in replicas:
            if replica.owner in replicas:
                replica.owner = str(addresses[replicas.index(replica.owner)])
        headers = {"Authorization": f"Bearer {token}"}
        async with session.post(f"http://{addresses[0]}/reconcile/webapps/default/shop", headers=headers) as answer:
            return answer.status, answer.headers.get("Retry-After")


def test_it_is_passed_on_to_the_replica_that_has_the_object():
    """Whoever asks need not know which that is."""
    first, second = Replica(has_it=False), Replica(has_it=True)
    first.owner = second
    assert asyncio.run(ask([first, second])) == (202, None)
    assert second.asked == [("webapps", "shop", "default")]


def test_it_is_passed_on_once():
    """While objects change hands, two replicas may each take the other for their owner."""
    first, second = Replica(has_it=False), Replica(has_it=False)
    first.owner, second.owner = second, first
    assert asyncio.run(ask([first, second])) == (503, "1")
    assert len(first.asked) == len(second.asked) == 1


@pytest.mark.parametrize("owner", [None, "127.0.0.1:1", opkit.ApiError("busy", status=503)], ids=str)
def test_without_an_owner_it_is_to_be_tried_again(owner):
    """Nobody has it at this moment, or that one gives no answer, or nobody can tell."""
    assert asyncio.run(ask([Replica(has_it=False, owner=owner)])) == (503, "1")


def test_what_nobody_can_have_is_not_found():
    """A replica that keeps its own objects only has to ask the API server for that."""
    assert asyncio.run(ask([Replica(has_it=False, owner=opkit.NotFound("gone", status=404))])) == (404, None)
