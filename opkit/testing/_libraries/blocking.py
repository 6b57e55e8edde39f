"""Pass the requests of the `kubernetes` and pykube libraries, which use urllib3, to the simulated cluster."""

import io
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import urllib3
lazy import requests

from opkit.testing._libraries.destination import Destination, destination_of
lazy from opkit.testing._requests.http.messages import Response


def redirected(pools: Any) -> Any:
    """Wrap the connection pools of a `kubernetes` client, unless a test has replaced them."""
    return _Pools(pools) if isinstance(pools, urllib3.PoolManager) else pools


class _Pools:
    """Stand in for a `urllib3.PoolManager`, which still sends the requests for other servers."""

    def __init__(self, real: urllib3.PoolManager) -> None:
        self._real = real

    def __getattr__(self, name: str) -> Any:
        return getattr(self._real, name)

    def request(self, method: str, url: str, **options: Any) -> Any:
        destination = destination_of(url)
        return (self._real if destination is None else _SimulatedPools(destination)).request(method, url, **options)


class _SimulatedPools(urllib3.PoolManager):
    """Encode requests as urllib3 does, and send each of them once."""

    def __init__(self, destination: Destination) -> None:
        super().__init__()
        self._destination = destination

    def urlopen(self, method: str, url: str, **options: Any) -> Any:  # type: ignore[override]  # only keywords
        timeout = options.get("timeout")
        seconds = None if timeout is None else _seconds(timeout.total) or _seconds(timeout.clone().read_timeout)
        try:
            response = _send(self._destination, method, url, options.get("headers") or {}, options.get("body"), seconds)
        except OSError as error:
            raise _urllib3_error(error, url) from error
        if options.get("preload_content", True):
            response.read(cache_content=True)
        return response


def pykube_send(original: Callable[..., Any]) -> Callable[..., Any]:
    """Return a replacement for the `send` method of pykube's `requests` adapter."""

    def send(adapter: Any, request: Any, **options: Any) -> Any:
        if (destination := destination_of(request.url)) is None:
            return original(adapter, request, **options)
        timeout = options.get("timeout")
        seconds = _seconds(timeout[1] if isinstance(timeout, tuple) else timeout)
        try:
            response = _send(destination, request.method, request.url, request.headers, request.body, seconds)
        except TimeoutError as error:
            raise requests.ReadTimeout("the request timed out", request=request) from error
        except OSError as error:
            raise requests.ConnectionError(error, request=request) from error
        return adapter.build_response(request, response)

    return send


def _seconds(timeout: object) -> float | None:
    return timeout if isinstance(timeout, int | float) else None


def _urllib3_error(error: OSError, url: str) -> Exception:
    if isinstance(error, TimeoutError):
        return urllib3.exceptions.ReadTimeoutError(urllib3.connection_from_url(url), url, "Read timed out.")
    return urllib3.exceptions.ProtocolError("Connection aborted.", error)


def _send(
    destination: Destination, method: str, url: str, headers: Mapping[str, str], body: Any, timeout: float | None
) -> urllib3.HTTPResponse:
    response, read_chunk = destination.send_blocking(method, url, headers, body, timeout)
    options: dict[str, Any] = {"status": response.status, "reason": response.reason, "preload_content": False}
    options["headers"] = list(response.headers.items())
    if response.watch is None:
        return urllib3.HTTPResponse(io.BytesIO(response.body), **options)
    return _Watch(response, read_chunk, url, **options)


class _Watch(urllib3.HTTPResponse):
    """Return the events of a watch as they arrive."""

    def __init__(self, response: Response, read_chunk: Callable[[], bytes], url: str, **options: Any) -> None:
        self._response, self._read_chunk, self._url = response, read_chunk, url
        super().__init__(io.BytesIO(), **options)

    def stream(self, *arguments: Any, **options: Any) -> Any:
        return self._chunks()

    read_chunked = stream

    def read(self, *arguments: Any, **options: Any) -> bytes:
        return b"".join(self._chunks())

    def _chunks(self) -> Iterator[bytes]:
        try:
            yield from iter(self._read_chunk, b"")
        except OSError as error:
            raise _urllib3_error(error, self._url) from error
        finally:
            self._response.close()

    def close(self) -> None:
        self._response.close()
        super().close()
