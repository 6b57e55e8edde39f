"""
Serve an operator's webhooks at /validate/NAME, /mutate/NAME and /convert/CRD.

Reviews can contain Secrets, so no error response or log record quotes a request.
"""

import asyncio
import contextlib
import functools
import json
import math
import re
import socket
import ssl
import traceback
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

import aiohttp.http
import aiohttp.web

from opkit._core.api.body import serialize
from opkit._core.counters import WebhookCounters
from opkit._endpoints.server import listeners
from opkit._endpoints.server.address import Address
from opkit._endpoints.server.routes import RouteGroup
from opkit._logging import get_logger
from opkit._runtime.webhooks.reviews import MalformedReview
lazy from opkit._runtime.operator import Operator

logger = get_logger("opkit.webhooks")

MAX_BODY = 7 * 1024 * 1024
"""The size limit of a request body after decompression, as in controller-runtime: two objects, and some metadata."""

# The maximum number of seconds for receiving a body.
_READ_TIMEOUT = 10.0

_JSON = "application/json"
_HEADERS = {"Content-Type": _JSON}

_UNITS = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0}
_DURATION_PART = r"([0-9]{1,9}(?:\.[0-9]{1,9})?)(ms|s|m|h)"

SHUTDOWN_DELAY = 5.0
"""The seconds for which a stopping operator still serves, so that its Service has time to drop the pod."""

# Seconds for the requests in progress when the listener closes.
_DRAIN_TIMEOUT = 5.0

Tls = Callable[[], contextlib.AbstractAsyncContextManager[ssl.SSLContext]]
"""A function that provides a TLS context, and keeps its certificate current. It is called after the login."""


class _Rejected(Exception):
    """Report a request that gets an HTTP error instead of a review."""

    def __init__(self, status: int, message: str) -> None:
        self.status = status
        self.message = message


def route_group(operator: Operator) -> RouteGroup:
    assert operator._internals.webhooks is not None
    paths = operator._internals.webhooks.webhooks
    routes = tuple(aiohttp.web.route("*", path, _Route(operator, path).handle) for path in paths)
    return RouteGroup("webhooks", routes, has_private_bodies=True)


class _Route:
    """Handle and count the HTTP requests for one webhook."""

    def __init__(self, operator: Operator, path: str) -> None:
        assert operator._internals.webhooks is not None
        self._operator = operator
        self._host = operator._internals.webhooks
        self._path = path
        self._counters = operator._internals.counters.webhooks.setdefault(path, WebhookCounters())

    async def handle(self, request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        counters, clock = self._counters, self._operator.clock
        started = clock.now()
        counters.in_flight += 1
        try:
            response = aiohttp.web.Response(body=await self._review(request), headers=_HEADERS)
        except _Rejected as error:
            logger.debug("Rejected a request for %s with status %d: %s.", self._path, error.status, error.message)
            response = await _reject(request, error.status, error.message)
        except Exception as error:
            # The exception's message may quote the body.
            frames = "".join(traceback.format_tb(error.__traceback__))
            logger.error("A request for %s failed with %s.\n%s", self._path, type(error).__name__, frames.rstrip())
            response = await _reject(request, 500, "internal error")
        finally:
            counters.in_flight -= 1
        counters.codes[response.status] += 1
        counters.took.observe(clock.now() - started)
        if self._operator.is_stopping:
            # An open connection would keep the API server on this pod after the Service has dropped it.
            response.force_close()
        return response

    async def _review(self, request: aiohttp.web.Request) -> bytes:
        """Return the encoded response to the review in a request. Raises `_Rejected`."""
        if request.method != "POST":
            raise _Rejected(405, "the method must be POST")
        if request.headers.get("Content-Type", "").partition(";")[0].strip().lower() != _JSON:
            raise _Rejected(415, f"the content type must be {_JSON}")
        timeout = _parse_timeout(request.query.get("timeout"))
        try:
            review = _decode(await _read(request, min(timeout or _READ_TIMEOUT, _READ_TIMEOUT)))
            return serialize(await self._host.respond(self._path, review, timeout))
        except MalformedReview as error:
            raise _Rejected(400, str(error)) from None
        except RecursionError:
            raise _Rejected(400, "the body is nested too deeply") from None


async def _reject(request: aiohttp.web.Request, status: int, message: str) -> aiohttp.web.Response:
    """Return an error response, and close the connection if the rest of the body is not worth reading."""
    response = aiohttp.web.Response(
        status=status, text=f"{message}\n", headers={"Allow": "POST"} if status == 405 else {}
    )
    if not request.content.at_eof():
        response.force_close()
        # aiohttp would go on waiting for the body, or decompressing it, only to discard it.
        if status == 408 or "Content-Encoding" in request.headers:
            try:
                await response.prepare(request)
                await response.write_eof()
            except ConnectionError:
                pass
            request.protocol.force_close()
    return response


@functools.lru_cache(maxsize=64)
def _parse_timeout(text: str | None) -> float | None:
    """Return the seconds of a Go duration, such as `5s`. Raises `_Rejected`."""
    if text is None:
        return None
    if re.fullmatch(f"(?:{_DURATION_PART}){{1,4}}", text):
        seconds = sum(float(number) * _UNITS[unit] for number, unit in re.findall(_DURATION_PART, text))
        if seconds > 0:
            return seconds
    raise _Rejected(400, "the timeout parameter must be a positive duration, such as 5s")


async def _read(request: aiohttp.web.Request, timeout: float) -> bytes:
    """Return the decompressed body. Raises `_Rejected`."""
    content = request.content
    try:
        if (request.content_length or 0) <= MAX_BODY:
            chunks = [content.read_nowait()]
            size = len(chunks[0])
            # Most bodies arrive with the headers, and need no timer.
            if not content.at_eof():
                async with asyncio.timeout(timeout):
                    while size <= MAX_BODY and (chunk := await content.readany()):
                        chunks.append(chunk)
                        size += len(chunk)
            if size <= MAX_BODY:
                return b"".join(chunks)
    except TimeoutError:
        raise _Rejected(408, f"the body did not arrive within {timeout:g} s") from None
    except aiohttp.web.RequestPayloadError, aiohttp.http.HttpProcessingError, OSError:
        raise _Rejected(400, "the body is incomplete, or does not match its transfer or content encoding") from None
    raise _Rejected(413, f"the body is larger than {MAX_BODY // 1024**2} MiB")


def _finite(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError("not a finite number")
    return number


_parse_json = json.JSONDecoder(parse_float=_finite, parse_constant=_finite).decode


def _decode(body: bytes) -> Any:
    try:
        return _parse_json(body.decode())
    except ValueError:
        raise _Rejected(400, "the body is not valid JSON in UTF-8") from None


@contextlib.asynccontextmanager
async def serving(
    operator: Operator, address: Address, sockets: Sequence[socket.socket], tls: Tls, shutdown_delay: float
) -> AsyncIterator[None]:
    """
    Serve the webhooks of an operator that runs within the block, on listening sockets that the caller closes.

    The port is bound early, to report a conflict. Connections are accepted only while handlers can be called, because
    with `--processes` all children share the socket, and a starting one must leave them to the others.
    """
    host, group = operator._internals.webhooks, route_group(operator)
    assert host is not None
    async with contextlib.AsyncExitStack() as stack:

        async def start() -> None:
            context = await stack.enter_async_context(tls())
            runner = await stack.enter_async_context(listeners.serving([group], _DRAIN_TIMEOUT))
            for one in sockets:
                await aiohttp.web.SockSite(runner, one, ssl_context=context, backlog=listeners.BACKLOG).start()
            logger.info("Serving %s at %s.", group.name, address._replace(port=sockets[0].getsockname()[1]))
            host.listener_problem, host.shutdown_delay = None, shutdown_delay

        async def stop() -> None:
            host.listener_problem = "the webhook listener is closed"
            await stack.aclose()

        host.has_listener, host.listener_problem = True, "waiting for the webhook certificate"
        host.before_watching.append(start)
        host.before_closing.append(stop)
        yield
