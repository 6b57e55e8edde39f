"""
Manage one HTTP session for each set of credentials.

A replaced session is closed only after its requests finish, so that no write is lost.
"""

import asyncio
import contextlib
import dataclasses
import ssl
import urllib.parse

from opkit._client.auth.connection_info import ConnectionInfo, Infos, tls_context
from opkit._client.auth.credential_cache import CredentialCache
from opkit._client.auth.proxies import checked_proxy
from opkit._client.transport.fence import Fence
from opkit._client.transport.http import Transport
from opkit._logging import get_logger
from opkit.errors import CredentialsError

logger = get_logger("opkit.cluster")


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class Session:
    host: str
    info: ConnectionInfo
    transport: Transport


class HttpSessions:
    """Track the current HTTP sessions, in order of priority, and the replaced sessions that are still open."""

    def __init__(self, fence: Fence | None = None, connect: float | None = None) -> None:
        """Start empty. `fence` is the leadership check before writes, and `connect` a timeout in seconds."""
        self._fence = fence
        self._connect = connect
        self.current: tuple[Session, ...] = ()
        self.retired: list[Session] = []

    def open(self, infos: Infos) -> None:
        """Create an HTTP session for each set of credentials. Raises `CredentialsError` if any set is unusable."""
        self.current = tuple(Session(_host(info), info, _transport(info, self._connect, self._fence)) for info in infos)

    def switch(self, infos: Infos) -> None:
        """Replace the HTTP sessions with ones for new credentials, unless those are unusable."""
        before = self.current
        try:
            self.open(infos)
        except CredentialsError as error:
            logger.warning("The new credentials are unusable, so the previous ones stay in use: %s", error)
        else:
            self.retired += before

    async def sweep(self) -> None:
        over = [session for session in self.retired if session.transport.is_idle]
        self.retired = [session for session in self.retired if session not in over]
        for session in over:
            # A login handler may have returned the same aiohttp session twice.
            if all(session.transport.session is not one.transport.session for one in (*self.current, *self.retired)):
                await session.transport.close()

    async def close(self) -> None:
        """Close all HTTP sessions, including those with active requests."""
        await asyncio.gather(*(session.transport.close() for session in (*self.current, *self.retired)))
        self.retired = []


def _host(info: ConnectionInfo) -> str:
    """Return the server's host and port, for metrics. Raises `CredentialsError` for an invalid URL."""
    # The parser's error is dropped, because it can quote a part of the password.
    with contextlib.suppress(ValueError):
        parts = urllib.parse.urlsplit(info.server)
        _ = parts.port
        return parts.netloc.rpartition("@")[2]
    raise CredentialsError(
        "the credentials can't be used: the server URL must have the form https://HOST[:PORT] or http://HOST[:PORT], "
        "with special characters in a password percent-encoded"
    )


def _transport(info: ConnectionInfo, connect: float | None, fence: Fence | None) -> Transport:
    """Create the HTTP connection pool for these credentials. Raises `CredentialsError` if they are unusable."""
    has_session = hasattr(info, "aiohttp_session")
    if not has_session and info.proxy_url:
        checked_proxy(info.proxy_url, "the proxy_url of the ConnectionInfo")
    try:
        return Transport(info, None if has_session else _tls(info), connect_timeout=connect, fence=fence)
    except ValueError as error:
        raise CredentialsError(f"the credentials can't be used: {error}") from None


def _tls(info: ConnectionInfo) -> ssl.SSLContext | None:
    """Return the TLS context for an HTTPS server, or else `None`. Raises `CredentialsError`."""
    if urllib.parse.urlsplit(info.server).scheme != "https":
        return None
    try:
        return tls_context(info)
    except (OSError, ValueError) as error:
        # Omit the input and the parser's message, because both may contain the secret.
        reason = (getattr(error, "reason", None) if isinstance(error, ssl.SSLError) else None) or (
            "the PEM data is not valid"
        )
        raise CredentialsError(f"{_invalid_tls_part(info)} can't be used for TLS: {reason}") from None


def _invalid_tls_part(info: ConnectionInfo) -> str:
    """Return a phrase that names the CA if that is invalid, or else the client certificate and key."""
    try:
        tls_context(
            dataclasses.replace(
                info, certificate_path=None, certificate_data=None, private_key_path=None, private_key_data=None
            )
        )
    except OSError, ValueError:
        return f"the certificate authority ({info.ca_path!r})" if info.ca_path else "the certificate authority's data"
    paths = [str(path) for path in (info.certificate_path, info.private_key_path) if isinstance(path, str)]
    return f"the client certificate with its key ({', '.join(paths) or 'both given as inline data'})"


class LiveCredentials:
    """
    Provide the operator's current credentials to handlers' `kubernetes` and pykube clients.

    The methods are thread-safe and may block. `loop` is the event loop that login handlers run in, if any. Calls from
    that loop do not refresh the credentials, because waiting for a login handler there would deadlock.
    """

    def __init__(self, cache: CredentialCache[Infos], loop: asyncio.AbstractEventLoop | None) -> None:
        self._cache, self._loop = cache, loop

    def cached(self) -> ConnectionInfo | None:
        """Return the current credentials without blocking, or `None` if they need a refresh."""
        return None if self._cache.is_due() else _first_for_injected_client(self._cache.value)

    def current(self) -> ConnectionInfo:
        """Return the credentials. Raises `CredentialsError` if login handlers returned only aiohttp sessions."""
        return _first_for_injected_client(
            self._cache.renewed() if self._may_wait() and self._cache.is_due() else self._cache.value
        )

    def after_rejection(self, rejected: ConnectionInfo) -> ConnectionInfo | None:
        """Return new credentials to replace those that the server rejected, or `None` if there are no new ones."""
        value = self._cache.value
        if _first_for_injected_client(value) is not rejected:
            return _first_for_injected_client(value)
        found = self._cache.after_rejection(value) if self._may_wait() else None
        return _first_for_injected_client(found) if found else None

    def mark_accepted(self) -> None:
        """Reset the delay between logins, because the API server accepted the new credentials."""
        self._cache.mark_accepted(self._cache.value)

    def _may_wait(self) -> bool:
        if self._loop is None:
            return True
        try:
            return asyncio.get_running_loop() is not self._loop
        except RuntimeError:
            return True


def _first_for_injected_client(infos: Infos) -> ConnectionInfo:
    for info in infos:
        if not hasattr(info, "aiohttp_session"):
            return info
    raise CredentialsError(
        "the login handler returned only an aiohttp session, which a kubernetes or pykube client can't use"
    )
