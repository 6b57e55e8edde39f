"""
The face of the page: one document at `/`, beside the API that it asks.

The document says nothing of the operator, so it is given to whoever asks this host for it: what it shows, the API
gives only to those who may know.
"""

from __future__ import annotations

import dataclasses
import secrets

import aiohttp.web

from opkit._endpoints.dashboard.document import document
from opkit._endpoints.server.routes import Face
from opkit._endpoints.status import routes as state
from opkit._endpoints.status.authentication import Guard
from opkit._endpoints.status.state import Source

_POLICY = (
    "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; connect-src 'self'; img-src data:; "
    "frame-ancestors 'none'; base-uri 'none'; form-action 'self'"
)


def face(source: Source, guard: Guard) -> Face:
    """The page and its API, for those whom the guard lets pass."""

    async def page(request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        nonce = secrets.token_urlsafe(16)
        headers = {**state.HEADERS, "Content-Security-Policy": _POLICY.format(nonce=nonce)}
        return aiohttp.web.Response(text=document(nonce), content_type="text/html", headers=headers)

    api = state.face(source, guard)
    root = aiohttp.web.get("/", state.addressed(page, guard))
    return dataclasses.replace(api, name="the page", routes=(root, *api.routes))
