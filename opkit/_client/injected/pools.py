"""Create urllib3 connection pools for handlers' API clients, with the operator's TLS, proxy and keepalive settings."""

import socket
import urllib.parse
from collections.abc import Mapping
from typing import Any

import urllib3

from opkit._client.auth.connection_info import (
    ConnectionInfo,
    basic_auth,
    identity_headers,
    tls_context,
    tls_server_name,
    without_userinfo,
)
from opkit._client.injected.configuration import proxy_headers, proxy_of
from opkit._client.transport.http import KEEPALIVE_OPTIONS


def pool_manager(info: ConnectionInfo, **options: Any) -> urllib3.PoolManager:
    """Return a urllib3 pool manager for these credentials. `options` are passed to its connection pools."""
    options["socket_options"] = [(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1), *KEEPALIVE_OPTIONS]
    context = None
    if urllib.parse.urlsplit(info.server).scheme == "https":
        context = options["ssl_context"] = tls_context(info)
        options["cert_reqs"] = context.verify_mode
        if name := tls_server_name(info):
            options["server_hostname"] = name
    if (proxy := proxy_of(info)) is None:
        return urllib3.PoolManager(**options)
    return urllib3.ProxyManager(
        without_userinfo(proxy), proxy_headers=proxy_headers(info), proxy_ssl_context=context, **options
    )


def request_headers(headers: Mapping[str, Any], info: ConnectionInfo) -> Any:
    """Return a request's headers with the operator's authentication and impersonation headers replacing any others."""
    # urllib3 1 does not export this class.
    found = type(urllib3.HTTPResponse().headers)(headers)
    if basic := basic_auth(info.server):
        found["Authorization"] = basic
    identity = identity_headers(info)
    for name, _ in identity:
        found.discard(name)
    for name, value in identity:
        found.add(name, value.encode().decode("latin-1"))  # http.client encodes as Latin-1, and the server reads UTF-8
    return found
