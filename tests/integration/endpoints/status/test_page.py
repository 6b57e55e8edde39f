"""Test the HTML document of the web UI."""

import asyncio
import re

from opkit._endpoints.dashboard.routes import document, route_group
from tests.integration.endpoints.status.test_routes import served
from tests.support.tokens import accept_secret

LARGEST = 60_000


def test_document_is_small_and_self_contained():
    text = document("n0nce")
    assert len(text.encode()) <= LARGEST
    assert set(re.findall(r"https?://[^'\" ]+", text)) == {"http://www.w3.org/2000/svg"}  # an XML namespace
    assert re.findall(r"<(?:script|link|img)[^>]+(?:src|href)=.{6}", text) == ['<link rel="icon" href="data:']


def test_content_security_policy_has_a_new_nonce_per_response():

    async def main():
        async with served(route_group) as (client, _):
            nonces = set()
            for _ in range(2):
                status, text, headers = await client.request("/")
                assert (status, headers["Content-Type"]) == (200, "text/html; charset=utf-8")
                (nonce,) = set(re.findall(r'nonce="([^"]+)"', text))
                assert headers["Content-Security-Policy"] == (
                    f"default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; connect-src 'self'; "
                    "img-src data:; frame-ancestors 'none'; base-uri 'none'; form-action 'self'"
                )
                nonces.add(nonce)
            assert len(nonces) == 2

    asyncio.run(main())


def test_document_needs_no_token_but_checks_the_host():
    """The document contains the sign-in form."""

    async def main():
        async with served(route_group, check_token=accept_secret) as (client, _):
            assert (await client.request("/"))[0] == 200
            assert (await client.request("/api/v1/overview"))[0] == 401
            assert (await client.request("/", Host="evil.example"))[0] == 421

    asyncio.run(main())
