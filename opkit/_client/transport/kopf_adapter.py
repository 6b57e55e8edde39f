"""
Run watches, lists and login handlers through kopf.

This is the only module that uses kopf's private names; tests/unit/client/test_kopf_contract.py lists them.

kopf builds each watch request and decodes its events. It sends through opkit's connection, so authentication, metrics
and error messages are the same for all requests. `ApiError` passes through kopf without retries or log lines.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import logging
import math
import urllib.parse
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from typing import Any, Self, cast

import aiohttp
import kopf
from kopf._cogs.clients import api, auth, watching
from kopf._cogs.structs import credentials, ephemera, references
from kopf._core.actions import lifecycles
from kopf._core.engines import activities, indexing
from kopf._core.intents import causes, registries

from opkit._client.transport.http import Response
from opkit._client.transport.responses import error_message
from opkit._client.undecodable import with_stubs
from opkit._core.api.protocol import Batch, WatchEvent, WatchScope
from opkit._core.api.resource import path_segment
from opkit.errors import ApiError, CredentialsError, Unreachable

logger = logging.getLogger("opkit.cluster")

Send = Callable[..., Awaitable[Response]]
"""A function that sends an HTTP request, with the signature `Connection.request(method, path, params=...)`."""

_EVENT_TYPES = frozenset({"ADDED", "MODIFIED", "DELETED", "BOOKMARK"})

_DEFAULT_SETTINGS = kopf.OperatorSettings()

# kopf yields nothing before the first event. This line makes it return as soon as the response has begun.
_OPENED = b"null\n"


async def list_page(send: Send, path: str, params: Mapping[str, str]) -> Response:
    """
    Request one page of a list and return the unread response. Raises `ApiError`.

    kopf's `fetch_objs` is not used: it can't stream a page, and treats any JSON object without items as an empty list.
    """
    session = _Session(send)
    url = f"{path}?{urllib.parse.urlencode(params)}"
    await api.request("get", url, settings=_DEFAULT_SETTINGS, context=auth.APIContext(session.info()), logger=logger)
    assert session.response is not None
    return session.response.inner


async def watch(send: Send, scope: WatchScope, since: str | None, server_timeout: float) -> AsyncGenerator[Batch, None]:
    """
    Run one watch request through kopf. Yield an empty batch once the server accepts it, and then batches of events.

    Raises `ApiError` unless the server ends the watch cleanly.
    """
    session = _Session(send)
    try:
        while True:
            try:
                async with contextlib.aclosing(_batches(session, _watch_objs(scope, since, server_timeout))) as batches:
                    async for batch in batches:
                        yield batch
                return
            except (ValueError, KeyError, TypeError, RecursionError) as error:
                if session.response is None:
                    raise
                # An exception ends kopf's generator. A new one continues with the same response.
                if not session.response.replace_undecodable():
                    raise Unreachable("the watch response contained a line that is not a watch event") from error
    finally:
        if session.response is not None:
            session.response.inner.close()


async def _batches(session: _Session, events: AsyncGenerator[Any, None]) -> AsyncGenerator[Batch, None]:
    """Collect kopf's watch events into batches, each holding the events that arrived in one chunk of the response."""
    batch: list[WatchEvent] = []
    try:
        # kopf reads this variable when it sends the request. It must not leak to the consumer across a yield.
        token = auth.vault_var.set(credentials.Vault({"opkit": session.info()}))
        try:
            await anext(events)  # the result of `_OPENED`
        finally:
            auth.vault_var.reset(token)
        assert session.response is not None
        yield ()
        async for event in events:
            type_, raw = event["type"], event["object"]
            if type_ in _EVENT_TYPES:
                batch.append((type_, raw))
            elif type_ == "ERROR":
                raise ApiError.of_body(raw, http_status=500)
            else:
                logger.warning("Ignoring a watch event of the unknown type %.20r.", type_)
            session.response.undecoded.popleft()
            if not session.response.undecoded:
                yield batch
                batch = []
    except Exception:
        if batch:
            yield batch
        raise
    finally:
        await events.aclose()


def _watch_objs(scope: WatchScope, since: str | None, server_timeout: float) -> AsyncGenerator[Any, None]:
    """Call kopf's `watch_objs` with the resource, namespace and selectors of a `WatchScope`."""
    resource = scope.resource
    key = (resource.group, resource.version, resource.plural)
    settings = kopf.OperatorSettings()
    settings.watching.server_timeout = int(server_timeout)  # the API server rejects "300.0"
    # kopf's timer keeps running across its yield and would cancel the consumer. The read timeout replaces it.
    settings.watching.inactivity_timeout = math.inf
    settings.watching.label_selectors[key] = scope.label_selector or ""
    settings.watching.field_selectors[key] = scope.field_selector or ""
    settings.watching.shard_selectors[key] = scope.shards or ""
    namespace = None
    if resource.namespaced and scope.namespace is not None:
        namespace = references.NamespaceName(path_segment(scope.namespace, "namespace"))  # kopf does not quote it
    events = watching.watch_objs(
        settings=settings,
        resource=kopf.Resource(*key, namespaced=resource.namespaced),
        namespace=namespace,
        since=since,
        operator_pause_waiter=asyncio.get_running_loop().create_future(),  # never set: opkit cancels the task instead
    )
    return cast(AsyncGenerator[Any, None], events)


class _Session:
    """Provide the part of `aiohttp.ClientSession` that kopf uses, for one request."""

    closed = False

    def __init__(self, send: Send) -> None:
        self.headers: dict[str, str] = {}
        self.response: _Response | None = None
        self._send = send

    def info(self) -> kopf.AiohttpSession:
        """
        Wrap this object in a `kopf.AiohttpSession`, so that kopf sends its request through opkit's connection.

        The server URL is empty, because the connection adds it.
        """
        return kopf.AiohttpSession(server="", aiohttp_session=cast(aiohttp.ClientSession, self))

    async def request(self, method: str, url: str, **_: object) -> _Response:
        if self.response is None:
            path, _separator, query = url.partition("?")
            params = dict(urllib.parse.parse_qsl(query))
            self.response = _Response(await self._send(method.upper(), path, params=params))
        return self.response


class _Response(contextlib.nullcontext[None]):
    """
    Provide the part of `aiohttp.ClientResponse` that kopf uses.

    With aiohttp's own response, kopf would end a watch silently after a reset or a timeout.
    """

    def __init__(self, response: Response) -> None:
        super().__init__()
        self.status = response.status
        self.inner = response
        self.undecoded: collections.deque[bytes] = collections.deque()
        """The lines of the watch response that were passed to kopf, and that kopf has not yet returned as events."""
        self._fragments: list[bytes] = []

    @property
    def content(self) -> Self:
        return self

    async def iter_chunked(self, _size: int) -> AsyncGenerator[bytes, None]:
        """
        Yield the complete, non-blank lines of a watch response.

        kopf would fail on the whitespace that a proxy sends as a keep-alive, and on an incomplete last line.
        """
        yield _OPENED + b"\n".join((*self.undecoded, b""))
        try:
            async for chunk in self.inner:
                head, newline, tail = chunk.rpartition(b"\n")
                if not newline:
                    self._fragments.append(tail)
                    continue
                lines = b"".join((*self._fragments, head)).split(b"\n")
                self._fragments = [tail]
                self.undecoded.extend(line for line in lines if line and not line.isspace())
                yield b"\n".join((*self.undecoded, b""))
        except TimeoutError as error:
            raise Unreachable("the watch received no data within its inactivity timeout") from error
        except OSError as error:
            raise Unreachable(f"the watch was interrupted: {error_message(error)}") from error

    def replace_undecodable(self) -> bool:
        """
        Replace the object in the watch event that kopf could not decode with a stub that holds only its metadata.

        Return whether the event contained such an object.
        """
        with contextlib.suppress(ValueError):
            if self.undecoded and (line := with_stubs(self.undecoded[0], 1)) != self.undecoded[0]:
                self.undecoded[0] = line
                return True
        return False


async def authenticate(registry: kopf.OperatorRegistry | None, settings: kopf.OperatorSettings | None) -> list[Any]:
    """
    Run the login handlers of a kopf registry, or kopf's built-in logins, and return their credentials.

    Raises `CredentialsError`.
    """
    try:
        results = await activities.run_activity(
            lifecycle=lifecycles.all_at_once,
            settings=settings or kopf.OperatorSettings(),
            registry=registries.SmartOperatorRegistry() if registry is None else registry,
            activity=causes.Activity.AUTHENTICATION,
            indices=indexing.OperatorIndexers().indices,
            memo=ephemera.AnyMemo(ephemera.Memo()),
        )
    except activities.ActivityError as error:
        if isinstance(error.__cause__, CredentialsError):
            raise error.__cause__ from None
        raise CredentialsError(f"no usable credentials for a cluster were found: {error.__cause__ or error}") from error
    found: list[Any] = list(results.values())
    if not all(isinstance(info, credentials.KubeContext) for info in found):
        raise CredentialsError("a login handler has to return kopf.ConnectionInfo or kopf.AiohttpSession, or None")
    return found
