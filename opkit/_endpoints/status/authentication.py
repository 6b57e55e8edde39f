"""
The guard: who may ask for the state.

A request has to be meant for this host, or a web page of anybody could have its visitor's browser ask (DNS rebinding).
Beyond loopback it has to bring the token as well, which nobody can guess by trying, or the cookie of a browser that has
signed in with it.

Sessions: browsers that have signed in.

A browser can't send a token by itself, but it sends cookies. Takes the token that it has signed in with, and gives a
cookie with a random name for it; gives the token back for that cookie. Whether the token is still right is asked
elsewhere. All of this is kept in memory: whoever restarts the operator signs in again.
"""

from __future__ import annotations

import asyncio
import collections
import hashlib
import hmac
import ipaddress
import secrets
import weakref
from collections.abc import Awaitable, Callable, Collection, Mapping

from opkit._endpoints.server.address import is_loopback

# Seconds from the sign-in on.
_LIFE = 12 * 3600

# Sessions that are remembered.
_MOST = 1000


class Sessions:
    """The sessions at one door."""

    def __init__(self, *, has_tls: bool) -> None:
        self._attributes = f"Max-Age={_LIFE}; Path=/; HttpOnly; SameSite=Strict{'; Secure' if has_tls else ''}"
        # By digests: how long it takes to find one says nothing about what a browser has to send.
        self._tokens: collections.OrderedDict[bytes, tuple[str, float]] = collections.OrderedDict()

    def begin(self, headers: Mapping[str, str], token: str, now: float) -> str:
        """Remember this token; the `Set-Cookie` header for the browser."""
        identity = secrets.token_urlsafe(32)
        self._tokens[_digest(identity)] = token, now + _LIFE
        if len(self._tokens) > _MOST:
            self._tokens.popitem(last=False)
        return f"{_name(headers)}={identity}; {self._attributes}"

    def token(self, headers: Mapping[str, str], now: float) -> str | None:
        """The token behind the cookie of a request, if it has one that is known and not over."""
        # By hand: the library's parser gives nothing at all if any other cookie of this host is not as it should be.
        cookies = (cookie.strip().partition("=") for cookie in headers.get("Cookie", "").split(";"))
        found = next((value for name, _, value in cookies if name == _name(headers)), "")
        token, end = self._tokens.get(_digest(found), (None, now))
        return token if now < end else None


def _digest(identity: str) -> bytes:
    return hashlib.sha256(identity.encode("utf-8", "replace")).digest()


def _name(headers: Mapping[str, str]) -> str:
    """The name of the cookie: all ports of a host have the same cookies, and there may be an operator at each."""
    port = headers.get("Host", "").rpartition(":")[2]
    return f"opkit-session-{port}" if port.isascii() and port.isdecimal() else "opkit-session"


# Wrong tokens of one caller in a minute; then it has to wait.
_MOST_WRONG = 10
_MINUTE = 60.0

# Callers that are remembered.
_CALLERS = 1000

Refusal = tuple[int, str]
"""The status of HTTP, and the reason in one line."""

Judge = Callable[[str, float], Awaitable[Refusal | None]]
"""Says at a moment of the loop's clock why a token is refused, if it is."""

WRONG: Refusal = 401, "the token is wrong"


class Authenticator:
    """Judges requests by their headers."""

    def __init__(
        self,
        names: Collection[str] = (),
        token: str | None = None,
        *,
        judge: Judge | None = None,
        has_tls: bool = False,
    ) -> None:
        """
        `names` are those of this host beside loopback. Those may ask who send the token, or one that the judge accepts;
        without both, everybody who gets here.
        """
        self._names = {name.lower() for name in names}
        self._judge = judge if token is None else _comparing(token)
        self._sessions = Sessions(has_tls=has_tls)
        self._wrong: collections.OrderedDict[str, collections.deque[float]] = collections.OrderedDict()
        self._judging: weakref.WeakValueDictionary[str, asyncio.Lock] = weakref.WeakValueDictionary()

    def misdirection(self, headers: Mapping[str, str]) -> Refusal | None:
        """Why a request is not meant for this host, if it is not. All that is asked of those who want no state."""
        host = _host(headers.get("Host", ""))
        if is_loopback(host) or host.lower() in self._names:
            return None
        return 421, f"this is not {host or 'a host without a name'}; --page-name says which names it has"

    async def refusal(self, headers: Mapping[str, str], caller: str, now: float) -> Refusal | None:
        """Why a request for the state is refused, if it is."""
        if (misdirected := self.misdirection(headers)) is not None or self._judge is None:
            return misdirected
        if (token := _bearer(headers)) is None:
            # Nobody guesses a cookie, and a page that was left open goes on asking: an old one counts for nothing.
            token = self._sessions.token(headers, now)
            return (401, "a bearer token is needed") if token is None else await self._judge(token, now)
        return await self._verdict(self._judge, token, _whole(caller), now)

    def cookie(self, headers: Mapping[str, str], now: float) -> str | None:
        """
        Let a browser in from now on: the `Set-Cookie` header for a request that was not refused.

        `None` if it needs none: it came without a token, so it has a cookie, or everybody may ask.
        """
        token = _bearer(headers) if self._judge is not None else None
        return self._sessions.begin(headers, token, now) if token is not None else None

    async def _verdict(self, judge: Judge, token: str, caller: str, now: float) -> Refusal | None:
        # One after the other: a judge may take its time, and guesses made meanwhile would not count.
        async with self._judging.setdefault(caller, asyncio.Lock()):
            wrong = self._wrong.get(caller)
            if wrong is not None and len(wrong) == _MOST_WRONG and now - wrong[0] < _MINUTE:
                return 429, "too many wrong tokens; wait a minute"
            refused = await judge(token, now)
            if refused is not None and refused[0] == 401:
                self._remember(caller, now)
            return refused

    def _remember(self, caller: str, now: float) -> None:
        self._wrong.setdefault(caller, collections.deque(maxlen=_MOST_WRONG)).append(now)
        self._wrong.move_to_end(caller)
        if len(self._wrong) > _CALLERS:
            self._wrong.popitem(last=False)


def _comparing(token: str) -> Judge:
    """The judge where there is one token for everybody."""
    right = token.encode()

    async def judge(given: str, now: float) -> Refusal | None:
        # In constant time: how much of a guess is right must not show in how long it takes.
        return None if hmac.compare_digest(given.encode("utf-8", "replace"), right) else WRONG

    return judge


def _whole(caller: str) -> str:
    """An address as it is counted: a machine has one of IPv4, but a network of 64 bits of IPv6."""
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
    """The host in a `Host` header, without its port."""
    if header.startswith("["):
        return header[1:].partition("]")[0]
    return header.partition(":")[0]
