"""
Run an aiohttp application whose request bodies are confidential.

When a request is not valid HTTP, aiohttp quotes the offending bytes, which can belong to a body, in its log and in the
response. It has no option against that, so these subclasses replace both messages.
"""

import asyncio
from typing import Any

import aiohttp.web

from opkit._logging import get_logger

logger = get_logger("opkit.webhooks")

# Seconds. Longer than the API server's 90, so that it never sends a request on a connection that is being closed.
_IDLE_TIMEOUT = 120.0


class PrivateRunner(aiohttp.web.AppRunner):
    """Run an application without quoting requests in logs or error responses."""

    async def _make_server(self) -> aiohttp.web.Server:
        made = await super()._make_server()
        return _Server(made.request_handler, request_factory=made.request_factory)


class _Server(aiohttp.web.Server):
    def __call__(self) -> aiohttp.web.RequestHandler:
        return _Connection(self, loop=asyncio.get_running_loop(), keepalive_timeout=_IDLE_TIMEOUT, access_log=None)  # type: ignore[arg-type]


class _Connection(aiohttp.web.RequestHandler):
    __slots__ = ()

    def handle_error(
        self,
        request: aiohttp.web.BaseRequest,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> aiohttp.web.StreamResponse:
        self.log_exception(exc_info=exc)
        return super().handle_error(request, status, None, "the request is not valid HTTP\n" if message else None)

    def log_exception(self, *args: Any, **kw: Any) -> None:
        if (error := kw.get("exc_info")) is not None:
            logger.debug("Closing a connection after %s.", type(error).__name__)
