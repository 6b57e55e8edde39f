"""
Create `kubernetes` and pykube clients for handlers, using the operator's credentials.

The clients pick up rotated tokens and certificates, and refresh credentials after a 401. Both libraries are optional
and imported on first use.
"""

from __future__ import annotations

import contextlib
import io
import threading
from collections.abc import Callable
from typing import Any, Protocol

from opkit._client.auth.connection_info import ConnectionInfo, impersonation_headers, tls_server_name
from opkit._client.auth.urls import without_userinfo
from opkit._client.injected.writes import ClientWrite, parse_write
from opkit._client.transport.fence import Fence, is_write
from opkit._client.transport.server_warnings import ServerWarnings
from opkit._core.api.secret_errors import is_secret_path, redacted_response
from opkit.errors import CredentialsError

_PACKAGES = {"kubernetes": "kubernetes", "pykube": "pykube-ng"}


class CredentialSource(Protocol):
    """Provide the operator's current credentials to a handler's `kubernetes` or pykube client."""

    def current(self) -> ConnectionInfo: ...
    def after_rejection(self, rejected: ConnectionInfo) -> ConnectionInfo | None: ...
    def mark_accepted(self) -> None: ...


OnWrite = Callable[[ClientWrite], None]


def make_client(
    library: str,
    source: CredentialSource,
    fence: Fence | None = None,
    on_write: OnWrite = lambda write: None,
    warnings: ServerWarnings | None = None,
) -> Any:
    """
    Return a client of the library (`kubernetes` or `pykube`) for these credentials.

    In the caller's thread, the client runs the leadership check `fence` before each write, and calls `on_write` after
    each write that the server did not reject. Raises `CredentialsError` if the library is not installed.
    """
    makers: dict[str, Callable[[_ClientCredentials, OnWrite], Any]] = {"kubernetes": _kubernetes, "pykube": _pykube}
    credentials = _ClientCredentials(source, fence, warnings or ServerWarnings())
    try:
        return makers[library](credentials, on_write)
    except ImportError as error:
        raise CredentialsError(
            f"a handler takes a {library} client as an argument, but the library is not installed: pip "
            f"install {_PACKAGES[library]}"
        ) from error


class _ClientCredentials:
    """Keep the credentials and certificate files of one `kubernetes` or pykube client up to date. Thread-safe."""

    def __init__(self, source: CredentialSource, fence: Fence | None, warnings: ServerWarnings) -> None:
        self.warnings = warnings
        self._source = source
        self._fence = fence
        self._lock = threading.Lock()
        self.info = info = source.current()
        self.authority = _certificate_file(info.ca_path, info.ca_data)
        self.certificate = _certificate_file(info.certificate_path, info.certificate_data)
        self.key = _certificate_file(info.private_key_path, info.private_key_data)
        self.reconnect: Callable[[ConnectionInfo], object] = lambda info: None
        """
        A callback that replaces the client's urllib3 connection pools, so that new connections use new certificates.
        """

    def refresh(self, info: ConnectionInfo | None = None) -> ConnectionInfo:
        """Return the current credentials, updating the client's certificate files if they changed."""
        newest = info or self._source.current()
        with self._lock:
            if newest is not self.info:
                _rewrite_certificate_file(self.authority, newest.ca_path, newest.ca_data)
                _rewrite_certificate_file(self.certificate, newest.certificate_path, newest.certificate_data)
                _rewrite_certificate_file(self.key, newest.private_key_path, newest.private_key_data)
                self.info = newest
                # If the new certificates are invalid, the operator logs it and keeps its session as well.
                with contextlib.suppress(OSError, ValueError):
                    self.reconnect(newest)
        return newest

    def send(self, method: str, send: Callable[[ConnectionInfo], Any], is_rejected: Callable[[Any], bool]) -> Any:
        """
        Send a request, and resend it once after a 401 if there are new credentials.

        Raises `ApiError` for a write if this operator replica may no longer be the leader.
        """

        def checked(info: ConnectionInfo) -> Any:
            if self._fence is not None and is_write(method):
                self._fence()
            return send(info)

        used = self.refresh()
        response = checked(used)
        if is_rejected(response) and (newer := self._source.after_rejection(used)) is not None:
            response = checked(self.refresh(newer))
            if not is_rejected(response):
                self._source.mark_accepted()
        return response


def _send_and_report_write(
    write: ClientWrite | None,
    on_write: OnWrite,
    send: Callable[[], Any],
    status_of: Callable[[Any], int],
    content_of: Callable[[Any], str | bytes],
) -> Any:
    """
    Call `send` and return its response. If the request is a write that the server does not reject, call `on_write`.
    """
    if write is None:
        return send()
    status = 0
    try:
        response = send()
        if 200 <= (status := status_of(response)) < 300:
            write.confirm(content_of(response))
        return response
    finally:
        if not 300 <= status < 500:
            on_write(write)


def _kubernetes(credentials: _ClientCredentials, on_write: OnWrite) -> Any:
    from kubernetes import client

    from opkit._client.injected import pools
    from opkit._client.injected.streams import SharedApiClient

    info = credentials.info
    configuration: Any = client.Configuration()
    configuration.host = without_userinfo(info.server)
    configuration.retries = _retries()
    # The rest of the configuration is for `kubernetes.stream`, which makes its own connections.
    configuration.verify_ssl = not info.insecure
    configuration.ssl_ca_cert = credentials.authority
    configuration.tls_server_name = tls_server_name(info)
    proxy = pools.proxy_of(info)
    configuration.proxy, configuration.no_proxy = proxy and without_userinfo(proxy), None
    configuration.proxy_headers = pools.proxy_headers(info) or None

    def set_token(shown: Any) -> None:
        newest = credentials.refresh()
        if header := None if impersonation_headers(newest) else newest.as_http_headers().get("Authorization"):
            shown.api_key["authorization"] = shown.api_key["BearerToken"] = header

    # `kubernetes.stream` can't impersonate. With the credentials, it would have more permissions than the operator.
    if not impersonation_headers(info):
        configuration.cert_file, configuration.key_file = credentials.certificate, credentials.key
    set_token(configuration)
    configuration.refresh_api_key_hook = set_token
    api = SharedApiClient(configuration)
    rest: Any = api.rest_client
    plain = rest.request

    def reconnect(info: ConnectionInfo) -> None:
        size = configuration.connection_pool_maxsize or 4
        old, rest.pool_manager = rest.pool_manager, pools.pool_manager(info, retries=_retries(), maxsize=size)
        old.clear()

    def request(method: str, url: str, *arguments: Any, **options: Any) -> Any:
        def send(info: ConnectionInfo) -> Any:
            headers = pools.request_headers(options.get("headers") or {}, info)
            try:
                return plain(method, url, *arguments, **{**options, "headers": headers})
            except client.ApiException as error:
                return error

        # Older versions of the library pass the query separately.
        write = parse_write(configuration.host, method, url, options.get("body"), options.get("query_params") or ())
        response = _send_and_report_write(
            write,
            on_write,
            lambda: credentials.send(method, send, lambda response: response.status == 401),
            lambda response: response.status or 0,
            _kubernetes_content,
        )
        credentials.warnings.log(_kubernetes_warnings(response))
        if response.status >= 400 and is_secret_path(url):
            _redact_kubernetes(response, options.get("body"))
        if isinstance(response, client.ApiException):
            raise response
        return response

    rest.request = request
    credentials.reconnect = reconnect
    reconnect(info)
    return api


def _retries() -> Any:
    """Return urllib3's default retry policy, except that a write with an unknown outcome is not sent again."""
    from urllib3 import Retry

    # A second DELETE can remove a replacement, and a second PUT conflicts with the first.
    writes = {"DELETE", "PUT"}

    class Policy(Retry):
        def is_retry(self, method: str, status_code: int, has_retry_after: bool = False) -> bool:
            is_throttled = method in writes and status_code == 429
            return super().is_retry("GET" if is_throttled else method, status_code, has_retry_after)

    return Policy(Retry.DEFAULT.total, allowed_methods=Retry.DEFAULT_ALLOWED_METHODS - writes)


def _kubernetes_warnings(response: Any) -> list[str]:
    """
    Return the `Warning` headers of a `kubernetes` client response, whose structure differs between library versions.
    """
    response = getattr(response, "response", None) or getattr(response, "urllib3_response", None) or response
    return [(response.headers or {}).get("Warning", "")]


def _kubernetes_content(response: Any) -> str | bytes:
    """Return the body of a `kubernetes` client response, leaving the body readable for the handler."""
    if hasattr(response, "response"):
        _replace_body(response, response.read())
    elif hasattr(response, "release_conn"):
        # Older versions of the library return urllib3's own response if it is not preloaded.
        response.read = io.BytesIO(response.data).read
    content: str | bytes = response.data
    return content


def _redact_kubernetes(response: Any, payload: Any) -> None:
    """
    Remove Secret data from the error response of a `kubernetes` client.

    `response` is an `ApiException` or, in newer versions of the library, an unread response.
    """
    if hasattr(response, "body"):
        text = redacted_response(response.body or "", payload)
        response.body = text.encode() if isinstance(response.body, bytes) else text
    else:
        _replace_body(response, redacted_response(response.read(), payload).encode())


def _replace_body(response: Any, body: bytes) -> None:
    import urllib3

    headers = response.response.headers.copy()
    for name in ("Content-Length", "Content-Encoding", "Transfer-Encoding"):
        headers.discard(name)
    response.data = body
    response.response = urllib3.HTTPResponse(
        io.BytesIO(body), headers, response.status, reason=response.reason, preload_content=False
    )


def _pykube(credentials: _ClientCredentials, on_write: OnWrite) -> Any:
    import pykube
    from pykube.http import KubernetesHTTPAdapter

    from opkit._client.injected import pools

    class Adapter(KubernetesHTTPAdapter):  # type: ignore[misc]  # pykube has no types
        """Send pykube's requests with the operator's current credentials and connection settings."""

        poolmanager: Any

        def reconnect(self, info: ConnectionInfo) -> None:
            old, self.poolmanager = self.poolmanager, pools.pool_manager(info, maxsize=self._pool_maxsize)
            old.clear()

        def get_connection(self, url: str, proxies: Any = None) -> Any:
            return self.poolmanager.connection_from_url(url)

        def get_connection_with_tls_context(self, request: Any, *arguments: Any, **options: Any) -> Any:
            return self.get_connection(request.url)

        def cert_verify(self, *arguments: Any) -> None:
            """Skip the certificate setup of `requests`, because the pool's TLS context already has the certificates."""

        def send(self, request: Any, **options: Any) -> Any:
            def send(info: ConnectionInfo) -> Any:
                again = request.copy()
                again.headers = pools.request_headers(again.headers, info)
                return super(Adapter, self).send(again, **options)

            response = _send_and_report_write(
                parse_write(info.server, request.method, request.url, request.body),
                on_write,
                lambda: credentials.send(request.method, send, lambda response: response.status_code == 401),
                lambda response: response.status_code,
                lambda response: response.content,
            )
            credentials.warnings.log([response.headers.get("Warning", "")])
            if response.status_code >= 400 and is_secret_path(request.url):
                # requests has no public way to replace the body from which pykube builds its error.
                response._content = redacted_response(response.content, request.body).encode()
            return response

    info = credentials.info
    user: dict[str, Any] = {}
    if info.token:
        user["token"] = info.token
    elif info.username:
        user["username"], user["password"] = info.username, info.password
    if credentials.certificate and credentials.key:
        user["client-certificate"], user["client-key"] = credentials.certificate, credentials.key
    cluster: dict[str, Any] = {"server": without_userinfo(info.server)}
    if info.insecure:
        cluster["insecure-skip-tls-verify"] = True
    elif credentials.authority:
        cluster["certificate-authority"] = credentials.authority
    context = {"cluster": "self", "user": "self", "namespace": info.default_namespace or "default"}
    config = pykube.KubeConfig(
        {
            "current-context": "self",
            "clusters": [{"name": "self", "cluster": cluster}],
            "users": [{"name": "self", "user": user}],
            "contexts": [{"name": "self", "context": context}],
        }
    )
    adapter = Adapter(config)
    api = pykube.HTTPClient(config, http_adapter=adapter)
    # The operator's connection has already taken what it should from the environment.
    api.session.trust_env = False
    if proxy := pools.proxy_of(info):
        api.session.proxies = {"http": proxy, "https": proxy}
    credentials.reconnect = adapter.reconnect
    adapter.reconnect(info)
    return api


def _certificate_file(path: Any, data: str | bytes | None) -> str | None:
    """Return `path`, or else write `data` to a private temporary file and return its path."""
    if path:
        return str(path)
    if not data:
        return None
    import atexit
    import os
    import tempfile

    handle, name = tempfile.mkstemp(prefix="opkit-", suffix=".pem")  # made with mode 0600
    with os.fdopen(handle, "wb") as file:
        file.write(_decode_pem(data))
    atexit.register(_remove, name)
    return name


def _rewrite_certificate_file(name: str | None, path: Any, data: str | bytes | None) -> None:
    """Atomically replace a temporary certificate file. Files that the user provided are not touched."""
    import os
    import tempfile

    if name is None or path or not data:
        return
    handle, fresh = tempfile.mkstemp(prefix="opkit-", suffix=".pem", dir=os.path.dirname(name))
    with os.fdopen(handle, "wb") as file:
        file.write(_decode_pem(data))
    os.replace(fresh, name)


def _decode_pem(data: str | bytes) -> bytes:
    import base64

    raw = data.encode() if isinstance(data, str) else data
    return raw if b"-----BEGIN" in raw else base64.b64decode(raw)


def _remove(name: str) -> None:
    import os

    with contextlib.suppress(FileNotFoundError):
        os.unlink(name)
