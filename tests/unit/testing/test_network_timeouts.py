"""Test that a request on the simulated network times out when it would on a real one."""

import asyncio

import pytest

import opkit
from opkit._client.timeouts import RESPONSE_TIMEOUT

from .test_replica_group import copy_of, let_lead, operator


def test_a_request_without_a_response_fails_after_the_timeout_of_the_real_client(replicas):
    waited = []

    async def write(name, cluster):
        await asyncio.sleep(1)
        started = group.now
        with pytest.raises(opkit.ApiError, match="timed out"):
            await cluster.create(copy_of(name, 1))
        waited.append(group.now - started)

    group = replicas(operator(write), n=1)
    let_lead(group, group[0])
    group.add("webapps", "shop", spec={"n": 1})
    group.advance(0.5)
    group[0].cut(requests=False)
    group.advance(RESPONSE_TIMEOUT + 5)
    assert waited == [pytest.approx(RESPONSE_TIMEOUT)]
    group[0].heal()
