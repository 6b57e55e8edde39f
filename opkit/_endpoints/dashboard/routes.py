"""
Serve the web UI at `/`, next to the status API.

The document contains no operator data, so it needs no authentication; the API does.
"""

import copy
import functools
import secrets
from importlib.resources import files

import aiohttp.web

from opkit._endpoints.server.routes import RouteGroup
from opkit._endpoints.status import routes as state
from opkit._endpoints.status.authentication import Authenticator
from opkit._endpoints.status.state import StatusSource

# In dependency order.
_SCRIPTS = ("dom", "format", "operator", "parts", "history", "header", "overview", "objects", "object", "main")


def document(nonce: str) -> str:
    """Return the web UI's HTML page. `nonce` is the Content Security Policy nonce for its inline style and script."""
    return _template().replace("{nonce}", nonce)


@functools.cache  # package files do not change
def _template() -> str:
    folder = files("opkit._endpoints.dashboard")
    script = "\n".join(folder.joinpath("scripts", f"{name}.js").read_text("utf-8") for name in _SCRIPTS)
    page, style = (folder.joinpath(name).read_text("utf-8") for name in ("page.html", "style.css"))
    return page.replace("{style}", style).replace("{script}", script)


_POLICY = (
    "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; connect-src 'self'; img-src data:; "
    "frame-ancestors 'none'; base-uri 'none'; form-action 'self'"
)


def route_group(source: StatusSource, authenticator: Authenticator) -> RouteGroup:
    async def page(request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        nonce = secrets.token_urlsafe(16)
        headers = {**state.HEADERS, "Content-Security-Policy": _POLICY.format(nonce=nonce)}
        return aiohttp.web.Response(text=document(nonce), content_type="text/html", headers=headers)

    api = state.route_group(source, authenticator)
    root = aiohttp.web.get("/", state.with_host_check(page, authenticator))
    return copy.replace(api, name="the web UI", routes=(root, *api.routes))
