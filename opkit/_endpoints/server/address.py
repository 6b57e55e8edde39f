"""
Addresses: where a door is, in the one way in which all options say it.

Takes what a user typed; gives host and port, or says what is wrong in one line that names the option. Opens nothing.
"""

from __future__ import annotations

import ipaddress
import re
import urllib.parse
from typing import NamedTuple

from opkit._core.safe_text import without_credentials

LOOPBACK = "127.0.0.1"
"""Where a door is if no host is named: one that anybody can reach has to be asked for."""

ALL_INTERFACES = "*"
"""The host for every IPv4 and IPv6 address of the machine. `0.0.0.0` and `[::]` each mean one family."""

# A host with colons stands in brackets, or its end could not be told from the port.
_ADDRESS = r"(?:(?:\[(?P<six>[0-9A-Fa-f:.%\w]+)\]|(?P<host>[^\s:/\[\]]+))?:)?(?P<port>[0-9]{1,5})"


def is_loopback(host: str) -> bool:
    """Whether only this machine can be meant by this host."""
    if host.lower() == "localhost":
        return True
    try:
        return ipaddress.ip_address(host.partition("%")[0]).is_loopback
    except ValueError:
        return False


class Address(NamedTuple):
    """A host and a port; port 0 is any that is free."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_address(text: str, option: str) -> Address:
    """Parse `:8080`, `8080`, `host:8080`, `[::1]:8080` or `*:8080`. Raises `ValueError` that names the option."""
    found = re.fullmatch(_ADDRESS, text)
    if found is None or int(found["port"]) > 65535:
        shown = without_credentials(text)
        raise ValueError(f"{option} needs an address like 127.0.0.1:8090 or just :8090, not {shown!r}")
    return Address(found["six"] or found["host"] or LOOPBACK, int(found["port"]))


def parse_url(url: str, option: str, path: str) -> tuple[Address, str]:
    """
    The address and the path in `http://host:port/path`; without a path it is the given one.

    Raises `ValueError` that names the option.
    """
    try:
        parts = urllib.parse.urlsplit(url)
        port = parts.port  # raises for one that no machine has
        if parts.scheme != "http" or "{" in parts.path:
            raise ValueError("not http, or a path with placeholders")
    except ValueError as error:
        shown = without_credentials(url)
        raise ValueError(f"{option} needs a URL like http://127.0.0.1:8080{path}, not {shown!r}") from error
    return Address(parts.hostname or LOOPBACK, 80 if port is None else port), parts.path or path
