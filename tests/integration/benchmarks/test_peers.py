"""Test that each peer that opkit is compared with works."""

import asyncio

import pytest

from benchmarks.process import PEERS, running
from benchmarks.server import serving


@pytest.mark.parametrize("peer", PEERS)
def test_each_peer_handles_an_object(peer, monkeypatch):
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)

    async def main():
        async with serving() as server:
            await server.grow(1)
            async with running(peer, server.kubeconfig, "count:1") as process:
                return await process.report()

    assert len(asyncio.run(main())) == 2
