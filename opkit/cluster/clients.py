"""
Clients: other libraries' API clients for handlers that are annotated with them, with the operator's own credentials.

Takes the credentials that kopf holds; gives a ready client, which follows them: a token or certificate that rotates
reaches the client that a handler has, and what the server refuses is asked for again. The libraries are extras,
imported when first asked for.
"""

from __future__ import annotations

import contextlib
import io
import threading
import urllib.parse
from collections.abc import Callable, MutableMapping
from typing import TYPE_CHECKING, Any, Protocol

from opkit.cluster.client_writes import ClientWrite, parse_write
from opkit.cluster.fence import Fence, is_write
from opkit.cluster.secret_errors import is_secret_path, redacted_response
from opkit.errors import CredentialsError

if TYPE_CHECKING:
    from opkit.cluster.credentials.connection_info import ConnectionInfo


class LiveCredentials(Protocol):
    """Credentials that change; see `opkit.cluster.sessions`."""

    def current(self) -> ConnectionInfo: ...
    def after_refusal(self, refused: ConnectionInfo) -> ConnectionInfo | None: ...
    def helped(self) -> None: ...


OnWrite = Callable[[ClientWrite], None]


def make_client(
    library: str, source: LiveCredentials, fence: Fence | None = None, on_write: OnWrite = lambda write: None
) -> Any:
    """
    Return a client of the library (`kubernetes` or `pykube`) for these credentials.

    It calls `fence` before each write, and `on_write` after each one that the server did not reject, in the caller's
    thread. Raises `CredentialsError` if the library is not installed.
    """
    makers: dict[str, Callable[[_Followed, OnWrite], Any]] = {"kubernetes": _kubernetes, "pykube": _pykube}
    followed = _Followed(source, fence)
    try:
        return makers[library](followed, on_write)
    except ImportError as error:
        raise CredentialsError(
            f"a handler asks for a {library} client, which is not installed: pip install 'opkit-k8s[{library}]'"
        ) from error


class _Followed:
    """The credentials of one client, with the files that it reads them from; used from any thread."""

    def __init__(self, source: LiveCredentials, fence: Fence | None = None) -> None:
        self._source = source
        self._fence = fence
        self._lock = threading.Lock()
        self.info = info = source.current()
        self.authority = _file(info.ca_path, info.ca_data)
        self.certificate = _file(info.certificate_path, info.certificate_data)
        self.key = _file(info.private_key_path, info.private_key_data)
        # How to forget the connections that were made with an old certificate.
        self.forget: Callable[[], object] = lambda: None

    def follow(self, info: ConnectionInfo | None = None) -> ConnectionInfo:
        """The credentials of this moment. Certificates are put where the client reads them."""
        newest = info or self._source.current()
        with self._lock:
            if newest is not self.info:
                _rewrite(self.authority, newest.ca_path, newest.ca_data)
                _rewrite(self.certificate, newest.certificate_path, newest.certificate_data)
                _rewrite(self.key, newest.private_key_path, newest.private_key_data)
                self.info = newest
                # Open connections keep their certificate, while a token is sent with each request.
                if newest.certificate_path or newest.certificate_data:
                    self.forget()
        return newest

    def sent(self, method: str, send: Callable[[ConnectionInfo], Any], is_refused: Callable[[Any], bool]) -> Any:
        """
        The answer to what `send` sends; sent once more if the server wants other credentials, and there are some.

        Raises `ApiError` for what must not be sent at this moment.
        """

        def checked(info: ConnectionInfo) -> Any:
            if self._fence is not None and is_write(method):
                self._fence()
            return send(info)

        used = self.follow()
        answer = checked(used)
        if is_refused(answer) and (newer := self._source.after_refusal(used)) is not None:
            answer = checked(self.follow(newer))
            if not is_refused(answer):
                self._source.helped()
        return answer


def _reported(
    write: ClientWrite | None,
    on_write: OnWrite,
    send: Callable[[], Any],
    status_of: Callable[[Any], int],
    content_of: Callable[[Any], str | bytes],
) -> Any:
    """Send a request and return its response. Report a write, unless the server rejects it."""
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


def _kubernetes(followed: _Followed, on_write: OnWrite) -> Any:
    from kubernetes import client

    info = followed.info
    configuration: Any = client.Configuration()
    configuration.host = _server(info)
    configuration.retries = _retries()
    configuration.verify_ssl = not info.insecure
    configuration.ssl_ca_cert = followed.authority
    configuration.cert_file = followed.certificate
    configuration.key_file = followed.key
    if info.username and not info.token:
        configuration.username, configuration.password = info.username, info.password
    if info.proxy_url:
        configuration.proxy = info.proxy_url

    def show_token(shown: Any) -> None:
        if header := _authorization(followed.follow()):
            shown.api_key["authorization"] = shown.api_key["BearerToken"] = header

    show_token(configuration)
    # Asked before each request: for what makes connections of its own, as `kubernetes.stream` does.
    configuration.refresh_api_key_hook = show_token
    api = client.ApiClient(configuration)
    rest: Any = api.rest_client
    plain = rest.request

    def request(method: str, url: str, *arguments: Any, **options: Any) -> Any:
        def send(info: ConnectionInfo) -> Any:
            headers = dict(options.get("headers") or {})
            _authorize(headers, info)
            try:
                return plain(method, url, *arguments, **{**options, "headers": headers})
            except client.ApiException as error:
                return error

        # Older versions of the library pass the query separately.
        write = parse_write(configuration.host, method, url, options.get("body"), options.get("query_params") or ())
        answer = _reported(
            write,
            on_write,
            lambda: followed.sent(method, send, lambda answer: answer.status == 401),
            lambda answer: answer.status or 0,
            _kubernetes_content,
        )
        if answer.status >= 400 and is_secret_path(url):
            _redact_kubernetes(answer, options.get("body"))
        if isinstance(answer, client.ApiException):
            raise answer
        return answer

    rest.request = request
    followed.forget = rest.pool_manager.clear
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


def _kubernetes_content(answer: Any) -> str | bytes:
    """Return the body of a response, which the caller can then still read."""
    if hasattr(answer, "response"):
        _replace_body(answer, answer.read())
    elif hasattr(answer, "release_conn"):
        # Older versions of the library return urllib3's own response if it is not preloaded.
        answer.read = io.BytesIO(answer.data).read
    content: str | bytes = answer.data
    return content


def _redact_kubernetes(answer: Any, payload: Any) -> None:
    """Redact a failure, which is an exception in older versions of the library and an unread response in newer ones."""
    if hasattr(answer, "body"):
        text = redacted_response(answer.body or "", payload)
        answer.body = text.encode() if isinstance(answer.body, bytes) else text
    else:
        _replace_body(answer, redacted_response(answer.read(), payload).encode())


def _replace_body(answer: Any, body: bytes) -> None:
    import urllib3

    headers = answer.response.headers.copy()
    for name in ("Content-Length", "Content-Encoding", "Transfer-Encoding"):
        headers.discard(name)
    answer.data = body
    answer.response = urllib3.HTTPResponse(
        io.BytesIO(body), headers, answer.status, reason=answer.reason, preload_content=False
    )


def _server(info: ConnectionInfo) -> str:
    """Return the server's URL without user and password, because the libraries quote it in their errors."""
    parts = urllib.parse.urlsplit(info.server)
    return parts._replace(netloc=parts.netloc.rpartition("@")[2]).geturl()


def _pykube(followed: _Followed, on_write: OnWrite) -> Any:
    import pykube
    from pykube.http import KubernetesHTTPAdapter

    class Adapter(KubernetesHTTPAdapter):  # type: ignore[misc]  # pykube has no types
        """pykube's own, with the credentials of this moment."""

        def send(self, request: Any, **options: Any) -> Any:
            def send(info: ConnectionInfo) -> Any:
                again = request.copy()
                _authorize(again.headers, info)
                return super(Adapter, self).send(again, **options)

            response = _reported(
                parse_write(info.server, request.method, request.url, request.body),
                on_write,
                lambda: followed.sent(request.method, send, lambda answer: answer.status_code == 401),
                lambda answer: answer.status_code,
                lambda answer: answer.content,
            )
            if response.status_code >= 400 and is_secret_path(request.url):
                # requests has no public way to replace the body from which pykube builds its error.
                response._content = redacted_response(response.content, request.body).encode()
            return response

    info = followed.info
    user: dict[str, Any] = {}
    if info.token:
        user["token"] = info.token
    elif info.username:
        user["username"], user["password"] = info.username, info.password
    if followed.certificate and followed.key:
        user["client-certificate"], user["client-key"] = followed.certificate, followed.key
    cluster: dict[str, Any] = {"server": _server(info)}
    if info.insecure:
        cluster["insecure-skip-tls-verify"] = True
    elif followed.authority:
        cluster["certificate-authority"] = followed.authority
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
    if (url := urllib.parse.urlsplit(info.server)).password is not None:
        api.session.auth = urllib.parse.unquote(url.username or ""), urllib.parse.unquote(url.password)
    if info.proxy_url:
        api.session.proxies = {"http": info.proxy_url, "https": info.proxy_url}
        api.session.trust_env = False  # the environment's would win
    followed.forget = adapter.poolmanager.clear
    return api


def _authorization(info: ConnectionInfo) -> str | None:
    return f"{info.scheme or 'Bearer'} {info.token}" if info.token else None


def _authorize(headers: MutableMapping[str, Any], info: ConnectionInfo) -> None:
    """Put the token into the headers of a request, in the place of another one."""
    header = _authorization(info)
    if header is None:
        return
    for name in [name for name in headers if name.lower() == "authorization"]:
        del headers[name]
    headers["authorization"] = header


def _file(path: Any, data: str | bytes | None) -> str | None:
    """The path of a file that holds this; data is written to one that only this user can read."""
    if path:
        return str(path)
    if not data:
        return None
    import atexit
    import os
    import tempfile

    handle, name = tempfile.mkstemp(prefix="opkit-", suffix=".pem")  # made with mode 0600
    with os.fdopen(handle, "wb") as file:
        file.write(_decoded(data))
    atexit.register(_remove, name)
    return name


def _rewrite(name: str | None, path: Any, data: str | bytes | None) -> None:
    """Put other data into the file that a client reads; a file of the user's own changes by itself."""
    import os
    import tempfile

    if name is None or path or not data:
        return
    handle, fresh = tempfile.mkstemp(prefix="opkit-", suffix=".pem", dir=os.path.dirname(name))
    with os.fdopen(handle, "wb") as file:
        file.write(_decoded(data))
    os.replace(fresh, name)


def _decoded(data: str | bytes) -> bytes:
    import base64

    raw = data.encode() if isinstance(data, str) else data
    return raw if b"-----BEGIN" in raw else base64.b64decode(raw)


def _remove(name: str) -> None:
    import os

    with contextlib.suppress(FileNotFoundError):
        os.unlink(name)
