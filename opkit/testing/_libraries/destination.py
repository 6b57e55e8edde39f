"""Decide which requests of a handler's own client go to the simulated cluster, and deliver them."""

import asyncio
import contextlib
import dataclasses
import functools
import os
import random
import threading
import urllib.parse
from collections.abc import Callable, Coroutine, Iterator, Mapping
from typing import Any, Protocol

import yaml

from opkit._apiserver.store import ClusterStore
from opkit._core.timing.clock import time_of_day
from opkit.testing._callers import caller
from opkit.testing._libraries.developer import KUBECONFIG
from opkit.testing._requests.usage import Attributes
from opkit.testing._time.loop import VirtualLoop
lazy from opkit.testing._requests.http import client, messages
lazy from opkit.testing._requests.http.client import Connection
lazy from opkit.testing._requests.http.messages import Request, Response, respond

SERVER = "http://simulated-cluster.invalid"
"""The address of the simulated cluster, as in kubeconfig.yaml."""

# A handler may send requests from several threads of its own.
_one_at_a_time = threading.Lock()


class Process(Protocol):
    """Describe the part of a simulated operator process that its handlers' clients need."""

    @property
    def cluster(self) -> Connection: ...

    @property
    def loop(self) -> VirtualLoop: ...

    def wait[T](self, coroutine: Coroutine[Any, Any, T]) -> T: ...


@dataclasses.dataclass(frozen=True, slots=True)
class Destination:
    """Deliver requests to the simulated cluster, on behalf of the operator process whose code is running."""

    takes_all: bool
    """Whether to take every request, or only those for the simulated cluster and the developer's clusters."""
    process: Callable[[], Process | None]
    """A function that returns the running process, or `None` while the handlers are imported."""
    store: ClusterStore | None = None
    """The cluster that the handlers read while they are imported again. The first import sees an empty one."""
    import_requests: dict[Attributes, str] = dataclasses.field(default_factory=dict)
    """The requests that were sent during an import, each with its source line."""

    def takes(self, url: str) -> bool:
        return self.takes_all or (address := _address(url)) == _address(SERVER) or address in _developers_servers()

    def send_blocking(
        self, method: str, url: str, headers: Mapping[str, str], body: Any, timeout: float | None
    ) -> tuple[Response, Callable[[], bytes]]:
        """
        Send a blocking client's request. Return the response, and a function that waits for the next part of a watch.

        `timeout` limits each wait, in virtual seconds. Raises `OSError` if there is no response.
        """
        request, process = messages.Request(method, url, headers, body), self.process()
        if process is None:
            return _during_import(request, self), bytes
        if not process.loop.can_wait():
            with _one_at_a_time:
                return client.send_now(process.cluster, request), bytes

        async def within_timeout(call: Callable[[], Any]) -> Any:
            async with asyncio.timeout(timeout):
                return await call()

        response = process.wait(within_timeout(lambda: client.send(process.cluster, request)))
        return response, lambda: process.wait(within_timeout(response.read_chunk))

    async def send(
        self, method: str, url: str, headers: Mapping[str, str], body: Any, timeout: float | None
    ) -> Response:
        """Send an async client's request. Raises `OSError` if there is no response."""
        process = self.process()
        if process is None or asyncio.get_running_loop() is not process.loop:  # as under `asyncio.run`
            with _one_at_a_time:
                request = messages.Request(method, url, headers, body)
                if process is None:
                    return _during_import(request, self)
                return client.send_now(process.cluster, request)
        return await client.send(process.cluster, messages.Request(method, url, headers, body), timeout)


_stack: list[Destination] = []


@contextlib.contextmanager
def delivering(destination: Destination) -> Iterator[None]:
    """Deliver the requests of handlers' clients to this destination during a `with` block."""
    _stack.append(destination)
    try:
        yield
    finally:
        _stack.pop()


def reading_during_import(store: ClusterStore | None) -> contextlib.AbstractContextManager[None]:
    """Let the handlers that are imported during a `with` block read from this cluster."""
    return delivering(dataclasses.replace(_stack[-1], store=store))


def current_destination() -> Destination | None:
    return _stack[-1] if _stack else None


def destination_of(url: object) -> Destination | None:
    """Return the simulated destination of a request, or `None` if it goes to the server that its URL names."""
    return next((one for one in _stack[-1:] if one.takes(str(url))), None)


def no_connections(url: object) -> None:
    """Raise `RuntimeError` for a WebSocket request to the simulated cluster."""
    if destination_of(url) is not None:
        raise RuntimeError(
            "the simulated cluster has no exec, attach or port-forward: mock this call, or test against a real server"
        )


def _during_import(request: Request, destination: Destination) -> Response:
    """Respond to a request that is sent before the operator runs. An empty cluster suffices for discovery."""
    if request.attributes is not None:
        destination.import_requests[request.attributes] = caller()
    store = destination.store
    if store is None:
        store = ClusterStore(time_of_day, random.Random(0))
    if (route := request.route(store)) is not None and (verb := request.verb(route)) not in ("get", "list"):
        raise RuntimeError(
            f"can't {verb} {route.endpoint.kind.plural} while the handlers are imported, because the simulated "
            "cluster does not exist yet: move the call to a startup handler"
        )
    return respond(store, request)


def _address(url: str) -> tuple[str | None, int]:
    parts = urllib.parse.urlsplit(url)
    return parts.hostname, parts.port or (443 if parts.scheme in ("https", "wss") else 80)


@functools.cache
def _developers_servers() -> frozenset[tuple[str | None, int]]:
    """Return the addresses of the servers in the developer's kubeconfig, and that of a pod's own cluster."""
    found: set[tuple[str | None, int]] = set()
    with contextlib.suppress(KeyError, ValueError):
        found.add((os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])))
    for path in KUBECONFIG.split(os.pathsep):
        # A client can't use a malformed file either.
        with (
            contextlib.suppress(OSError, ValueError, KeyError, TypeError, yaml.YAMLError),
            open(os.path.expanduser(path), encoding="utf-8") as file,
        ):
            found.update(_address(one["cluster"]["server"]) for one in yaml.safe_load(file)["clusters"])
    return frozenset(found)
