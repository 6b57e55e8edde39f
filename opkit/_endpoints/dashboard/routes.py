"""
The face of the page: one document at `/`, beside the API that it asks.

The document says nothing of the operator, so it is given to whoever asks this host for it: what it shows, the API
gives only to those who may know.

The document: the page's files as one.

Takes a nonce, by which the browser knows the style and the script for ours; gives HTML. Knows nothing of an operator.
"""

from __future__ import annotations

import dataclasses
import functools
import secrets
from importlib.resources import files

import aiohttp.web

from opkit._endpoints.server.routes import RouteGroup
from opkit._endpoints.status import routes as state
from opkit._endpoints.status.authentication import Authenticator
from opkit._endpoints.status.state import Source

# In the order in which they build on each other.
_SCRIPTS = ("dom", "words", "operator", "parts", "overview", "objects", "object", "main")


def document(nonce: str) -> str:
    """The page, with this nonce."""
    return _template().replace("{nonce}", nonce)


@functools.cache  # they are part of the package
def _template() -> str:
    folder = files("opkit._endpoints.dashboard")
    script = "\n".join(folder.joinpath("scripts", f"{name}.js").read_text("utf-8") for name in _SCRIPTS)
    page, style = (folder.joinpath(name).read_text("utf-8") for name in ("page.html", "style.css"))
    return page.replace("{style}", style).replace("{script}", script)


_POLICY = (
    "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; connect-src 'self'; img-src data:; "
    "frame-ancestors 'none'; base-uri 'none'; form-action 'self'"
)


def face(source: Source, guard: Authenticator) -> RouteGroup:
    """The page and its API, for those whom the guard lets pass."""

    async def page(request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        nonce = secrets.token_urlsafe(16)
        headers = {**state.HEADERS, "Content-Security-Policy": _POLICY.format(nonce=nonce)}
        return aiohttp.web.Response(text=document(nonce), content_type="text/html", headers=headers)

    api = state.face(source, guard)
    root = aiohttp.web.get("/", state.addressed(page, guard))
    return dataclasses.replace(api, name="the page", routes=(root, *api.routes))
