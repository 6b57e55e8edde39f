"""
Proxies on the way to an API server: those that a kubeconfig names, and those of the environment, as Go reads them.

Takes addresses; gives the proxy's address, or none. Raises `CredentialsError` for what can't be used. Never shows more
of an address than its scheme and host: there may be a password in it.
"""

from __future__ import annotations

import ipaddress
import urllib.parse
from collections.abc import Mapping

from opkit._client.auth.connection_info import ConnectionInfo
from opkit.errors import CredentialsError

_PORTS = {"http": 80, "https": 443}


def checked_proxy(url: str, origin: str) -> str:
    """This address, if it is one of a proxy that can be used. `origin` says where it is written."""
    try:
        parts = urllib.parse.urlsplit(url)
        scheme, host, _port = parts.scheme, parts.hostname, parts.port
        if any(letter.isspace() for letter in url):
            raise ValueError
    except ValueError:
        raise CredentialsError(f"{origin} is not the address of a proxy: write it as http://HOST:PORT") from None
    if scheme.startswith("socks"):
        raise CredentialsError(
            f"{origin} names a {scheme} proxy, which is not supported (socks needs another client): "
            "use an http:// or https:// proxy instead"
        )
    if scheme not in _PORTS or "://" not in url:
        raise CredentialsError(f"{origin} names a proxy of an unknown kind: it has to begin with http:// or https://")
    if not host:
        raise CredentialsError(f"{origin} names no host: write it as {scheme}://HOST:PORT")
    return url


def ignored_proxy_hint(info: ConnectionInfo, environment: Mapping[str, str]) -> str | None:
    """Return advice if the environment names a proxy for this server that the connection does not use."""
    if hasattr(info, "aiohttp_session") or info.proxy_url or info.trust_env:
        return None
    variable, host, port = _variable(info.server, environment)
    if variable is None or _is_excluded(host, port, environment):
        return None
    if _is_loopback(host):
        return f"{variable} is ignored for loopback addresses, as in kubectl. Set proxy-url in the kubeconfig instead."
    return (
        f"{variable} is set, but opkit ignores it by default. To use it, set settings.kopf.networking.trust_env = True "
        "in a startup handler, or proxy-url in the kubeconfig."
    )


def proxy_of_environment(server: str, environment: Mapping[str, str]) -> str | None:
    """The proxy that `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` (or in lower case) mean for this server."""
    variable, host, port = _variable(server, environment)
    # As in Go, whatever NO_PROXY says: through a proxy, `localhost` would be another machine.
    if variable is None or _is_loopback(host) or _is_excluded(host, port, environment):
        return None
    url = environment[variable]
    # A bare host is an HTTP proxy.
    return checked_proxy(url if "://" in url else f"http://{url}", f"the variable {variable}")


def _variable(server: str, environment: Mapping[str, str]) -> tuple[str | None, str, int]:
    """Return the proxy variable that is set for a server's scheme, if any, and the server's host and port."""
    try:
        parts = urllib.parse.urlsplit(server)
        host, port = parts.hostname or "", parts.port or _PORTS.get(parts.scheme, 0)
    except ValueError:
        return None, "", 0
    name = f"{parts.scheme}_proxy"
    return next(filter(environment.get, (name.upper(), name)), None), host.lower().rstrip("."), port


def _is_loopback(host: str) -> bool:
    return host == "localhost" or ((address := _address(host)) is not None and address.is_loopback)


def _is_excluded(host: str, port: int, environment: Mapping[str, str]) -> bool:
    """Return whether `NO_PROXY` covers a host."""
    entries = (environment.get("NO_PROXY") or environment.get("no_proxy") or "").lower().split(",")
    return any(_means(entry.strip(), host, port, _address(host)) for entry in entries if entry.strip())


def _means(entry: str, host: str, port: int, address: ipaddress.IPv4Address | ipaddress.IPv6Address | None) -> bool:
    """Whether one entry of `NO_PROXY` means this host: a name with all below it, an address, a network; with a port."""
    if entry == "*":
        return True
    if "/" in entry:
        try:
            return address is not None and address in ipaddress.ip_network(entry, strict=False)
        except ValueError:
            return False
    name, colon, number = entry.rpartition(":")
    if colon and number.isdigit() and (":" not in name or name.startswith("[")):
        if int(number) != port:
            return False
        entry = name
    entry = entry.strip("[]")
    if (given := _address(entry)) is not None:
        return given == address
    below = entry.removeprefix("*")
    if below.startswith("."):  # only what is below it
        return host.endswith(below)
    return host == below or host.endswith(f".{below}")


def _address(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(host)
    except ValueError:
        return None
