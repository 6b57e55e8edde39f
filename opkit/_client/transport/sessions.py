"""
Sessions: connections to the API server, one for each of the credentials in use.

Takes credentials; gives sessions. Those of credentials that were replaced are closed when what they are at has come to
its end, so that no write is lost.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import logging
import ssl
import urllib.parse

from opkit._client.auth.connection_info import ConnectionInfo, Infos, tls_context
from opkit._client.auth.credential_cache import CredentialCache
from opkit._client.auth.proxies import checked_proxy
from opkit._client.transport.fence import Fence
from opkit._client.transport.http import Transport
from opkit.errors import CredentialsError

logger = logging.getLogger("opkit.cluster")


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class Session:
    """The connections for one of the credentials."""

    host: str
    info: ConnectionInfo
    transport: Transport


class Sessions:
    """The sessions in use, in the order in which they are to be tried, and those on their way out."""

    def __init__(self, fence: Fence | None = None, connect: float | None = None) -> None:
        """A connection has to be there within `connect` seconds."""
        self._fence = fence
        self._connect = connect
        self.current: tuple[Session, ...] = ()
        self.retired: list[Session] = []

    def open(self, infos: Infos) -> None:
        """Begin with these credentials. Raises `CredentialsError` if they can't be used."""
        self.current = tuple(Session(_host(info), info, _transport(info, self._connect, self._fence)) for info in infos)

    def switch(self, infos: Infos) -> None:
        """Go on with these credentials; with those from before, if they can't be used."""
        before = self.current
        try:
            self.open(infos)
        except CredentialsError as error:
            logger.warning("%s; the previous session is used for now", error)
        else:
            self.retired += before

    async def sweep(self) -> None:
        """Close what is not in use any more."""
        over = [session for session in self.retired if session.transport.is_idle]
        self.retired = [session for session in self.retired if session not in over]
        for session in over:
            # An author's own session may have been given twice.
            if not any(_is_same(session, other) for other in (*self.current, *self.retired)):
                await session.transport.close()

    async def close(self) -> None:
        """Close all of them, whatever they are at."""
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


def _is_same(one: Session, other: Session) -> bool:
    return one.transport.session is other.transport.session


def _transport(info: ConnectionInfo, connect: float | None, fence: Fence | None) -> Transport:
    """Create the transport for these credentials. Raises `CredentialsError`."""
    has_session = hasattr(info, "aiohttp_session")
    if not has_session and info.proxy_url:
        checked_proxy(info.proxy_url, "the proxy_url of the credentials")
    try:
        return Transport(info, None if has_session else _tls(info), connect_timeout=connect, fence=fence)
    except ValueError as error:
        raise CredentialsError(f"the credentials can't be used: {error}") from None


def _tls(info: ConnectionInfo) -> ssl.SSLContext | None:
    """What TLS needs, unless there is none. Raises `CredentialsError`."""
    if urllib.parse.urlsplit(info.server).scheme != "https":
        return None
    try:
        return tls_context(info)
    except (OSError, ValueError) as error:
        # Neither what was given nor a parser's words for it: both may be the secret.
        why = (getattr(error, "reason", None) if isinstance(error, ssl.SSLError) else None) or "it is not valid"
        raise CredentialsError(f"{_part(info)} can't be used for TLS: {why}") from None


def _part(info: ConnectionInfo) -> str:
    """What of the credentials is wrong: the authority, or else the certificate with its key."""
    try:
        tls_context(
            dataclasses.replace(
                info, certificate_path=None, certificate_data=None, private_key_path=None, private_key_data=None
            )
        )
    except (OSError, ValueError):
        return f"the certificate authority ({info.ca_path!r})" if info.ca_path else "the certificate authority's data"
    paths = [str(path) for path in (info.certificate_path, info.private_key_path) if isinstance(path, str)]
    return f"the client certificate with its key ({', '.join(paths) or 'both given as data'})"


class LiveCredentials:
    """
    The credentials for a client of another library. To be used from any thread; the methods block.

    `loop` is the one that the login handlers need, if they do: in its own thread nobody can wait for them.
    """

    def __init__(self, keeper: CredentialCache[Infos], loop: asyncio.AbstractEventLoop | None) -> None:
        self._keeper, self._loop = keeper, loop

    def current(self) -> ConnectionInfo:
        """Those to be used now. Raises `CredentialsError` if they are of no use for another client."""
        return _of_use(self._keeper.renewed() if self._may_wait() and self._keeper.is_due() else self._keeper.value)

    def after_refusal(self, refused: ConnectionInfo) -> ConnectionInfo | None:
        """What to use instead of what the server refused, if there is something else."""
        value = self._keeper.value
        if _of_use(value) is not refused:
            return _of_use(value)
        found = self._keeper.after_refusal(value) if self._may_wait() else None
        return _of_use(found) if found else None

    def helped(self) -> None:
        """The server takes those that came after a refusal."""
        self._keeper.helped(self._keeper.value)

    def _may_wait(self) -> bool:
        if self._loop is None:
            return True
        try:
            return asyncio.get_running_loop() is not self._loop
        except RuntimeError:
            return True


def _of_use(infos: Infos) -> ConnectionInfo:
    for info in infos:
        if not hasattr(info, "aiohttp_session"):
            return info
    raise CredentialsError("the login handler returned no credentials that another client can use")
