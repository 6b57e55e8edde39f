"""Check how the operator calls login handlers."""

import asyncio
import functools
from typing import TYPE_CHECKING

import kopf
import pytest

import opkit
from opkit._apiserver.embedded.server import embedded_server

if TYPE_CHECKING:
    from opkit import Settings


def login(settings: Settings, logger, **_):
    return kopf.ConnectionInfo(server=settings, token=logger)


async def async_login(settings, logger):
    return login(settings, logger)


@pytest.mark.parametrize("handler", [login, async_login])
def test_a_login_handler_keeps_its_bound_arguments(handler):
    registry, seen = opkit.Registry(), []

    async def main():
        @opkit.reconcile("v1", "namespaces", field_selector="metadata.name=default", registry=registry)
        async def reconcile(name):
            seen.append(name)
            operator.stop()

        async with embedded_server() as running:
            opkit.login(registry=registry)(functools.partial(handler, running.server.url, logger=running.server.token))
            operator = opkit.Operator(registry=registry)
            await asyncio.wait_for(operator.run(), 20)

    asyncio.run(main())
    assert seen == ["default"]
