"""The document of the page: one file that needs nobody else, and says nothing by itself."""

import asyncio
import re

import pytest

from opkit._endpoints.dashboard.routes import document, route_group
from tests.integration.endpoints.status.test_routes import served

LARGEST = 60_000


@pytest.mark.rule("16.11")
def test_it_is_one_small_file():
    """No other file, and no other host, is asked for any part of it."""
    text = document("n0nce")
    assert len(text.encode()) <= LARGEST
    assert set(re.findall(r"https?://[^'\" ]+", text)) == {"http://www.w3.org/2000/svg"}  # the name of a format
    assert re.findall(r"<(?:script|link|img)[^>]+(?:src|href)=.{6}", text) == ['<link rel="icon" href="data:']


@pytest.mark.rule("16.11")
def test_only_its_own_scripts_run():
    """Each document has a nonce of its own."""

    async def main():
        async with served(route_group) as (client, _):
            nonces = set()
            for _ in range(2):
                status, text, headers = await client.ask("/")
                assert (status, headers["Content-Type"]) == (200, "text/html; charset=utf-8")
                (nonce,) = set(re.findall(r'nonce="([^"]+)"', text))
                assert headers["Content-Security-Policy"] == (
                    f"default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; connect-src 'self'; "
                    "img-src data:; frame-ancestors 'none'; base-uri 'none'; form-action 'self'"
                )
                nonces.add(nonce)
            assert len(nonces) == 2

    asyncio.run(main())


def test_it_needs_no_token():
    """It is where a token is typed. But another host gets nothing at all."""

    async def main():
        async with served(route_group, token="secret") as (client, _):
            assert (await client.ask("/"))[0] == 200
            assert (await client.ask("/api/v1/overview"))[0] == 401
            assert (await client.ask("/", Host="evil.example"))[0] == 421

    asyncio.run(main())
