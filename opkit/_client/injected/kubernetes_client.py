"""Create the `kubernetes` client that handlers receive."""

import io
import threading
from typing import Any

import urllib3
from kubernetes import client
from urllib3 import Retry
from urllib3.exceptions import ReadTimeoutError

from opkit._client.auth.connection_info import ConnectionInfo
from opkit._client.injected import pools
from opkit._client.injected.configuration import configure, set_token
from opkit._client.injected.credentials import ClientCredentials
from opkit._client.injected.writes import OnWrite, parse_write, send_and_report_write
from opkit._core.api.secret_errors import is_secret_path, redacted_response
from opkit._crd.library_objects import is_typed_model
from opkit._crd.objects import as_json


def new_configuration(credentials: ClientCredentials) -> Any:
    configuration: Any = client.Configuration()
    configure(configuration, credentials)
    configuration.no_proxy = None
    configuration.retries = _retries()
    configuration.refresh_api_key_hook = lambda copy: set_token(copy, credentials.refresh())
    return configuration


def new_client(credentials: ClientCredentials, on_write: OnWrite) -> Any:
    """Return a `kubernetes.client.ApiClient` that sends its requests with the operator's connection settings."""
    configuration = new_configuration(credentials)
    api = _SharedApiClient(configuration)
    rest: Any = api.rest_client
    plain = rest.request
    plain_sanitize: Any = api.sanitize_for_serialization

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
        response = send_and_report_write(
            write,
            on_write,
            lambda: credentials.send(method, url, send, lambda response: response.status == 401),
            lambda response: response.status or 0,
            _content,
        )
        credentials.warnings.log(_warnings(response))
        if response.status >= 400 and is_secret_path(url):
            _redact(response, options.get("body"))
        if isinstance(response, client.ApiException):
            raise response
        return response

    def sanitize(value: Any) -> Any:
        # The library would drop the fields that a model from `cluster.get` has beyond those of its class.
        return as_json(value) if is_typed_model(type(value)) else plain_sanitize(value)

    rest.request = request
    vars(api)["sanitize_for_serialization"] = sanitize
    credentials.reconnect = reconnect
    reconnect(credentials.info)
    return api


def _retries() -> Any:
    """Return urllib3's default retry policy, but resend no timed-out request and no write with an unknown outcome."""
    # A second DELETE can remove a replacement, and a second PUT conflicts with the first.
    writes = {"DELETE", "PUT"}

    class Policy(Retry):
        def is_retry(self, method: str, status_code: int, has_retry_after: bool = False) -> bool:
            is_throttled = method in writes and status_code == 429
            return super().is_retry("GET" if is_throttled else method, status_code, has_retry_after)

        def increment(self, *arguments: Any, **options: Any) -> Any:
            if isinstance(error := options.get("error"), ReadTimeoutError):
                raise error
            return super().increment(*arguments, **options)

    return Policy(Retry.DEFAULT.total, allowed_methods=Retry.DEFAULT_ALLOWED_METHODS - writes)


def _warnings(response: Any) -> list[str]:
    """Return the `Warning` headers of a response, whose structure differs between library versions."""
    response = getattr(response, "response", None) or getattr(response, "urllib3_response", None) or response
    return [(response.headers or {}).get("Warning", "")]


def _content(response: Any) -> str | bytes:
    """Return the body of a `kubernetes` client response, leaving the body readable for the handler."""
    if hasattr(response, "response"):
        _replace_body(response, response.read())
    elif hasattr(response, "release_conn"):
        # Older versions of the library return urllib3's own response if it is not preloaded.
        response.read = io.BytesIO(response.data).read
    content: str | bytes = response.data
    return content


def _redact(response: Any, payload: Any) -> None:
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
    headers = response.response.headers.copy()
    for name in ("Content-Length", "Content-Encoding", "Transfer-Encoding"):
        headers.discard(name)
    response.data = body
    response.response = urllib3.HTTPResponse(
        io.BytesIO(body), headers, response.status, reason=response.reason, preload_content=False
    )


class _ThreadLocalWhileStreaming:
    """Wrap a method so that a replacement by `kubernetes.stream` affects only the thread that made it."""

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, api: _SharedApiClient | None, owner: type) -> Any:
        if api is None:
            return getattr(client.ApiClient, self._name)
        replaced = vars(api._streaming).get(self._name) or vars(api).get(self._name)
        return replaced or getattr(super(_SharedApiClient, api), self._name)

    def __set__(self, api: _SharedApiClient, method: Any) -> None:
        function = getattr(method, "func", method)  # older versions assign a partial
        if str(getattr(function, "__module__", "")).startswith("kubernetes.stream"):
            vars(api._streaming)[self._name] = method
        elif vars(api._streaming).pop(self._name, None) is None:
            vars(api)[self._name] = method  # other replacements, such as for tracing, apply to all threads

    def __delete__(self, api: _SharedApiClient) -> None:
        vars(api).pop(self._name, None)


class _SharedApiClient(client.ApiClient):
    """
    Act as a `kubernetes` client that concurrent handlers can pass to `kubernetes.stream`.

    During an exec, attach or port-forward, that module replaces a method of the client with one that opens a WebSocket.
    Other handlers' requests would use it too, and two overlapping calls could leave it in place forever.
    """

    # Which of these is replaced depends on the library's version.
    call_api = _ThreadLocalWhileStreaming()
    request = _ThreadLocalWhileStreaming()

    def __init__(self, configuration: Any) -> None:
        self._streaming = threading.local()
        super().__init__(configuration)
