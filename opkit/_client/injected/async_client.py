"""
Create the client that async handlers receive, from the package `client` of `kubernetes.aio` or `kubernetes_asyncio`.

The library builds requests and parses responses. They travel through the same transport class as the operator's own.
"""

import asyncio
import inspect
from collections.abc import Mapping
from types import ModuleType
from typing import Any

import aiohttp
from aiohttp.base_protocol import BaseProtocol

from opkit._client.auth.connection_info import ConnectionInfo, identity_headers
from opkit._client.auth.credential_cache import in_daemon_thread
from opkit._client.injected.configuration import configure, set_token
from opkit._client.injected.credentials import ClientCredentials
from opkit._client.injected.writes import OnWrite, is_rejection, parse_write
from opkit._client.transport.http import Response
from opkit._client.transport.sessions import HttpSessions
from opkit._core.api.secret_errors import is_secret_path, redacted_response

# As in the library, which reads each watch event as one line.
_BUFFER_SIZE = 2**21


def new_configuration(client: ModuleType, credentials: ClientCredentials) -> Any:
    async def refresh(copy: Any) -> None:
        set_token(copy, await credentials.refresh_async())

    configuration: Any = client.Configuration()
    configure(configuration, credentials)
    configuration.trust_env = False  # the operator's connection has already taken what it should from the environment
    configuration.disable_strict_ssl_verification = True  # as for the operator: the CAs of older clusters need it
    if inspect.iscoroutinefunction(configuration.get_api_key_with_prefix):
        configuration.refresh_api_key_hook = refresh
    else:  # versions older than the extra's minimum, which kopf operators may pin, can't await the hook
        configuration.refresh_api_key_hook = lambda copy: set_token(copy, credentials.refresh())
    return configuration


def new_client(client: ModuleType, credentials: ClientCredentials, on_write: OnWrite) -> Any:
    configuration = new_configuration(client, credentials)
    return with_session(client, configuration, _SharedSession(configuration.host, credentials, on_write))


def with_session(client: ModuleType, configuration: Any, session: object) -> Any:
    """Return an `ApiClient` that sends its requests through a substitute for its aiohttp session."""
    # With the real configuration, the constructor would load certificates and a proxy, which the session applies.
    api = client.ApiClient(client.Configuration())
    api.configuration = configuration
    if api.rest_client.pool_manager is not None:  # `kubernetes.aio` opens it with the first request
        api.rest_client.pool_manager.detach()
    api.rest_client.pool_manager = session
    api.rest_client.proxy = None  # the default can be from the environment
    return api


class _SharedSession:
    """Stand in for the library's aiohttp session, with one connection pool for each set of credentials."""

    def __init__(self, host: str, credentials: ClientCredentials, on_write: OnWrite) -> None:
        self._host = host
        self._credentials = credentials
        self._on_write = on_write
        self._info = credentials.info
        self._sessions = HttpSessions(credentials.fence)
        self._sessions.open((self._info,))
        self._responses: set[Response] = set()
        self._is_closed = False

    async def close(self) -> None:
        """Stay open, so that a handler's `async with client` does not affect other handlers."""

    async def disconnect(self) -> None:
        """Close all connections, including those of watches."""
        self._is_closed = True
        await self._sessions.close()

    async def request(
        self,
        method: str,
        url: str,
        *,
        timeout: aiohttp.ClientTimeout | float,
        headers: Mapping[str, str],
        data: str | bytes | None = None,
    ) -> aiohttp.ClientResponse:
        """Send a request, and resend it once after a 401 if there are new credentials."""
        source, path = self._credentials.source, url.removeprefix(self._host)
        body = data.encode() if isinstance(data, str) else data
        if not isinstance(timeout, aiohttp.ClientTimeout):  # a total in seconds
            timeout = aiohttp.ClientTimeout(total=timeout)
        used = await self._credentials.refresh_async()
        write, status = parse_write(self._host, method, url, body), 0
        try:
            response = await self._send(used, method, path, body, headers, timeout)
            if response.status == 401:
                status = response.status
                await _buffer(response)  # frees the connection
                if (newer := await in_daemon_thread(source.after_rejection, used)) is not None:
                    status = 0
                    response = await self._send(self._credentials.refresh(newer), method, path, body, headers, timeout)
                    if response.status != 401:
                        await in_daemon_thread(source.mark_accepted)
            status = response.status
            self._credentials.warnings.log(response.headers.getall("Warning", []))
            if write is not None and 200 <= status < 300:
                write.confirm(await _buffer(response))
            elif status >= 400 and is_secret_path(url):
                _set_body(response, redacted_response(await _buffer(response), body).encode())
            return response
        finally:
            if write is not None and not is_rejection(status):
                self._on_write(write)

    async def _send(
        self,
        info: ConnectionInfo,
        method: str,
        path: str,
        body: bytes | None,
        headers: Mapping[str, str],
        limits: aiohttp.ClientTimeout,
    ) -> aiohttp.ClientResponse:
        await self._use(info)
        session = self._sessions.current[0]
        replaced = {"authorization", *(name.lower() for name, _ in identity_headers(session.info))}
        try:
            response = await session.transport.send(
                method,
                path,
                body,
                headers={name: value for name, value in headers.items() if name.lower() not in replaced},
                total=limits.total,
                read_timeout=limits.sock_read,
                connect_timeout=limits.connect or limits.sock_connect,
                buffer_size=_BUFFER_SIZE,
            )
        except TimeoutError:
            raise
        except OSError as error:
            raise aiohttp.ClientOSError(str(error)) from None  # code written for the library catches aiohttp's errors
        self._responses.add(response)
        return response.raw

    async def _use(self, info: ConnectionInfo) -> None:
        """Switch to these credentials, and close the pools of earlier ones that have no request in progress."""
        # The library knows only aiohttp's responses, so it can't release the transport's.
        for response in [one for one in self._responses if one.raw.closed]:
            self._responses.discard(response)
            response.close()
        if info is not self._info and not self._is_closed:
            self._info = info
            self._sessions.switch((info,))
        if self._sessions.retired:
            await self._sessions.sweep()


async def _buffer(response: aiohttp.ClientResponse) -> bytes:
    """Return the body of a response, leaving it readable for the library or the handler."""
    try:
        body = await response.content.read()
    except BaseException:
        response.close()
        raise
    _set_body(response, body)
    return body


def _set_body(response: aiohttp.ClientResponse, body: bytes) -> None:
    loop = asyncio.get_running_loop()
    response.content = aiohttp.StreamReader(BaseProtocol(loop), max(len(body), _BUFFER_SIZE), loop=loop)
    response.content.feed_data(body)
    response.content.feed_eof()
