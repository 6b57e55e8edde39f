"""
Make a shared `kubernetes` client safe for `kubernetes.stream`.

For the duration of an exec, attach or port-forward, that module replaces a method of the client with one that opens a
WebSocket. Other handlers' requests would use it too, and two overlapping calls could leave it in place forever.
"""

import threading
from typing import Any

from kubernetes import client


class _ThreadLocalWhileStreaming:
    """Wrap a method so that a replacement by `kubernetes.stream` affects only the thread that made it."""

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, api: SharedApiClient | None, owner: type) -> Any:
        if api is None:
            return getattr(client.ApiClient, self._name)
        replaced = vars(api._streaming).get(self._name) or vars(api).get(self._name)
        return replaced or getattr(super(SharedApiClient, api), self._name)

    def __set__(self, api: SharedApiClient, method: Any) -> None:
        function = getattr(method, "func", method)  # older versions assign a partial
        if str(getattr(function, "__module__", "")).startswith("kubernetes.stream"):
            vars(api._streaming)[self._name] = method
        elif vars(api._streaming).pop(self._name, None) is None:
            vars(api)[self._name] = method  # other replacements, such as for tracing, apply to all threads

    def __delete__(self, api: SharedApiClient) -> None:
        vars(api).pop(self._name, None)


class SharedApiClient(client.ApiClient):
    """Act as a `kubernetes` client that concurrent handlers can pass to `kubernetes.stream`."""

    # Which of these is replaced depends on the library's version.
    call_api = _ThreadLocalWhileStreaming()
    request = _ThreadLocalWhileStreaming()

    def __init__(self, configuration: Any) -> None:
        self._streaming = threading.local()
        super().__init__(configuration)
