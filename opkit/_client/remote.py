"""
The cluster protocol over HTTP: reads, writes, lists and watches of an API server.

Takes what the flow asks for; gives decoded objects, and the batches of a watch as they come. Never reconnects: that is
the stream's business.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
from collections.abc import AsyncGenerator, Sequence
from typing import Any

from opkit._client import managed_fields
from opkit._client.connection import RETRIES, Connection
from opkit._client.decoding import Decode, decode
from opkit._client.discovery import Discovery, scan_group, scan_groups
from opkit._client.listing import ListDecoder
from opkit._client.transport import kopf_adapter
from opkit._client.transport.http import Response
from opkit._client.transport.responses import unreadable
from opkit._client.undecodable import reason_of
from opkit._core.api.body import Raw, reference
from opkit._core.api.protocol import Batch, EventType, Mark, PatchType, Propagation, Topology, WatchScope
from opkit._core.api.resource import Resource, ResourceSelector
from opkit.errors import ApiError, NotFound

logger = logging.getLogger("opkit.cluster")

_NO_RETRIES: tuple[float, ...] = ()

# Seconds by which the server may be late in ending a watch.
_WATCH_GRACE = 30.0

# Bookmarks are optional, so a quiet watch must be ended by the server before it looks like a dead connection.
_SHARE_OF_INACTIVITY_TIMEOUT = 5 / 6

# A page can be empty after filtering. This limit only stops a server that invents continue tokens forever.
_MAX_EMPTY_PAGES = 10_000

_MEDIA_TYPES = {
    "merge": "application/merge-patch+json",
    "json": "application/json-patch+json",
    "strategic": "application/strategic-merge-patch+json",
}


class RemoteCluster(Connection):
    """
    An API server behind a URL. To be made in the loop that it works in; `close` ends it.

    `chunk_size` is the number of objects in a page of a list, `server_timeout` the seconds after which the server is
    asked to end a watch. Without `keep_managed_fields`, the list before a watch may omit `managedFields`. The other
    arguments are those of the connection.
    """

    def __init__(
        self,
        *,
        chunk_size: int = 500,
        server_timeout: float = 300.0,
        keep_managed_fields: bool = True,
        **connection: Any,
    ) -> None:
        super().__init__(**connection)
        self._decode_items = decode if keep_managed_fields else managed_fields.decode_items
        self._chunk_size = chunk_size
        self._server_timeout = server_timeout
        self._discovery = Discovery(self)
        self._expired: set[WatchScope] = set()
        """Scopes whose last list lost its continue token. Their next list is not paged."""

    def _note_refusal(self, error: ApiError, path: str) -> None:
        if isinstance(error, NotFound) and not error.is_about_an_object:
            error.details["path"] = path
            parts = path.split("/")
            if parts[1] == "apis" and len(parts) > 4:
                self._discovery.doubt(parts[2])  # it is not served any more, or not in this version

    # Reads and writes.

    async def resolve(self, selector: ResourceSelector) -> Resource:
        return await self._discovery.resolve(selector)

    async def get(self, resource: Resource, name: str, namespace: str | None = None) -> Raw:
        return await self.json("GET", resource.path(namespace, name))

    async def list(
        self,
        resource: Resource,
        namespace: str | None = None,
        label_selector: str | None = None,
        field_selector: str | None = None,
    ) -> Sequence[Raw]:
        scope = WatchScope(resource, namespace, label_selector, field_selector)
        try:
            return await self._list(scope, is_paged=True)
        except ApiError as error:
            if error.status != 410:
                raise
        # The continue token expired, and would again. client-go's pager does the same.
        return await self._list(scope, is_paged=False)

    async def _list(self, scope: WatchScope, *, is_paged: bool) -> Sequence[Raw]:
        async with contextlib.aclosing(self._pages(scope, is_paged=is_paged)) as pages:
            return [item async for items, _ in pages for item in items if _is_decoded(item)]

    async def create(
        self,
        resource: Resource,
        body: Raw,
        namespace: str | None = None,
        *,
        manager: str | None = None,
        dry_run: bool = False,
        name: str | None = None,
        subresource: str | None = None,
    ) -> Raw:
        """Create an object, or post `body` to the `subresource` of the object `name`."""
        params = {**(_managed_by(manager) or {}), **({"dryRun": "All"} if dry_run else {})}
        path = resource.path(namespace, name, subresource) if subresource else resource.path(namespace)
        # Not retried: a lost response would turn into AlreadyExists.
        return await self.json("POST", path, payload=body, params=params, backoffs=_NO_RETRIES)

    async def apply(
        self, resource: Resource, name: str, namespace: str | None, body: Raw, *, manager: str, force: bool = False
    ) -> Raw:
        params = {"fieldManager": manager, "force": "true" if force else "false"}
        return await self.json(
            "PATCH",
            resource.path(namespace, name),
            payload=body,
            params=params,
            media_type="application/apply-patch+yaml",
        )

    async def patch(
        self,
        resource: Resource,
        name: str,
        namespace: str | None,
        patch: Raw | Sequence[Raw],
        *,
        type: PatchType = "merge",
        subresource: str | None = None,
        manager: str | None = None,
    ) -> Raw:
        return await self.json(
            "PATCH",
            resource.path(namespace, name, subresource),
            payload=patch,
            params=_managed_by(manager),
            media_type=_MEDIA_TYPES[type],
        )

    async def replace(
        self,
        resource: Resource,
        name: str,
        namespace: str | None,
        body: Raw,
        *,
        manager: str | None = None,
    ) -> Raw:
        return await self.json("PUT", resource.path(namespace, name), payload=body, params=_managed_by(manager))

    async def delete(
        self,
        resource: Resource,
        name: str,
        namespace: str | None = None,
        *,
        uid: str | None = None,
        propagation: Propagation = "background",
    ) -> Raw:
        options: Raw = {"apiVersion": "v1", "kind": "DeleteOptions", "propagationPolicy": propagation.capitalize()}
        if uid is not None:
            options["preconditions"] = {"uid": uid}
        return await self.json("DELETE", resource.path(namespace, name), payload=options)

    # Lists and watches.

    async def _pages(
        self,
        scope: WatchScope,
        backoffs: Sequence[float] = RETRIES,
        *,
        is_paged: bool,
        cached: bool = False,
        decode_items: Decode = decode,
    ) -> AsyncGenerator[tuple[Sequence[Raw], Raw], None]:
        """
        The objects of a list in parts, each with the metadata of its page if they are known by then.

        An expired token of a page raises 410: the list starts over. The next page is on its way while one is worked
        on: the server needs as long for it as we do.
        """
        path, params = scope.resource.path(scope.namespace), _selecting(scope)
        if self._chunk_size and is_paged:
            params["limit"] = str(self._chunk_size)

        send = functools.partial(self.request, backoffs=backoffs, is_list=True)

        def ask(**more: str) -> asyncio.Task[Response]:
            return asyncio.ensure_future(kopf_adapter.list_page(send, path, {**params, **more}))

        # Servers with a cache give all of it at once, whatever the limit; those without still make pages.
        coming = ask(resourceVersion="0") if cached else ask()
        token: str | None = None
        tokens: set[str] = set()
        empty = 0
        try:
            while True:
                found = False
                async with contextlib.aclosing(_parts(await coming, f"GET {path}", decode_items)) as parts:
                    async for items, meta in parts:
                        found = found or bool(items)
                        if token := meta.get("continue"):
                            empty = 0 if found else empty + 1
                            if not isinstance(token, str) or token in tokens or empty > _MAX_EMPTY_PAGES:
                                why = "its continue tokens lead to no further objects"
                                raise ApiError(f"the pages of {path} never end: {why}", status=502)
                            tokens.add(token)
                            coming = ask(**{"continue": token})
                        yield _with_kind(items, scope.resource), meta
                        del items  # not to be kept while the next ones are made
                if not token:
                    return
        finally:
            coming.cancel()
            for answer in await asyncio.gather(coming, return_exceptions=True):
                if not isinstance(answer, BaseException):
                    answer.close()

    async def watch(
        self, scope: WatchScope, *, since: str | None = None, cached: bool = False, patience: float | None = None
    ) -> AsyncGenerator[Batch, None]:
        if since is None:
            own: Raw = {}
            is_paged = scope not in self._expired
            self._expired.discard(scope)
            yield Mark.BEGIN_LIST
            # The caller retries with a backoff, and reports failures.
            pages = self._pages(scope, _NO_RETRIES, is_paged=is_paged, cached=cached, decode_items=self._decode_items)
            try:
                async with contextlib.aclosing(pages):
                    async for items, meta in pages:
                        yield [(EventType.LISTED, item) for item in items]
                        count = len(items)
                        del items
                        await _let_others_work(count)
                        # Some servers read each page at a different version. Watching from the first misses nothing.
                        own = meta if own.get("resourceVersion") is None else own
            except ApiError as error:
                if error.status == 410:
                    self._expired.add(scope)
                raise
            yield Mark.END_LIST
            since = own.get("resourceVersion")
            shown = {"shardInfo": own["shardInfo"]} if "shardInfo" in own else {}
            yield [(EventType.BOOKMARK, {"metadata": {"resourceVersion": since, **shown}})]
        timeout = self._server_timeout
        if patience:
            timeout = min(timeout, max(1.0, patience * _SHARE_OF_INACTIVITY_TIMEOUT))
        send = functools.partial(
            self.request, backoffs=_NO_RETRIES, total=timeout + _WATCH_GRACE, read_timeout=patience
        )
        async with contextlib.aclosing(kopf_adapter.watch(send, scope, since, timeout)) as batches:
            async for batch in batches:
                yield batch

    # What is served.

    def topology(
        self, selectors: frozenset[ResourceSelector], namespaces: frozenset[str], clusterwide: bool
    ) -> AsyncGenerator[Topology, None]:
        return self._discovery.topology(selectors, namespaces, clusterwide)

    async def groups(self) -> Sequence[str]:
        """The API groups that the server has; the core group is the empty one. Raises `ApiError`."""
        return await scan_groups(self._get_path)

    async def scan(self, group: str) -> Sequence[Resource]:
        """The resources of one group, in all its versions. Raises `ApiError`."""
        return await scan_group(self._get_path, group)

    async def _get_path(self, path: str) -> Any:
        return await self.json("GET", path)


async def _let_others_work(count: int) -> None:
    """
    Give so many objects the time to be run, if their handlers have little to do.

    They are still near to the processor then, and don't pile up in memory. Handlers that wait hold nothing up: without
    work, a turn of the loop takes next to no time.
    """
    for _ in range(count // 2):  # with two cores, four runs take two turns
        await asyncio.sleep(0)


async def _parts(
    answer: Response, request: str, decode_items: Decode
) -> AsyncGenerator[tuple[Sequence[Raw], Raw], None]:
    """The objects of one page as they arrive, with the list's metadata, which is empty before the last of them."""
    decoder = ListDecoder(decode_items)
    try:
        async for piece in answer:
            if items := decoder.feed(piece):
                yield items, {}
        rest = decoder.end()
    except (OSError, ValueError) as error:
        raise unreadable(error, request) from error
    finally:
        answer.close()
    yield _contents(rest, request)


def _contents(answer: Any, request: str) -> tuple[Sequence[Raw], Raw]:
    """
    The objects of a list, and its metadata. Raises `ApiError` for anything else.

    What is taken for an empty list by mistake is taken for the end of all objects.
    """
    if isinstance(answer, dict) and "items" in answer:
        items, meta = answer["items"], answer.get("metadata")
        if isinstance(items, list | None) and isinstance(meta, dict | None):
            return items or [], meta or {}  # some servers say null for an empty list
    raise ApiError(f"the response to {request} is not a Kubernetes list, but {_shape(answer)}", status=502)


def _shape(answer: Any) -> str:
    """What an answer is, without its values: there may be secrets among them."""
    if not isinstance(answer, dict):
        return f"of the type {type(answer).__name__}"
    fields = f"with the fields {', '.join(answer)}" if answer else "without fields"
    return f"{answer.get('kind') or 'an object'} {fields}"


def _with_kind(items: Sequence[Raw], resource: Resource) -> Sequence[Raw]:
    """The objects of a list, each with its kind, which the items of built-in lists don't name."""
    for item in items:
        if isinstance(item, dict) and "kind" not in item:
            item["apiVersion"], item["kind"] = resource.api_version, resource.kind
    return items


def _is_decoded(item: Raw) -> bool:
    """Return whether a listed object could be decoded, and log it if not."""
    if (reason := reason_of(item)) is not None:
        logger.warning("Skipping %s %s, which can't be decoded: %s.", item.get("kind"), reference(item), reason)
    return reason is None


def _managed_by(manager: str | None) -> dict[str, str] | None:
    return {"fieldManager": manager} if manager else None


def _selecting(scope: WatchScope) -> dict[str, str]:
    params = {}
    if scope.label_selector:
        params["labelSelector"] = scope.label_selector
    if scope.field_selector:
        params["fieldSelector"] = scope.field_selector
    if scope.shards:
        params["shardSelector"] = scope.shards
    return params
