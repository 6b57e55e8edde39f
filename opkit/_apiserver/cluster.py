"""
Implement `ClusterApi` directly on the in-memory API server, without sockets.

Only futures and timers are used, so tests are deterministic on a virtual-time event loop. Requests complete immediately
unless an injected fault delays them. Bodies are serialized as in the HTTP client.
"""

import asyncio
import contextlib
import dataclasses
import functools
import itertools
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from typing import Any

from opkit import _tracing
from opkit._apiserver import errors, scale, topology
from opkit._apiserver.faults import Fault, FaultPlan, WatchFaults
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.storage.pages import ListPage
from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.watchers import Selection, Watcher
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.wakeup import Wakeup
from opkit._apiserver.webhooks import transport
from opkit._apiserver.webhooks.exchange import ADMIN
from opkit._apiserver.writes import payloads
from opkit._apiserver.writes.options import DeleteOptions, Options, check_manager
from opkit._core.api.body import Raw, serialize
from opkit._core.api.protocol import (
    HTTP_METHODS,
    ApiRequest,
    Batch,
    ClusterApi,
    EventType,
    Lookups,
    Mark,
    Topology,
    WatchEvent,
    WatchScope,
)
from opkit._core.api.resolution import resolution_error
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.api.secret_errors import redact_error
from opkit.errors import ApiError

_MANAGER = "opkit"
"""The default field manager."""

type Execute[T] = Callable[[Endpoint], T]
"""A function that performs a request on the store. It is called again after each webhook that it waits for."""


class SimulatedCluster(ClusterApi):
    """
    Serve `ClusterApi` requests from an in-memory store.

    `faults` is consulted before each request. `chunk_size` is the batch size of lists. `bookmark_interval` is in
    seconds, or `None` for no bookmarks. With `drops_nulls`, an apply ignores null fields, as `kubectl apply` does.
    """

    def __init__(
        self,
        store: ClusterStore,
        *,
        faults: FaultPlan | None = None,
        chunk_size: int = 500,
        bookmark_interval: float | None = 60.0,
        drops_nulls: bool = False,
    ) -> None:
        self.store = store
        self.user = ADMIN
        """The `userInfo` that admission webhooks receive."""
        self.faults = faults or FaultPlan()
        self.faults.expire = store.compact
        self._chunk_size = chunk_size
        self._drops_nulls = drops_nulls
        self._bookmark_interval = bookmark_interval

    async def send(self, request: ApiRequest) -> Any:
        if request.verb == "get":
            return await self._send(request, functools.partial(self._get, request))
        if request.verb == "list":
            selection = Selection.parse(request.namespace, request.label_selector, request.field_selector)
            return await self._send(request, functools.partial(self._list, selection))
        if request.verb == "delete":
            return await self._send(request, functools.partial(self._delete, request))

        # As in the HTTP client, the body is serialized, and Secret data is redacted from errors.
        data = serialize(request.body)
        is_new = False

        def write(endpoint: Endpoint) -> Raw:
            nonlocal is_new
            payloads.check_size(len(data))
            response, is_new = self._write(request, payloads.decode(data, is_apply=request.verb == "apply"), endpoint)
            return response

        try:
            return await self._send(request, write, lambda: 201 if is_new else 200)
        except ApiError as error:
            if request.resource.kind_key == ("", "secrets"):
                redact_error(error, request.body)
            raise

    def _get(self, request: ApiRequest, endpoint: Endpoint) -> Raw | bytes:
        name = request.name or ""
        if request.subresource and request.log is None:
            endpoint.require_subresource(request.subresource, name, "get")
        record = self.store.get(endpoint, name, request.namespace)
        if request.log is not None:
            return self.store.logs.read(record.body(), request.log)
        return scale.read(endpoint, record) if request.subresource == "scale" else endpoint.decode(record)

    def _list(self, selection: Selection, endpoint: Endpoint) -> Sequence[Raw]:
        return [endpoint.decode(record) for record in self.store.list(endpoint, selection).records]

    def _delete(self, request: ApiRequest, endpoint: Endpoint) -> Raw:
        """Delete an object and return its last state, which has no `deletionTimestamp` if it was removed at once."""
        options = DeleteOptions.parse(request.body)
        return endpoint.decode(self.store.delete(endpoint, request.name or "", request.namespace, options).record)

    def _write(self, request: ApiRequest, body: Any, endpoint: Endpoint) -> tuple[Raw, bool]:
        """Perform a write whose body is decoded. Return the response, and whether the write has created something."""
        store, name, namespace, subresource = self.store, request.name or "", request.namespace, request.subresource
        if request.verb == "apply":
            options = Options(manager=request.manager or "", force=request.force, drops_nulls=self._drops_nulls)
            check_manager(options.manager, "Patch")
            record, is_new = store.apply(endpoint, name, namespace, _with_type_meta(endpoint, body), options)
            return endpoint.decode(record), is_new

        options = Options(manager=request.manager or _MANAGER, subresource=subresource or "", dry_run=request.dry_run)
        if request.verb == "create" and subresource:
            return store.create_subresource(endpoint, name, namespace, body, options), True
        if request.verb == "create":
            return endpoint.decode(store.create(endpoint, _with_type_meta(endpoint, body), namespace, options)), True
        if request.verb == "update":
            record = store.replace(endpoint, name, namespace, _with_type_meta(endpoint, body), options)
            return endpoint.decode(record), False

        if subresource:
            endpoint.require_subresource(subresource, name, "patch")
        patch = payloads.checked_patch(request.patch_type, body, endpoint.kind.is_builtin)
        if subresource == "scale":
            record = store.get(endpoint, name, namespace)
            return scale.read(endpoint, scale.patch(store, endpoint, record, patch, request.patch_type, options)), False
        return endpoint.decode(store.patch(endpoint, name, namespace, patch, request.patch_type, options)), False

    async def resolve(self, selector: ResourceSelector) -> Resource:
        found = selector.select(self.store.resources())
        if len(found) == 1:
            return found[0]
        raise resolution_error(selector, self.store.resources(), disabled=topology.disabled_kinds(self.store))

    async def scan(self, group: str) -> Sequence[Resource]:
        return [resource for resource in self.store.resources() if resource.group == group]

    async def schema(self, resource: Resource) -> Raw | None:
        schema = self.store.endpoint_for(resource).version.schema
        return schema.source if schema is not None else None

    async def watch(
        self,
        scope: WatchScope,
        *,
        since: str | None = None,
        cached: bool = False,
        inactivity_timeout: float | None = None,
    ) -> AsyncGenerator[Batch]:
        selection = Selection.parse(scope.namespace, scope.label_selector, scope.field_selector)
        if scope.shards is not None:
            selection = dataclasses.replace(selection, shards=self.store.shards(scope.shards))
        if since is None:

            def read(endpoint: Endpoint) -> tuple[ListPage, Iterator[Raw]]:
                page = self.store.list(endpoint, selection)
                bodies = map(endpoint.decode, page.records)
                # A conversion webhook can be called only during the request.
                return page, iter([*bodies]) if endpoint.has_converter else bodies

            yield Mark.BEGIN_LIST
            page, bodies = await self._request(ApiRequest("list", scope.resource), read)
            endpoint = self.store.endpoint_for(scope.resource)
            while chunk := [(EventType.LISTED, body) for body in itertools.islice(bodies, self._chunk_size)]:
                yield scope.trim(chunk)
            yield Mark.END_LIST
            # Send the list's resourceVersion, because those of the objects may all be older.
            type_, body = bookmark(endpoint, page.version)
            if page.shards:
                body["metadata"]["shardInfo"] = {"selector": page.shards}
            yield [(type_, body)]
            since = str(page.version)
        version = _parse_version(since)
        async with contextlib.aclosing(
            self._changes(scope.resource, selection, version, inactivity_timeout)
        ) as changes:
            async for batch in changes:
                yield scope.trim(batch)

    async def _changes(
        self, resource: Resource, selection: Selection, version: int, inactivity_timeout: float | None
    ) -> AsyncGenerator[Batch]:
        wakeup = Wakeup()

        def start(endpoint: Endpoint) -> tuple[Endpoint, Watcher]:
            return endpoint, self.store.watch(endpoint, selection, version, wakeup.wake)

        endpoint, watcher = await self._request(ApiRequest("watch", resource), start)
        stream = WatchFaults(resource.plural, wakeup.fail, wakeup.wake)
        self.faults.opened(stream)
        try:
            yield ()  # the watch is accepted
            while True:
                # The inactivity timeout applies only to an injected silence; otherwise, wait for the next bookmark.
                is_woken = await wakeup.wait(inactivity_timeout if stream.is_silent else self._bookmark_interval)
                if stream.is_silent:
                    watcher.drain()
                    if not is_woken:
                        raise ApiError.of(0, message="the watch received no data within its inactivity timeout")
                elif stream.is_held:
                    continue
                if stream.injected:
                    injected, stream.injected = stream.injected, []
                    yield injected
                if stream.is_silent:
                    continue
                is_closed = watcher.is_closed  # further events may arrive during a conversion
                if seen := watcher.drain():
                    yield await self.converting(functools.partial(self._events, endpoint, seen))
                elif not is_woken:
                    yield [bookmark(endpoint, self.store.version)]
                if is_closed:
                    return
        finally:
            self.faults.closed(stream)
            watcher.close()

    async def converting[T](self, read: Callable[[], T]) -> T:
        """Call a function that decodes the objects of a watch, waiting for the conversions that it needs."""
        return await transport.run(self.store.webhooks, read)

    def _events(self, endpoint: Endpoint, changes: Sequence[tuple[str, Record]]) -> Batch:
        """Convert stored changes to watch events, with the kind's new name if a test fixture has renamed it."""
        endpoint.prefetch(record for _, record in changes)
        current = self.store.kind_at((endpoint.kind.group, endpoint.kind.plural)) or endpoint.kind
        return [(type, {**endpoint.decode(record), "kind": current.kind}) for type, record in changes]

    async def topology(
        self,
        selectors: frozenset[ResourceSelector],
        namespaces: frozenset[str],
        clusterwide: bool,
        lookups: Lookups | None = None,
    ) -> AsyncGenerator[Topology]:
        wakeup = Wakeup()
        # Start watching before the first read, so that no change is missed.
        watchers = topology.watch(self.store, wakeup.wake)
        last: Topology | None = None
        try:
            with (lookups or Lookups()).notifying(wakeup.wake):
                while True:
                    current = topology.of(self.store, selectors, namespaces, clusterwide, last, lookups)
                    if current != last:
                        last = current
                        yield current
                    await wakeup.wait(None)
                    for watcher in watchers:
                        watcher.drain()
        finally:
            for watcher in watchers:
                watcher.close()

    async def _send[T](self, request: ApiRequest, execute: Execute[T], status: Callable[[], int] = lambda: 200) -> T:
        """Execute a request in the span that it would have over HTTP. `status` returns the code of its success."""
        path = None
        if _tracing.is_enabled():
            with contextlib.suppress(ValueError):  # the HTTP client does not send a request with such a name
                path = request.resource.path(request.namespace, request.name, request.subresource)
        if path is None:
            return await self._request(request, execute)
        with _tracing.client_span(HTTP_METHODS[request.verb], None, path) as traced:
            try:
                response = await self._request(request, execute)
            except ApiError as error:
                _tracing.note_status(traced, error.status)
                raise
            _tracing.note_status(traced, status())
            return response

    async def _request[T](self, request: ApiRequest, execute: Execute[T]) -> T:
        """Carry any request to the server, also that of a watch or of an HTTP client, applying any injected fault."""
        fault = self.faults.take(request.verb, request.resource.plural, request.subresource)
        # Always yield to the event loop, as a real request would.
        await asyncio.sleep(fault.delay)
        return await transport.run(self.store.webhooks, lambda: self._execute(fault, request, execute), self.user)

    def _execute[T](self, fault: Fault, request: ApiRequest, execute: Execute[T]) -> T:
        """Execute a request, unless the fault that a test injected rejects the request or drops its response."""
        if fault.error is not None:
            raise fault.error
        response = execute(self.store.endpoint_for(request.resource))
        if fault.reply_lost:
            raise ApiError.of(0, message="the response was lost")
        return response


def _parse_version(text: str) -> int:
    if not (text.isascii() and text.isdigit()):
        raise errors.bad_request(f"resourceVersion: Invalid value: {errors.show(text)}")
    return int(text)


def _with_type_meta(endpoint: Endpoint, body: Raw) -> Raw:
    """Add `apiVersion` and `kind` to a body, if the caller omitted them."""
    return {"apiVersion": endpoint.api_version, "kind": endpoint.kind.kind, **body}


def bookmark(endpoint: Endpoint, version: int) -> WatchEvent:
    """Return a BOOKMARK event for this resourceVersion."""
    meta = {"resourceVersion": str(version)}
    return (
        EventType.BOOKMARK,
        {"apiVersion": endpoint.api_version, "kind": endpoint.kind.kind, "metadata": meta},
    )
