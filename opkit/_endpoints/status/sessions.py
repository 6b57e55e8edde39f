"""
Sessions: browsers that have signed in.

A browser can't send a token by itself, but it sends cookies. Takes the token that it has signed in with, and gives a
cookie with a random name for it; gives the token back for that cookie. Whether the token is still right is asked
elsewhere. All of this is kept in memory: whoever restarts the operator signs in again.
"""

from __future__ import annotations

import collections
import hashlib
import secrets
from collections.abc import Mapping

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
