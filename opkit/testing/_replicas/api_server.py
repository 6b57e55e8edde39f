"""
The API server of a town: carries out requests at the moment at which they arrive, and tells watches what has changed.

Takes requests and the store; sends its answers back by what each request brings with it. Never waits, and knows nothing
of the processes that ask.
"""

from __future__ import annotations

import dataclasses
import functools
import math
import random
from collections.abc import Callable, Sequence
from typing import Any

from opkit._apiserver.faults import Fault, FaultPlan
from opkit._apiserver.storage.watchers import Watcher
from opkit._core.api.resource import Resource
from opkit.errors import ApiError
from opkit.testing._replicas.network import RESET
from opkit.testing._replicas.timeline import Timeline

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
