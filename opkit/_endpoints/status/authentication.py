"""
Authenticate requests to the status API, for the metrics, and that trigger a reconcile.

For the status API, the `Host` header must be allowed, which prevents DNS rebinding. If a token is configured, a request
also needs that bearer token or a session cookie, and wrong tokens are rate-limited.

A session maps a random cookie to the token that a browser signed in with; the token is checked again on each request.
Sessions are kept in memory, so a restart ends them.
"""

import asyncio
import collections
import hashlib
import hmac
import ipaddress
import os
import secrets
import weakref
from collections.abc import Awaitable, Callable, Collection, Mapping

from opkit._core.bounded_dict import BoundedDict
from opkit._endpoints.server.address import is_loopback
from opkit._files import reader
from opkit._logging import get_logger

# The session lifetime in seconds.
_SESSION_LIFETIME = 12 * 3600

# The maximum number of sessions.
_MAX_SESSIONS = 1000

logger = get_logger("opkit.http")


class Sessions:
    """Store the cookie sessions of the browsers that have signed in to the web UI."""

    def __init__(self, *, has_tls: bool) -> None:
        self._attributes = (
            f"Max-Age={_SESSION_LIFETIME}; Path=/; HttpOnly; SameSite=Strict{'; Secure' if has_tls else ''}"
        )
        # Keyed by digest, so that lookup time reveals nothing about valid cookies.
        self._tokens: BoundedDict[bytes, tuple[str, float]] = BoundedDict(_MAX_SESSIONS)

    def begin(self, headers: Mapping[str, str], token: str, now: float) -> str:
        """Start a session for a token, and return the `Set-Cookie` header."""
        identity = secrets.token_urlsafe(32)
        self._tokens[_digest(identity)] = token, now + _SESSION_LIFETIME
        return f"{_cookie_name(headers)}={identity}; {self._attributes}"

    def token(self, headers: Mapping[str, str], now: float) -> str | None:
        """Return the token of the request's session, or `None` if it is unknown or expired."""
        # Parsed by hand: `http.cookies` returns nothing if any other cookie of this host is malformed.
        cookies = (cookie.strip().partition("=") for cookie in headers.get("Cookie", "").split(";"))
        found = next((value for name, _, value in cookies if name == _cookie_name(headers)), "")
        token, end = self._tokens.get(_digest(found), (None, now))
        return token if now < end else None


def _digest(identity: str) -> bytes:
    return hashlib.sha256(identity.encode("utf-8", "replace")).digest()


def _cookie_name(headers: Mapping[str, str]) -> str:
    """Return the cookie name. It includes the port, because all ports of a host share their cookies."""
    port = headers.get("Host", "").rpartition(":")[2]
    return f"opkit-session-{port}" if port.isascii() and port.isdecimal() else "opkit-session"


# The wrong tokens allowed per client and minute.
_MAX_FAILURES = 10
_MINUTE = 60.0

# The maximum number of clients tracked for rate limiting.
_MAX_CLIENTS = 1000

Rejection = tuple[int, str]
"""The HTTP status and the one-line reason with which a request is rejected."""

TokenCheck = Callable[[str, float], Awaitable[Rejection | None]]
"""Check a bearer token at a monotonic time, and return an HTTP rejection or `None`."""

INVALID_TOKEN: Rejection = 401, "invalid token"
_NO_TOKEN: Rejection = 401, "a bearer token is needed"


class Authenticator:
    """Check the `Host` header and the credentials of requests."""

    def __init__(
        self,
        names: Collection[str] = (),
        *,
        check_token: TokenCheck | None = None,
        has_tls: bool = False,
    ) -> None:
        """
        Accept requests whose `Host` header is a loopback address or one of `names`.

        Requests must also carry a bearer token that `check_token` accepts. Without it, no credentials are required.
        """
        self._names = {name.lower() for name in names}
        self._check_token = check_token
        self._sessions = Sessions(has_tls=has_tls)
        self._wrong: BoundedDict[str, collections.deque[float]] = BoundedDict(_MAX_CLIENTS)
        self._locks: weakref.WeakValueDictionary[str, asyncio.Lock] = weakref.WeakValueDictionary()

    def check_host(self, headers: Mapping[str, str]) -> Rejection | None:
        """
        Return an HTTP 421 rejection if the `Host` header is not allowed, otherwise `None`.

        This is the only check for routes that expose no operator data.
        """
        host = _host(headers.get("Host", ""))
        if is_loopback(host) or host.lower() in self._names:
            return None
        return 421, f"the host {host or '(none)'} is not allowed; add it with --ui-name"

    async def check_request(self, headers: Mapping[str, str], caller: str, now: float) -> Rejection | None:
        """Check an HTTP request's host and credentials. Return the status and reason to reject it with, or `None`."""
        if (misdirected := self.check_host(headers)) is not None or self._check_token is None:
            return misdirected
        if (token := _bearer(headers)) is None:
            # Stale cookies are not rate-limited: they cannot be guessed, and an open tab keeps sending them.
            token = self._sessions.token(headers, now)
            return _NO_TOKEN if token is None else await self._check_token(token, now)
        return await self._check(self._check_token, token, _rate_limit_key(caller), now)

    async def check_bearer(self, headers: Mapping[str, str], caller: str, now: float) -> Rejection | None:
        """
        Check only a request's bearer token. Return the status and reason to reject it with, or `None`.

        A client such as Prometheus names a pod's IP address as the host, and must not be locked out by others behind
        the same proxy.
        """
        assert self._check_token is not None
        if not (token := _bearer(headers)):
            return _NO_TOKEN
        # One at a time, so that no client can occupy all concurrent reviews.
        async with self._locks.setdefault(_rate_limit_key(caller), asyncio.Lock()):
            return await self._check_token(token, now)

    def cookie(self, headers: Mapping[str, str], now: float) -> str | None:
        """
        Start a browser session for an authenticated request, and return the `Set-Cookie` header.

        Return `None` if the request has no bearer token, or if authentication is off.
        """
        token = _bearer(headers) if self._check_token is not None else None
        return self._sessions.begin(headers, token, now) if token is not None else None

    async def _check(self, check_token: TokenCheck, token: str, caller: str, now: float) -> Rejection | None:
        # Serialize a client's attempts, or guesses made during a slow check would escape the limit.
        async with self._locks.setdefault(caller, asyncio.Lock()):
            wrong = self._wrong.get(caller)
            if wrong is not None and len(wrong) == _MAX_FAILURES and now - wrong[0] < _MINUTE:
                return 429, "too many invalid tokens; try again in a minute"
            refused = await check_token(token, now)
            if refused is not None and refused[0] == 401:
                self._remember(caller, now)
            return refused

    def _remember(self, caller: str, now: float) -> None:
        self._wrong.renew(caller, collections.deque(maxlen=_MAX_FAILURES)).append(now)


def _rate_limit_key(caller: str) -> str:
    """Return the rate-limit key of a client: its IPv4 address, or its IPv6 /64 network."""
    try:
        address = ipaddress.ip_address(caller.partition("%")[0])
    except ValueError:
        return caller
    if isinstance(address, ipaddress.IPv4Address) or address.ipv4_mapped is not None:
        return caller
    return str(ipaddress.ip_network((int(address), 64), strict=False))


def _bearer(headers: Mapping[str, str]) -> str | None:
    scheme, _, token = headers.get("Authorization", "").partition(" ")
    return token.strip() if scheme.lower() == "bearer" else None


def _host(header: str) -> str:
    """Return the host of a `Host` header, without the port."""
    if header.startswith("["):
        return header[1:].partition("]")[0]
    return header.partition(":")[0]


def _read_token(file: str) -> str:
    """Return the token in a file. Raises `ValueError` if there is none."""
    try:
        token = reader.read_token(file)
    except OSError as error:
        raise ValueError(f"cannot read the token from {file}: {error.strerror}") from error
    if not token:
        raise ValueError(f"the file {file} contains no token")
    return token


class TokenFile:
    """Accept only the token that a file has at the time of the request."""

    def __init__(self, file: str) -> None:
        """Read the file. Raises `ValueError` if it has no token."""
        self._file = file
        self._first_token = _read_token(file)
        self._can_reread = os.path.isfile(file)  # unlike a pipe
        self._is_broken = False

    async def __call__(self, token: str, now: float) -> Rejection | None:
        """Return the reason to reject a token, or `None` if it is valid."""
        try:
            expected = _read_token(self._file) if self._can_reread else self._first_token
        except ValueError as error:
            if not self._is_broken:
                logger.warning("Rejecting all tokens until the token file is restored: %s", error)
            self._is_broken = True
            return 500, "cannot read the token file; see the operator's log"
        self._is_broken = False
        # Compare in constant time, to prevent timing attacks.
        return None if hmac.compare_digest(token.encode("utf-8", "replace"), expected.encode()) else INVALID_TOKEN
