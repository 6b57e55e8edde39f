"""
Send the store's events to a watch client.

The store never waits for a client. If one reads too slowly, its watch is closed and it must relist.
"""

import asyncio
import contextlib
import functools

from aiohttp import web

from opkit._apiserver.faults import FaultPlan, WatchFaults
from opkit._apiserver.http import transports, views
from opkit._apiserver.http.queries import ListQuery
from opkit._apiserver.http.transports import WatchTransport
from opkit._apiserver.http.views import ObjectView
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.storage.watchers import BOOKMARK_INTERVAL, BufferedEvent, Watcher
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.wakeup import Wakeup
from opkit._apiserver.webhooks.transport import run
from opkit.errors import ApiError

# Send a bookmark this many seconds before the timeout, so that the client can resume without a list.
_LAST_BOOKMARK = 2.0


class WatchStream:
    """Serve one watch until it times out, the client disconnects or the server stops."""

    def __init__(
        self, store: ClusterStore, endpoint: Endpoint, view: ObjectView, query: ListQuery, timeout: float
    ) -> None:
        self._store = store
        self._endpoint = endpoint
        self._view = view
        self._query = query
        self._wakeup = Wakeup()
        self._deadline = asyncio.get_running_loop().time() + timeout
        self._start = query.version or store.version
        self._is_stopping = False

    def stop(self) -> None:
        """End the watch cleanly."""
        self._is_stopping = True
        self._wakeup.wake()

    async def serve(self, request: web.BaseRequest, faults: FaultPlan) -> web.StreamResponse:
        transport = transports.choose(request, self.stop)
        stream = WatchFaults(self._endpoint.kind.plural, self._wakeup.fail, self._wakeup.wake)
        since = None if self._query.initial_events else self._start
        try:
            watcher = self._store.watch(self._endpoint, self._query.selection, since, self._wakeup.wake)
        except ApiError as error:
            # As in kube-apiserver, an expired version is reported as an ERROR event.
            if error.status != 410:
                raise
            await transport.open(request)
            await transport.send([views.error_event(error)])
            return await transport.close()
        faults.opened(stream)
        try:
            await transport.open(request)  # clients wait for the headers before the first event
            await self._pump(transport, watcher, stream)
        except ApiError as error:
            if error.status:
                with contextlib.suppress(ConnectionError):
                    await transport.send([views.error_event(error)])
            elif request.transport is not None:
                request.transport.abort()
        except ConnectionError:
            pass  # the client disconnected during a write
        finally:
            faults.closed(stream)
            watcher.close()
        return await transport.close()

    async def _pump(self, transport: WatchTransport, watcher: Watcher, stream: WatchFaults) -> None:
        loop = asyncio.get_running_loop()
        is_first = True
        while True:
            left = self._deadline - loop.time()
            if left <= 0 or self._is_stopping:
                return
            is_woken = await self._wakeup.wait(self._until_next(left))
            if stream.is_held:
                continue
            injected, stream.injected = stream.injected, []
            events = [views.any_event(str(type), body) for type, body in injected]
            # Both may change during a conversion.
            version, is_closed = self._store.version, watcher.is_closed
            if seen := watcher.drain():
                events += await run(self._store.webhooks, functools.partial(self._events, seen))
            if is_first and self._query.initial_events and self._query.bookmarks:
                events.append(views.bookmark(self._endpoint, self._view, version, is_end_of_list=True))
            # Events carry their own versions, so only an idle watch needs a bookmark.
            elif not is_woken and self._is_bookmark_due(self._deadline - loop.time()):
                events.append(views.bookmark(self._endpoint, self._view, version))
            is_first = False
            if events and not stream.is_silent:
                await transport.send(events)
            if is_closed:
                return

    def _events(self, seen: list[BufferedEvent]) -> list[bytes]:
        self._endpoint.prefetch(record for _, record in seen)
        return [self._view.event(type, record) for type, record in seen]

    def _until_next(self, left: float) -> float:
        if not self._query.bookmarks:
            return left
        return min(BOOKMARK_INTERVAL, left - _LAST_BOOKMARK if left > _LAST_BOOKMARK else left)

    def _is_bookmark_due(self, left: float) -> bool:
        """
        Return whether to send a bookmark: the client allows bookmarks, and an object has changed since the watch
        started.
        """
        return self._query.bookmarks and left > 0 and self._store.version > self._start
