"""Separate the user name and password from a server or proxy URL."""

import base64
import urllib.parse


def without_userinfo(url: str) -> str:
    """Return a URL without its user name, password and trailing slash, because HTTP libraries quote URLs in errors."""
    parts = urllib.parse.urlsplit(url)
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path.rstrip('/')}"


def basic_auth(url: str) -> str | None:
    """Return a Basic `Authorization` value for the user name and password in a URL, encoded in UTF-8 as Go does."""
    parts = urllib.parse.urlsplit(url)
    if parts.username is None:
        return None
    pair = urllib.parse.unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
    return f"Basic {base64.b64encode(pair).decode()}"
