"""
The wire: one process's connection to the API server of a town.

`opkit._core.api.protocol.ClusterApi` for the operator in that process. Requests and answers travel by the ways of its
pod;
what a watch tells arrives later too, and in order. Both ends hold only what has come to them.

The timeline: a town's own time, in which its network and its faults live.

Takes callbacks with the moment at which each is due; calls them when whoever drives the town gets there. No process can
stop it, whatever becomes of that process and its clock.

The network of a town: what is sent arrives later, whatever has become of its sender by then.

Takes messages as callbacks, one for each arrival; calls them in the town's own time. It belongs to no process: what a
process has sent before it was stopped or killed is on its way all the same. Never looks into a message.

The API server of a town: carries out requests at the moment at which they arrive, and tells watches what has changed.

Takes requests and the store; sends its answers back by what each request brings with it. Never waits, and knows nothing
of the processes that ask.
"""

from __future__ import annotations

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
from typing import Any, Protocol, TypeVar

from opkit._apiserver import topology
from opkit._apiserver.cluster import bookmark
from opkit._apiserver.faults import Fault, FaultPlan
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
from opkit.testing._usage import REQUESTS


class Timeline:
    """What is due, in order. Times are virtual seconds since the start of the town."""

    def __init__(self) -> None:
        self.now = 0.0
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._numbers = itertools.count()

    def after(self, seconds: float, callback: Callable[[], None]) -> None:
        """Call back in so many seconds. What is due at the same moment is called in the order of these calls."""
        heapq.heappush(self._due, (self.now + seconds, next(self._numbers), callback))

    def next(self) -> float:
        """When something is due next; `math.inf` for never."""
        return self._due[0][0] if self._due else math.inf

    def go_on(self) -> None:
        """Go to what is due next, and let it happen."""
        when, _, callback = heapq.heappop(self._due)
        self.now = max(self.now, when)
        callback()


# Seconds that a message usually takes: all the same in the natural order, and between these with a seed.
_USUAL, _SHORTEST, _LONGEST = 0.01, 0.005, 0.015

# With a seed, the share of messages that a busy network or server holds up, and for how many seconds.
_SLOW, _SLOWEST = 0.005, 3.0

RESET = _SHORTEST
"""Seconds until a server knows that a connection was closed."""


class Network:
    """How long messages take, and how many are under way. Without `chance` they all take the same time."""

    def __init__(self, timeline: Timeline, chance: random.Random | None) -> None:
        self.timeline = timeline
        self.under_way = 0
        self._chance = chance

    def latency(self) -> float:
        """Seconds for the next message."""
        if self._chance is None:
            return _USUAL
        if self._chance.random() < _SLOW:
            return self._chance.uniform(_LONGEST, _SLOWEST)
        return self._chance.uniform(_SHORTEST, _LONGEST)

    def wait_for_retry(self, cut: float) -> float:
        """
        Seconds from the end of a cut until what has fallen into it is sent again. `cut` is how long it has waited.

        The pauses between the tries of TCP are as long as all that went before them.
        """
        return 0.0 if self._chance is None else self._chance.uniform(0.0, cut)


@dataclasses.dataclass(slots=True)
class _Held:
    arrive: Callable[[], None]
    since: float


class Way:
    """
    One direction between a pod and the API server. What arrives while it is cut is sent again when it has healed.

    Not so while whoever sends is stopped (`sends_again`): its kernel might do it all the same, and then nothing but a
    fence in the server would help.
    """

    def __init__(self, network: Network) -> None:
        self._network = network
        self._timeline = network.timeline
        self._held: list[_Held] = []
        self.is_cut = False
        self.sends_again = True

    def send(self, arrive: Callable[[], None]) -> None:
        """Let a message travel; `arrive` is called at its end."""
        self._travel(arrive, self._network.latency())

    def _travel(self, arrive: Callable[[], None], seconds: float) -> None:
        def end() -> None:
            self._network.under_way -= 1
            if not self.is_cut:
                arrive()
            elif self.sends_again:
                self._held.append(_Held(arrive, self._timeline.now))

        self._network.under_way += 1
        self._timeline.after(seconds, end)

    def forget(self) -> None:
        """Whoever sends is stopped, for a while or for ever: what has not got through by now never will."""
        self.sends_again = False
        self._held.clear()

    def heal(self) -> None:
        """Let messages pass again."""
        self.is_cut = False
        held, self._held = self._held, []
        for message in held:
            cut = self._timeline.now - message.since
            self._travel(message.arrive, self._network.latency() + self._network.wait_for_retry(cut))


# Seconds between two bookmarks of a watch.
_BOOKMARKS = 60.0

Pump = Callable[[], None]
"""Sends what there is to be told."""


@dataclasses.dataclass(slots=True, eq=False)
class Request:
    """One request, as it travels."""

    verb: str
    resource: Resource
    subresource: str | None
    carry_out: Callable[[Fault], Any]
    """Does it; gives the answer or raises `ApiError`."""
    reply: Callable[[Any], None]
    """Sends the answer, which may be an error."""
    closed: float = math.inf
    """When its sender has closed the connection: it takes back what has not arrived by the time that this is known."""


class ApiServer:
    """The server, which may be down. With `chance`, some requests to a server that is down hang until it is back."""

    def __init__(self, timeline: Timeline, faults: FaultPlan, chance: random.Random | None) -> None:
        self._timeline = timeline
        self._faults = faults
        self._chance = chance
        self._feeds: dict[Feed, None] = {}
        self._hanging: list[Request] = []
        self.is_down = False

    @property
    def now(self) -> float:
        return self._timeline.now

    def down(self, seconds: float | None = None) -> None:
        """Stop answering, for so many seconds or until `up` is called: all its connections are closed."""
        self.is_down = True
        for feed in list(self._feeds):
            feed.tell(_closed())
            feed.close()
        if seconds is not None:
            self._timeline.after(seconds, self.up)

    def up(self) -> None:
        """Answer again."""
        self.is_down = False
        hanging, self._hanging = self._hanging, []
        for request in hanging:
            request.reply(_closed())

    # Requests.

    def receive(self, request: Request) -> None:
        """A request arrives."""
        if request.closed + RESET <= self._timeline.now:
            return
        if self.is_down:
            if self._chance is not None and self._chance.random() < 0.5:
                self._hanging.append(request)
            else:
                request.reply(ApiError.of(0, message="the connection was refused"))
            return
        fault = self._faults.take(request.verb, request.resource.plural, request.subresource)
        if fault.delay:
            self._timeline.after(fault.delay, functools.partial(self._carry_out, request, fault))
        else:
            self._carry_out(request, fault)

    def _carry_out(self, request: Request, fault: Fault) -> None:
        try:
            answer = request.carry_out(fault)
        except ApiError as error:
            answer = error
        request.reply(answer)

    # Watches.

    def feed(self, send: Callable[[Any], None]) -> Feed:
        """A new way for what one client is told without asking again."""
        feed = Feed(send, self._feeds.pop)
        self._feeds[feed] = None
        return feed

    def keep_alive(self, feed: Feed, bookmark: Pump) -> None:
        """Send bookmarks for as long as the feed is open."""

        def go_on() -> None:
            if not feed.is_closed:
                bookmark()
                self._timeline.after(_BOOKMARKS, go_on)

        self._timeline.after(_BOOKMARKS, go_on)


class Feed:
    """The server's end of a stream: it sends, in order, what its watchers see."""

    def __init__(self, send: Callable[[Any], None], forget: Callable[[Feed], None]) -> None:
        self.tell = send
        """Sends anything to the client; `None` is the end."""
        self.is_closed = False
        self._forget = forget
        self._watchers: Sequence[Watcher] = ()

    def open(self, watchers: Sequence[Watcher]) -> None:
        """These watchers end with it."""
        self._watchers = watchers
        if self.is_closed:  # whoever asked for it has gone meanwhile
            self._end_watchers()

    def end(self) -> None:
        """Tell the client that nothing more will come."""
        if not self.is_closed:
            self.tell(None)

    def close(self) -> None:
        """End it, from either side. May be called again."""
        if not self.is_closed:
            self.is_closed = True
            self._forget(self)
            self._end_watchers()

    def _end_watchers(self) -> None:
        for watcher in self._watchers:
            watcher.close()


def _closed() -> ApiError:
    return ApiError.of(0, message="the connection was closed")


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
            carry_out=lambda fault: self._execute(fault, resource, request),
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
