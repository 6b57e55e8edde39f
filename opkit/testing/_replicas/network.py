"""
Simulate the network and the API server of a replica group.

Requests, responses and watch events arrive after a delay, on a timeline that is independent of the replicas' clocks. A
message that has been sent still arrives if its sender is paused or killed. The server executes each request on arrival.
"""

import asyncio
import collections
import contextlib
import dataclasses
import functools
import heapq
import itertools
import math
import random
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from typing import Any, Protocol

from opkit._apiserver import topology
from opkit._apiserver.cluster import Execute, bookmark
from opkit._apiserver.faults import Fault, FaultPlan
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.storage.watchers import BOOKMARK_INTERVAL, Selection, Watcher
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.wakeup import Wakeup
from opkit._apiserver.webhooks.exchange import Exchange
from opkit._client.timeouts import DISCOVERY_TIMEOUT, REQUEST_TIMEOUT
from opkit._core.api.body import identity
from opkit._core.api.protocol import ApiRequest, Batch, Lookups, Topology
from opkit._core.api.resource import CRDS, Resource, ResourceSelector
from opkit._runtime.handlers.run import current_run
from opkit._runtime.protection.usage_graph import is_in_use_finalizer
from opkit.errors import ApiError
from opkit.testing._crds.guesses import PlaceholderCrds
from opkit.testing._requests.connection import ProcessConnection
from opkit.testing._requests.http.timeouts import response_timeout
from opkit.testing._requests.usage import REQUESTS


class Timeline:
    """Schedule the network's callbacks on the clock that all replicas share, in virtual seconds since the start."""

    def __init__(self) -> None:
        self.now = 0.0
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._numbers = itertools.count()

    def after(self, seconds: float, callback: Callable[[], None]) -> None:
        """Schedule a callback. Callbacks that are due at the same time run in the order of scheduling."""
        heapq.heappush(self._due, (self.now + seconds, next(self._numbers), callback))

    def next(self) -> float:
        """Return the virtual time at which the next scheduled callback is due, or `math.inf` if there is none."""
        return self._due[0][0] if self._due else math.inf

    def run_next(self) -> None:
        when, _, callback = heapq.heappop(self._due)
        self.now = max(self.now, when)
        callback()


# The message latency in seconds: fixed for seed 0, otherwise drawn from this range.
_USUAL, _SHORTEST, _LONGEST = 0.01, 0.005, 0.015

# With a seed, the fraction of messages that are delayed further, and their maximum latency in seconds.
_SLOW, _SLOWEST = 0.005, 3.0

RESET = _SHORTEST
"""Seconds until the simulated API server notices that a client has closed its connection."""


class Network:
    """Choose the latencies of messages, which are constant without a random generator, and count those in flight."""

    def __init__(self, timeline: Timeline, rng: random.Random | None) -> None:
        self.timeline = timeline
        self.in_flight = 0
        self._rng = rng

    def latency(self) -> float:
        if self._rng is None:
            return _USUAL
        if self._rng.random() < _SLOW:
            return self._rng.uniform(_LONGEST, _SLOWEST)
        return self._rng.uniform(_SHORTEST, _LONGEST)

    def retransmit_delay(self, cut: float) -> float:
        """
        Return the seconds from the end of a network partition until a message that was blocked for `cut` seconds is
        resent.

        TCP retransmits with exponential backoff, so this delay can be as long as the time that the message was blocked.
        """
        return 0.0 if self._rng is None else self._rng.uniform(0.0, cut)


@dataclasses.dataclass(slots=True)
class _Held:
    arrive: Callable[[], None]
    since: float


class Channel:
    """
    Carry messages in one direction between a pod and the API server, and resend them after a network partition.

    The messages of a paused or killed process are not resent. A real kernel might still resend them; only a check in
    the API server can protect against such late writes.
    """

    def __init__(self, network: Network) -> None:
        self._network = network
        self._timeline = network.timeline
        self._held: list[_Held] = []
        self.is_cut = False
        self.retransmits = True

    def send(self, arrive: Callable[[], None]) -> None:
        """Send a message, and call `arrive` when it is delivered."""
        self._travel(arrive, self._network.latency())

    def _travel(self, arrive: Callable[[], None], seconds: float) -> None:
        def end() -> None:
            self._network.in_flight -= 1
            if not self.is_cut:
                arrive()
            elif self.retransmits:
                self._held.append(_Held(arrive, self._timeline.now))

        self._network.in_flight += 1
        self._timeline.after(seconds, end)

    def drop_blocked(self) -> None:
        """Stop resending the messages that a partition blocks, because the sender was paused or killed."""
        self.retransmits = False
        self._held.clear()

    def heal(self) -> None:
        """End the partition, and resend the messages that it blocked."""
        self.is_cut = False
        held, self._held = self._held, []
        for message in held:
            cut = self._timeline.now - message.since
            self._travel(message.arrive, self._network.latency() + self._network.retransmit_delay(cut))


Pump = Callable[[], None]
"""A function that sends a watch's pending events to its client."""


@dataclasses.dataclass(slots=True, eq=False)
class Message:
    request: ApiRequest
    begin: Callable[[Fault], Exchange[Any]]
    """The callback that prepares the execution of the request in the API server."""
    reply: Callable[[Any], None]
    """The callback that sends the response, or an `ApiError`, back to the client."""
    closed: float = math.inf
    """
    The virtual time when the client closed the connection. The server drops the request if it arrives at least `RESET`
    seconds after that.
    """


class SimulatedApiServer:
    """Simulate an API server that can be down. With a random generator, some requests then hang instead of failing."""

    def __init__(self, timeline: Timeline, faults: FaultPlan, rng: random.Random | None) -> None:
        self._timeline = timeline
        self.faults = faults
        self._rng = rng
        self._feeds: dict[WatchFeed, None] = {}
        self._hanging: list[Message] = []
        self.is_down = False

    @property
    def now(self) -> float:
        return self._timeline.now

    def down(self, seconds: float | None = None) -> None:
        """Close all connections and stop serving, for `seconds` or until `up` is called."""
        self.is_down = True
        for feed in list(self._feeds):
            feed.send(_closed())
            feed.close()
        if seconds is not None:
            self._timeline.after(seconds, self.up)

    def up(self) -> None:
        """Resume serving requests."""
        self.is_down = False
        hanging, self._hanging = self._hanging, []
        for message in hanging:
            message.reply(_closed())

    def receive(self, message: Message) -> None:
        """Execute an API request that has arrived, unless its client has disconnected or the server is down."""
        if message.closed + RESET <= self._timeline.now:
            return
        if self.is_down:
            if self._rng is not None and self._rng.random() < 0.5:
                self._hanging.append(message)
            else:
                message.reply(ApiError.of(0, message="the connection was refused"))
            return
        request = message.request
        fault = self.faults.take(request.verb, request.resource.plural, request.subresource)
        if fault.delay:
            self._timeline.after(fault.delay, functools.partial(self._execute_and_reply, message, fault))
        else:
            self._execute_and_reply(message, fault)

    def _execute_and_reply(self, message: Message, fault: Fault) -> None:
        exchange = message.begin(fault)

        def reply() -> None:
            try:
                response = exchange.result()
            except ApiError as error:
                response = error
            message.reply(response)

        if exchange.attempt():
            reply()
        else:
            exchange.finish(reply)

    def feed(self, send: Callable[[Any], None]) -> WatchFeed:
        """Open the server's end of a watch."""
        feed = WatchFeed(send, self._feeds.pop)
        self._feeds[feed] = None
        return feed

    def keep_alive(self, feed: WatchFeed, bookmark: Pump) -> None:
        """Send a watch bookmark every minute for as long as the watch is open."""

        def send_bookmark() -> None:
            if not feed.is_closed:
                bookmark()
                self._timeline.after(BOOKMARK_INTERVAL, send_bookmark)

        self._timeline.after(BOOKMARK_INTERVAL, send_bookmark)


class WatchFeed:
    def __init__(self, send: Callable[[Any], None], forget: Callable[[WatchFeed], None]) -> None:
        self.send = send
        """The callback that sends events or an error to the watch's client. Sending `None` ends the watch."""
        self.is_closed = False
        self._forget = forget
        self._watchers: Sequence[Watcher] = ()

    def open(self, watchers: Sequence[Watcher]) -> None:
        """Attach the store's watchers that produce this watch's events. They are closed with the watch."""
        self._watchers = watchers
        if self.is_closed:  # the client has already disconnected
            self._end_watchers()

    def end(self) -> None:
        """Notify the client that the watch has ended."""
        if not self.is_closed:
            self.send(None)

    def close(self) -> None:
        """Close the watch, on behalf of the client or the server. Safe to call repeatedly."""
        if not self.is_closed:
            self.is_closed = True
            self._forget(self)
            self._end_watchers()

    def _end_watchers(self) -> None:
        for watcher in self._watchers:
            watcher.close()


def _closed() -> ApiError:
    return ApiError.of(0, message="the connection was closed")


_DISCOVERY = ApiRequest("discover", CRDS)

OnWrite = Callable[[str, str, str | None, Any], None]
"""
A callback for each executed API write. It gets the verb, the resource's plural, the UID of the object being reconciled
(if any) and the response.
"""


class Pod(Protocol):
    """Describe the network interface of a replica."""

    requests: Channel
    replies: Channel

    def receive(self, callback: Callable[[], None]) -> None:
        """Run a network callback in the replica's event loop, or after the replica resumes if it is paused."""


def _edits_protection(patch: object) -> bool:
    """Return whether a patch adds or removes in-use finalizers, which a referrer's replica does in any shard."""
    names = []
    for step in patch if isinstance(patch, list) else ():
        if isinstance(step, dict) and str(step.get("path")).startswith("/metadata/finalizers"):
            value = step.get("value", [])
            names += value if isinstance(value, list) else [value]
    return bool(names) and all(is_in_use_finalizer(str(name)) for name in names)


class NetworkConnection(ProcessConnection):
    """Act as a replica's API client over the simulated network. A cancelled request may never reach the server."""

    def __init__(
        self, store: ClusterStore, guesses: PlaceholderCrds, server: SimulatedApiServer, pod: Pod, on_write: OnWrite
    ) -> None:
        """Connect a pod to the server. `on_write` is called after the server has executed each write."""
        super().__init__(store, guesses)
        self._server = server
        self._pod = pod
        self._on_write = on_write

    def has_injected_fault(self, verb: str, resource: Resource) -> bool:
        return self._server.faults.affects(verb, resource.plural)

    def has_injected_error(self, verb: str, resource: Resource) -> bool:
        return self._server.faults.will_fail(verb, resource.plural)

    def _reply(self, callback: Callable[[], None]) -> None:
        """Send a response over the simulated network: `callback` runs in this replica's process when it arrives."""
        self._pod.replies.send(functools.partial(self._arrive, callback))

    def _arrive(self, callback: Callable[[], None]) -> None:
        if not self.is_cut:
            self._pod.receive(callback)

    async def _request[T](self, request: ApiRequest, execute: Execute[T], within: float | None = None) -> T:
        self.check()
        if request.verb != "discover":  # which needs no RBAC permission
            REQUESTS.note(request)
        loop = asyncio.get_running_loop()
        response: asyncio.Future[T] = loop.create_future()
        if request.is_write and not _edits_protection(request.body):
            execute = self._with_write_callback(request.verb, execute)
        message = Message(
            request,
            begin=lambda fault: Exchange(
                self.store.webhooks.dispatcher, lambda: self._execute(fault, request, execute), self.user
            ),
            reply=lambda result: self._reply(functools.partial(_settle, response, result)),
        )
        self._pod.requests.send(functools.partial(self._server.receive, message))
        within = response_timeout.get() if within is None else within
        timeout = loop.call_later(within, _settle, response, ApiError.of(0, message="the request timed out"))
        try:
            return await response
        finally:
            timeout.cancel()
            if not self.is_cut:  # a killed process cannot withdraw its requests
                message.closed = self._server.now

    async def discover[T](self, read: Callable[[], T]) -> T:
        return await self._request(_DISCOVERY, lambda _: read())

    def request_now[T](self, request: ApiRequest, execute: Execute[T]) -> T:
        REQUESTS.note(request)
        if self._pod.requests.is_cut or self._server.is_down:
            raise ApiError.of(0, message="the API server is unreachable")
        fault = self._server.faults.take(request.verb, request.resource.plural, request.subresource)
        if self._pod.replies.is_cut:
            fault = Fault(error=fault.error and _closed(), reply_lost=True)
        if request.is_write:
            execute = self._with_write_callback(request.verb, execute)
        return self._execute_now(fault, request, execute)

    def _with_write_callback[T](self, verb: str, write: Execute[T]) -> Execute[T]:
        """Wrap an API write so that it is reported to `on_write` at the moment when the server executes it."""
        run = current_run.get()
        sent_for = identity(run.raw) if run is not None else None

        def execute(endpoint: Endpoint) -> T:
            response = write(endpoint)
            self._on_write(verb, endpoint.kind.plural, sent_for, response)
            return response

        return execute

    async def _changes(
        self, resource: Resource, selection: Selection, version: int, timeout: float | None
    ) -> AsyncGenerator[Batch]:
        with self._feed() as (inbox, feed):

            def start(endpoint: Endpoint) -> Endpoint:
                def pump() -> None:
                    if seen := watcher.drain():
                        feed.send(seen)
                    if watcher.is_closed:
                        feed.end()

                watcher = self.store.watch(endpoint, selection, version, pump)
                feed.open([watcher])
                pump()
                self._server.keep_alive(feed, lambda: feed.send(self.store.version))
                return endpoint

            self.pending_watches += 1
            try:
                endpoint = await self._request(ApiRequest("watch", resource), start, timeout or REQUEST_TIMEOUT)
            finally:
                self.pending_watches -= 1
            yield ()  # the watch is accepted
            while (item := await inbox.next(timeout)) is not None:
                if isinstance(item, int):
                    yield [bookmark(endpoint, item)]
                else:
                    yield await self.converting(functools.partial(self._events, endpoint, item))

    async def converting[T](self, read: Callable[[], T]) -> T:
        exchange = Exchange(self.store.webhooks.dispatcher, read)
        if not exchange.attempt():
            ended = asyncio.get_running_loop().create_future()
            exchange.finish(functools.partial(self._arrive, functools.partial(_settle, ended, None)))
            await ended
        return exchange.result()

    async def topology(
        self,
        selectors: frozenset[ResourceSelector],
        namespaces: frozenset[str],
        clusterwide: bool,
        lookups: Lookups | None = None,
    ) -> AsyncGenerator[Topology]:
        with self._feed() as (inbox, feed), contextlib.ExitStack() as stack:

            def start(endpoint: Endpoint) -> None:
                last: Topology | None = None

                def pump() -> None:
                    nonlocal last
                    for watcher in watchers:
                        watcher.drain()
                    current = topology.of(self.store, selectors, namespaces, clusterwide, last, lookups)
                    if current != last and not feed.is_closed:
                        last = current
                        feed.send(current)

                watchers = topology.watch(self.store, pump)
                feed.open(watchers)
                stack.enter_context((lookups or Lookups()).notifying(pump))
                pump()

            await self._request(_DISCOVERY, start, DISCOVERY_TIMEOUT)
            while (item := await inbox.next(None)) is not None:
                yield item

    @contextlib.contextmanager
    def _feed(self) -> Iterator[tuple[_Inbox, WatchFeed]]:
        """Yield the client's and the server's end of a new watch, and close the watch after the `with` block."""
        inbox = _Inbox(self._reply)
        feed = self._server.feed(inbox.send)
        try:
            yield inbox, feed
        finally:
            feed.close()


class _Inbox:
    """Deliver one watch's events in the order in which they were sent, whatever their latencies."""

    def __init__(self, reply: Callable[[Callable[[], None]], None]) -> None:
        self._reply = reply
        self._sent: collections.deque[Any] = collections.deque()
        self._arrived: collections.deque[Any] = collections.deque()
        self._wakeup = Wakeup()

    def send(self, what: Any) -> None:
        """Send a watch event or an error from the server to the client, over the simulated network."""
        self._sent.append(what)
        self._reply(self._arrive)

    def _arrive(self) -> None:
        self._arrived.append(self._sent.popleft())
        self._wakeup.wake()

    async def next(self, timeout: float | None) -> Any:
        """Return the next events, or `None` when the watch ends. Raises `ApiError` for a server error or a timeout."""
        while not self._arrived:
            if not await self._wakeup.wait(timeout):
                raise ApiError.of(0, message="the watch received no data within its inactivity timeout")
        item = self._arrived.popleft()
        if isinstance(item, ApiError):
            raise item
        return item


def _settle(response: asyncio.Future[Any], result: Any) -> None:
    if response.done():
        return
    if isinstance(result, BaseException):
        response.set_exception(result)
    else:
        response.set_result(result)
