"""Separate the user and password of a server or proxy URL from the rest."""

from __future__ import annotations

import base64
import urllib.parse


def without_user(url: str) -> str:
    """Return a URL without user, password and trailing slash. HTTP libraries quote it in their errors."""
    parts = urllib.parse.urlsplit(url)
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path.rstrip('/')}"


def basic_auth(url: str) -> str | None:
    """Return the value of an authorization header for a URL's user and password, in UTF-8 as Go sends them."""
    parts = urllib.parse.urlsplit(url)
    if parts.username is None:
        return None
    pair = urllib.parse.unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
    return f"Basic {base64.b64encode(pair).decode()}"
