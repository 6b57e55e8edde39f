"""Parse the listen addresses given in command line options."""

import ipaddress
import re
import urllib.parse
from typing import NamedTuple

from opkit._core.safe_text import without_credentials

LOOPBACK = "127.0.0.1"
"""The default host to listen on, so that an endpoint is exposed to the network only if the user asks for it."""

ALL_INTERFACES = "*"
"""The host value that listens on all IPv4 and IPv6 addresses, unlike `0.0.0.0` (only IPv4) and `[::]` (only IPv6)."""

# An IPv6 host needs brackets to separate it from the port.
_ADDRESS = r"(?:(?:\[(?P<six>[0-9A-Fa-f:.%\w]+)\]|(?P<host>[^\s:/\[\]]+))?:)?(?P<port>[0-9]{1,5})"


def is_loopback(host: str) -> bool:
    if host.lower() == "localhost":
        return True
    try:
        return ipaddress.ip_address(host.partition("%")[0]).is_loopback
    except ValueError:
        return False


class Address(NamedTuple):
    """Store a host and a port. Port 0 means any free port."""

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
    Parse `http://host:port/path` into an address and a path, which defaults to `path`.

    Raises `ValueError` that names the option.
    """
    try:
        parts = urllib.parse.urlsplit(url)
        port = parts.port  # raises ValueError if out of range
        if parts.scheme != "http" or "{" in parts.path:
            raise ValueError("the URL must start with http:// and must not have a {placeholder} in its path")
    except ValueError as error:
        shown = without_credentials(url)
        raise ValueError(f"{option} needs a URL like http://127.0.0.1:8080{path}, not {shown!r}") from error
    return Address(parts.hostname or LOOPBACK, 80 if port is None else port), parts.path or path
