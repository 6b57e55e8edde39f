"""
The wire: one process's connection to the API server of a town.

`opkit._core.api.protocol.Cluster` for the operator in that process. Requests and answers travel by the ways of its pod;
what a watch tells arrives later too, and in order. Both ends hold only what has come to them.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import functools
from collections.abc import AsyncGenerator, Callable, Iterator
from typing import Any, Protocol, TypeVar

from opkit._apiserver import topology
from opkit._apiserver.cluster import bookmark
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.storage.watchers import Selection, Watcher
from opkit._apiserver.store import Store
from opkit._apiserver.wakeup import Wakeup
from opkit._core.api.body import identity
from opkit._core.api.protocol import Batch, Topology
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._runtime.handlers.run import current_run
from opkit.errors import ApiError
from opkit.testing._guesses import Guesses
from opkit.testing._process import Connection
from opkit.testing._replicas.api_server import ApiServer, Feed, Request
from opkit.testing._replicas.network import Way
from opkit.testing._usage import REQUESTS

_T = TypeVar("_T")

# Seconds after which the real client gives up a request.
_PATIENCE = 300.0


_READS = frozenset({"get", "list", "watch", "discover"})

OnWrite = Callable[[str, str, str | None, Any], None]
"""Takes the verb, the plural, the object (UID) whose handler has sent it, if one has, and the answer."""


class Pod(Protocol):
    """Where the process runs."""

    requests: Way
    replies: Way

    def receive(self, callback: Callable[[], None]) -> None:
        """Something has arrived: call back in the process, as soon as that runs."""


class Wire(Connection):
    """The connection. A request that is cancelled is taken back, if it is not there yet."""

    def __init__(self, store: Store, guesses: Guesses, server: ApiServer, pod: Pod, on_write: OnWrite) -> None:
        """`on_write` is told of each write when the server has carried it out."""
        super().__init__(store, guesses)
        self._server = server
        self._pod = pod
        self._on_write = on_write

    def _reply(self, callback: Callable[[], None]) -> None:
        """Called by the server: something is on its way to this process."""
        self._pod.replies.send(functools.partial(self._arrive, callback))

    def _arrive(self, callback: Callable[[], None]) -> None:
        if not self.is_cut:
            self._pod.receive(callback)

    # Requests.

    async def _request(
        self,
        verb: str,
        resource: Resource,
        subresource: str | None,
        request: Callable[[Endpoint], _T],
        within: float = _PATIENCE,
    ) -> _T:
        self.check()
        if verb != "discover":  # which needs no RBAC permission
            REQUESTS.note(verb, resource, subresource)
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[_T] = loop.create_future()
        if verb not in _READS:
            request = self._told(verb, request)
        sent = Request(
            verb,
            resource,
            subresource,
            carry_out=lambda fault: self._answer(fault, resource, request),
            reply=lambda result: self._reply(functools.partial(_settle, answer, result)),
        )
        self._pod.requests.send(functools.partial(self._server.receive, sent))
        patience = loop.call_later(within, _settle, answer, ApiError.of(0, message="there was no answer"))
        try:
            return await answer
        finally:
            patience.cancel()
            if not self.is_cut:  # a process that is killed has no time to take anything back
                sent.closed = self._server.now

    def _told(self, verb: str, request: Callable[[Endpoint], _T]) -> Callable[[Endpoint], _T]:
        """The same write, told when it is carried out."""
        run = current_run.get()
        sent_for = identity(run.raw) if run is not None else None

        def carry_out(endpoint: Endpoint) -> _T:
            answer = request(endpoint)
            self._on_write(verb, endpoint.kind.plural, sent_for, answer)
            return answer

        return carry_out

    # Watches.

    async def _changes(
        self, resource: Resource, selection: Selection, version: int, patience: float | None
    ) -> AsyncGenerator[Batch, None]:
        with self._feed() as (inbox, feed):

            def request(endpoint: Endpoint) -> Endpoint:
                def pump() -> None:
                    if seen := watcher.drain():
                        feed.tell(seen)
                    if watcher.is_closed:
                        feed.end()

                watcher = self.store.watch(endpoint, selection, version, pump)
                feed.open([watcher])
                pump()
                self._server.keep_alive(feed, lambda: feed.tell(self.store.version))
                return endpoint

            self.beginning += 1
            try:
                endpoint = await self._request("watch", resource, None, request, patience or _PATIENCE)
            finally:
                self.beginning -= 1
            while (told := await inbox.next(patience)) is not None:
                if isinstance(told, int):
                    yield [bookmark(endpoint, told)]
                else:
                    yield self._events(endpoint, told)

    async def topology(
        self, selectors: frozenset[ResourceSelector], namespaces: frozenset[str], clusterwide: bool
    ) -> AsyncGenerator[Topology, None]:
        with self._feed() as (inbox, feed):

            def request(endpoint: Endpoint) -> None:
                last: Topology | None = None

                def pump() -> None:
                    nonlocal last
                    for watcher in watchers:
                        watcher.drain()
                    current = topology.of(self.store, selectors, namespaces, clusterwide, last)
                    if current != last and not feed.is_closed:
                        last = current
                        feed.tell(current)

                watchers: list[Watcher] = []
                for names in topology.WATCHED:
                    endpoint = self.store.endpoint(*names)
                    watchers.append(self.store.watch(endpoint, Selection(), self.store.version, pump))
                feed.open(watchers)
                pump()

            await self._request("discover", self.store.endpoint(*topology.WATCHED[0]).resource(), None, request)
            while (told := await inbox.next(None)) is not None:
                yield told

    @contextlib.contextmanager
    def _feed(self) -> Iterator[tuple[_Inbox, Feed]]:
        """Both ends of a stream, for a block."""
        inbox = _Inbox(self._reply)
        feed = self._server.feed(inbox.send)
        try:
            yield inbox, feed
        finally:
            feed.close()


class _Inbox:
    """What the server tells in one stream: it arrives in the order in which it was sent, however long each took."""

    def __init__(self, reply: Callable[[Callable[[], None]], None]) -> None:
        self._reply = reply
        self._sent: collections.deque[Any] = collections.deque()
        self._arrived: collections.deque[Any] = collections.deque()
        self._wakeup = Wakeup()

    def send(self, what: Any) -> None:
        """Called by the server."""
        self._sent.append(what)
        self._reply(self._arrive)

    def _arrive(self) -> None:
        self._arrived.append(self._sent.popleft())
        self._wakeup.wake()

    async def next(self, patience: float | None) -> Any:
        """
        What comes next; `None` if the server has ended it. Raises what the server says, or that it is silent for long.
        """
        while not self._arrived:
            if not await self._wakeup.wait(patience):
                raise ApiError.of(0, message="the watch was silent for too long")
        told = self._arrived.popleft()
        if isinstance(told, ApiError):
            raise told
        return told


def _settle(answer: asyncio.Future[Any], result: Any) -> None:
    if answer.done():
        return
    if isinstance(result, BaseException):
        answer.set_exception(result)
    else:
        answer.set_result(result)
