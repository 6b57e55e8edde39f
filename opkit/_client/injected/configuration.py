"""Fill in the `Configuration` of `kubernetes` or an async library, whose fields have the same names."""

import urllib.parse
import urllib.request
from typing import Any

from opkit._client.auth.connection_info import (
    ConnectionInfo,
    basic_auth,
    impersonation_headers,
    tls_server_name,
    without_userinfo,
)
from opkit._client.injected.credentials import ClientCredentials


def configure(configuration: Any, credentials: ClientCredentials) -> None:
    """Set what a library needs to make its own connections, as it does for exec, attach and port-forward."""
    info = credentials.info
    configuration.host = without_userinfo(info.server)
    configuration.verify_ssl = not info.insecure
    configuration.ssl_ca_cert = credentials.authority
    configuration.tls_server_name = tls_server_name(info)
    proxy = proxy_of(info)
    configuration.proxy = proxy and without_userinfo(proxy)
    configuration.proxy_headers = proxy_headers(info) or None
    # Such connections can't impersonate. With the credentials, they would have more permissions than the operator.
    if not impersonation_headers(info):
        configuration.cert_file, configuration.key_file = credentials.certificate, credentials.key
    set_token(configuration, info)


def set_token(configuration: Any, info: ConnectionInfo) -> None:
    """Put the `Authorization` header into a configuration, unless the credentials impersonate."""
    if header := None if impersonation_headers(info) else info.as_http_headers().get("Authorization"):
        configuration.api_key["authorization"] = configuration.api_key["BearerToken"] = header


def proxy_of(info: ConnectionInfo) -> str | None:
    """Return the URL of the proxy that the operator uses, if any."""
    if info.proxy_url or not info.trust_env:
        return info.proxy_url or None
    # The credentials of a login handler can leave the choice to aiohttp, which uses these functions.
    parts = urllib.parse.urlsplit(info.server)
    return None if urllib.request.proxy_bypass(parts.hostname or "") else urllib.request.getproxies().get(parts.scheme)


def proxy_headers(info: ConnectionInfo) -> dict[str, str]:
    """Return the header that authenticates to the proxy, if its URL has a user name."""
    basic = basic_auth(proxy_of(info) or "")
    return {"proxy-authorization": basic} if basic else {}
