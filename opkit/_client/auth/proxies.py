"""
Validate proxy URLs, and read the proxy environment variables as Go does.

Errors never quote a URL, which may contain a password.
"""

import ipaddress
import urllib.parse
from collections.abc import Mapping

from opkit._client.auth.connection_info import ConnectionInfo
from opkit.errors import CredentialsError

_PORTS = {"http": 80, "https": 443}


def checked_proxy(url: str, origin: str) -> str:
    """Return a proxy URL, or raise `CredentialsError` if it is unusable. `origin` names its source in errors."""
    try:
        parts = urllib.parse.urlsplit(url)
        scheme, host, _port = parts.scheme, parts.hostname, parts.port
        if any(letter.isspace() for letter in url):
            raise ValueError
    except ValueError:
        raise CredentialsError(f"{origin} is not the address of a proxy: write it as http://HOST:PORT") from None
    if scheme.startswith("socks"):
        raise CredentialsError(
            f"{origin} names a {scheme} proxy, which is not supported: use an http:// or https:// proxy instead"
        )
    if scheme not in _PORTS or "://" not in url:
        raise CredentialsError(f"{origin} names a proxy of an unknown kind: it has to begin with http:// or https://")
    if not host:
        raise CredentialsError(f"{origin} names no host: write it as {scheme}://HOST:PORT")
    return url


def ignored_proxy_hint(info: ConnectionInfo, environment: Mapping[str, str]) -> str | None:
    """Return a hint if `HTTPS_PROXY` or `HTTP_PROXY` covers this API server, but opkit does not use the proxy."""
    if hasattr(info, "aiohttp_session") or info.proxy_url or info.trust_env:
        return None
    variable, host, port = _proxy_variable(info.server, environment)
    if variable is None or _is_excluded(host, port, environment):
        return None
    if _is_loopback(host):
        return f"{variable} is ignored for loopback addresses, as in kubectl. Set proxy-url in the kubeconfig instead."
    return (
        f"{variable} is set, but opkit ignores it by default. To use it, set settings.kopf.networking.trust_env = True "
        "in a startup handler, or proxy-url in the kubeconfig."
    )


def proxy_of_environment(server: str, environment: Mapping[str, str]) -> str | None:
    """Return the proxy for a server from `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, in upper or lower case."""
    variable, host, port = _proxy_variable(server, environment)
    # As in Go, loopback addresses are never proxied: they would refer to the proxy's machine.
    if variable is None or _is_loopback(host) or _is_excluded(host, port, environment):
        return None
    url = environment[variable]
    # A bare host is an HTTP proxy.
    return checked_proxy(url if "://" in url else f"http://{url}", f"the variable {variable}")


def _proxy_variable(server: str, environment: Mapping[str, str]) -> tuple[str | None, str, int]:
    """
    Return the name of the environment variable, such as `HTTPS_PROXY`, that sets a proxy for a server URL.

    The name is `None` if no such variable is set. The server's host and port are returned with it.
    """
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
    return any(_no_proxy_entry_matches(entry.strip(), host, port, _address(host)) for entry in entries if entry.strip())


def _no_proxy_entry_matches(
    entry: str, host: str, port: int, address: ipaddress.IPv4Address | ipaddress.IPv6Address | None
) -> bool:
    """Return whether a `NO_PROXY` entry (a domain, IP address or CIDR, with an optional port) matches a host."""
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
    if below.startswith("."):  # subdomains only
        return host.endswith(below)
    return host == below or host.endswith(f".{below}")


def _address(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(host)
    except ValueError:
        return None
