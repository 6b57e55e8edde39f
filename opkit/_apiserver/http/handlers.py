"""Handle HTTP requests for API resources by calling the in-memory store. Failures are raised as `ApiError`."""

import asyncio
import dataclasses
import random
from collections.abc import Awaitable, Callable
from typing import Any

from aiohttp import web

from opkit._apiserver import errors, scale
from opkit._apiserver.faults import FaultPlan
from opkit._apiserver.http import bodies, notices, urls, views
from opkit._apiserver.http.urls import NoSuchPath, Route
from opkit._apiserver.http.watches import WatchStream
from opkit._apiserver.kinds.builtin_kinds import RETURNED_WHEN_DELETED
from opkit._apiserver.storage.records import Record
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.webhooks import transport
from opkit._apiserver.webhooks.exchange import ADMIN
from opkit._apiserver.writes.delete import DeleteResult
from opkit._apiserver.writes.options import DeleteOptions, Options, bad_options, check_propagation
from opkit._apiserver.writes.subresources import POSTS

_WATCH_SECONDS = (1800, 3600)
"""The range of the default watch timeout in seconds. It is random, so that clients reconnect at different times."""

Handler = Callable[[web.BaseRequest, Route], Awaitable[web.StreamResponse]]


class ResourceHandlers:
    def __init__(self, store: ClusterStore, faults: FaultPlan) -> None:
        self._store = store
        self._faults = faults
        self._random = random.Random()
        self._streams: set[WatchStream] = set()

    def stop_streams(self) -> None:
        for stream in self._streams:
            stream.stop()

    async def respond(self, request: web.BaseRequest, route: Route) -> web.StreamResponse:
        """Handle one request, applying any injected fault."""
        verb, handle = self._verb(request, route)
        if verb not in route.endpoint.kind.verbs:
            raise errors.method_not_allowed(verb)
        if route.endpoint.version.warning:
            notices.warn(route.endpoint.version.warning)
        fault = self._faults.take(verb, route.endpoint.kind.plural, route.subresource)
        if fault.delay:
            await asyncio.sleep(fault.delay)
        if fault.error is not None and fault.error.status:
            raise fault.error
        if fault.error is not None:
            return _abort_connection(request)
        response = await handle(request, route)
        return _abort_connection(request) if fault.reply_lost else response

    async def _run(self, request: web.BaseRequest, route: Route, respond: Callable[[], web.Response]) -> web.Response:
        """Run the part of a request that uses the store, which is repeated if it has to wait for a webhook."""
        if self._store.webhooks.dispatcher.transport is None:
            return respond()

        def attempt() -> web.Response:
            if self._store.kind_at(route.endpoint.kind.key) is None:  # its CRD was deleted in the meantime
                raise errors.no_such_resource()
            return respond()

        return await transport.run(self._store.webhooks, attempt, _user(request), notices.warn)

    def _verb(self, request: web.BaseRequest, route: Route) -> tuple[str, Handler]:
        is_collection = route.name is None
        if route.subresource in POSTS:
            if request.method != "POST":
                raise errors.method_not_allowed(request.method)
            return "create", self._post
        if route.subresource == "log":
            if request.method != "GET":
                raise errors.method_not_allowed(request.method)
            return "get", self._log
        if request.method in ("GET", "HEAD"):
            if not is_collection:
                return "get", self._get
            is_watch = urls.parse_boolean(request.query.get("watch"))
            return ("watch", self._watch) if is_watch else ("list", self._list)
        if request.method == "POST" and not route.subresource:
            return "create", self._create
        if request.method in ("PUT", "PATCH") and is_collection:
            # kube-apiserver has no such route for built-in resources, but for custom resources it reports the missing
            # name.
            if route.endpoint.kind.is_builtin:
                raise errors.method_not_allowed(request.method)
            raise errors.bad_request("name must be provided")
        if request.method == "PUT":
            return "update", self._replace
        if request.method == "PATCH":
            return "patch", self._patch
        if request.method == "DELETE" and not route.subresource:
            return ("deletecollection", self._delete_collection) if is_collection else ("delete", self._delete)
        raise errors.method_not_allowed(request.method)

    async def _get(self, request: web.BaseRequest, route: Route) -> web.StreamResponse:
        view = views.choose(request, route.endpoint)
        record = self._store.get(route.endpoint, route.name or "", route.namespace)
        if route.subresource == "scale":
            return await self._run(request, route, lambda: _scale(route, record))
        return await self._run(request, route, lambda: views.json_response(view.one(record)))

    async def _log(self, request: web.BaseRequest, route: Route) -> web.StreamResponse:
        options = urls.parse_log(request)
        pod = self._store.get(route.endpoint, route.name or "", route.namespace).body()
        return web.Response(body=self._store.logs.read(pod, options), content_type="text/plain")

    async def _list(self, request: web.BaseRequest, route: Route) -> web.StreamResponse:
        view = views.choose(request, route.endpoint)
        query = urls.parse_list(request, route.namespace, self._store.shards)
        if query.version is not None and query.version > self._store.version:
            raise errors.too_large_version(query.version, self._store.version)

        def respond() -> web.Response:
            exactly = query.version if query.is_exact else None
            page = self._store.list(
                route.endpoint, query.selection, limit=query.limit, token=query.token, exactly=exactly
            )
            return views.json_response(view.page(page))

        return await self._run(request, route, respond)

    async def _watch(self, request: web.BaseRequest, route: Route) -> web.StreamResponse:
        view = views.choose(request, route.endpoint, is_stream=True)
        query = urls.parse_list(request, route.namespace, self._store.shards)
        timeout = query.timeout or self._random.uniform(*_WATCH_SECONDS)
        stream = WatchStream(self._store, route.endpoint, view, query, timeout)
        self._streams.add(stream)
        try:
            return await stream.serve(request, self._faults)
        finally:
            self._streams.discard(stream)

    async def _create(self, request: web.BaseRequest, route: Route) -> web.StreamResponse:
        if route.endpoint.kind.namespaced and route.namespace is None:
            raise NoSuchPath
        options = urls.parse_write(request)
        view = views.choose(request, route.endpoint)
        body, warnings = await bodies.read_object(request, route.endpoint)
        options = dataclasses.replace(options, warnings=warnings)

        def respond() -> web.Response:
            return views.json_response(
                view.one(self._store.create(route.endpoint, body, route.namespace, options)), 201
            )

        return await self._run(request, route, respond)

    async def _post(self, request: web.BaseRequest, route: Route) -> web.StreamResponse:
        options = urls.parse_write(request, route.subresource)
        _, posted = POSTS[route.subresource]
        body, _ = await bodies.read_object(request, posted)

        def respond() -> web.Response:
            response = self._store.create_subresource(route.endpoint, route.name or "", route.namespace, body, options)
            return views.document(response, 201)

        return await self._run(request, route, respond)

    async def _replace(self, request: web.BaseRequest, route: Route) -> web.StreamResponse:
        options = urls.parse_write(request, route.subresource)
        view = views.choose(request, route.endpoint)
        body, warnings = await bodies.read_object(request, route.endpoint, route.subresource)
        options = dataclasses.replace(options, warnings=warnings)
        name = route.name or ""

        def respond() -> web.Response:
            if route.subresource == "scale":
                record = self._store.get(route.endpoint, name, route.namespace)
                return _scale(route, scale.write(self._store, route.endpoint, record, body, options))
            return views.json_response(
                view.one(self._store.replace(route.endpoint, name, route.namespace, body, options))
            )

        return await self._run(request, route, respond)

    async def _patch(self, request: web.BaseRequest, route: Route) -> web.StreamResponse:
        options = urls.parse_write(request, route.subresource)
        view = views.choose(request, route.endpoint)
        type, (patch, warnings) = await bodies.read_patch(request, route.endpoint.kind.is_builtin)
        name = route.name or ""
        if type != "apply" and "force" in request.query:
            raise bad_options("Patch", errors.forbidden_value("force", "may not be specified for non-apply patch"))
        if type == "apply":
            # The manager decides what an apply may remove, so it is never guessed from the User-Agent.
            if not request.query.get("fieldManager"):
                raise bad_options("Patch", errors.required("fieldManager", "is required for apply patch"))
            _check_type(route, patch)
            _report_warnings(warnings, options)
        else:
            options = dataclasses.replace(options, warnings=warnings)

        def respond() -> web.Response:
            if type == "apply":
                record, is_new = self._store.apply(route.endpoint, name, route.namespace, patch, options)
                return views.json_response(view.one(record), 201 if is_new else 200)
            if route.subresource == "scale":
                record = self._store.get(route.endpoint, name, route.namespace)
                return _scale(route, scale.patch(self._store, route.endpoint, record, patch, type, options))
            record = self._store.patch(route.endpoint, name, route.namespace, patch, type, options)
            return views.json_response(view.one(record))

        return await self._run(request, route, respond)

    async def _delete(self, request: web.BaseRequest, route: Route) -> web.StreamResponse:
        view = views.choose(request, route.endpoint)
        options = await self._delete_options(request)

        def respond() -> web.Response:
            deleted = self._store.delete(route.endpoint, route.name or "", route.namespace, options)
            # Return the object while finalizers remain, and for certain kinds. Otherwise return a Status.
            if deleted.is_gone and route.endpoint.kind.key not in RETURNED_WHEN_DELETED:
                return views.document(_deletion_status(route, deleted))
            return views.json_response(view.one(deleted.record))

        return await self._run(request, route, respond)

    async def _delete_collection(self, request: web.BaseRequest, route: Route) -> web.StreamResponse:
        if route.endpoint.kind.namespaced and route.namespace is None:
            raise NoSuchPath
        view = views.choose(request, route.endpoint)
        query = urls.parse_list(request, route.namespace, self._store.shards)
        options = await self._delete_options(request)

        def respond() -> web.Response:
            return views.json_response(
                view.page(self._store.delete_collection(route.endpoint, query.selection, options))
            )

        return await self._run(request, route, respond)

    async def _delete_options(self, request: web.BaseRequest) -> DeleteOptions:
        """Read the delete options from the body, or else from the query."""
        body = await bodies.read_options(request)
        if body is not None:
            return DeleteOptions.parse(body)
        return DeleteOptions(
            propagation=check_propagation(request.query.get("propagationPolicy")),
            dry_run=urls.parse_dry_run(request),
        )


def _user(request: web.BaseRequest) -> dict[str, Any]:
    """Return the `userInfo` for admission webhooks: the administrator, or the user of `kubectl --as`."""
    if (name := request.headers.get("Impersonate-User")) is None:
        return ADMIN
    groups = request.headers.getall("Impersonate-Group", [])
    return {"username": name, "groups": list(dict.fromkeys([*groups, "system:authenticated"]))}


def _check_type(route: Route, patch: Any) -> None:
    """Raise 400 unless a server-side apply body has the apiVersion and kind that its URL implies."""
    endpoint = route.endpoint
    version, kind = patch.get("apiVersion") or "", patch.get("kind") or ""
    if (version, kind) != (endpoint.api_version, endpoint.kind.kind) and route.subresource != "scale":
        shown = version if "/" in str(version) else f"/{version}"
        raise errors.bad_request(f"invalid object type: {shown}, Kind={kind}")


def _report_warnings(warnings: tuple[str, ...], options: Options) -> None:
    """Reject, report or ignore the duplicate fields of a server-side apply, according to `fieldValidation`."""
    if warnings and options.field_validation == "Strict":
        raise errors.bad_request(f"error strict decoding patch: {', '.join(warnings)}")
    for warning in warnings if options.field_validation == "Warn" else ():
        options.warn(warning)


def _scale(route: Route, record: Record) -> web.Response:
    return views.document(scale.read(route.endpoint, record))


def _deletion_status(route: Route, deleted: DeleteResult) -> dict[str, object]:
    kind = route.endpoint.kind
    details = {
        "name": deleted.record.name,
        "group": kind.group,
        "kind": kind.plural,
        "uid": deleted.record.uid,
    }
    return {
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Success",
        "details": {key: value for key, value in details.items() if value},
    }


def _abort_connection(request: web.BaseRequest) -> web.StreamResponse:
    if request.transport is not None:
        request.transport.abort()
    # aiohttp requires a response, although it is never sent.
    return web.Response(status=500)
