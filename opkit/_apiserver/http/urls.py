"""Resolve a URL's path to a resource, and parse its query. Invalid parameters are rejected with 400 or 422."""

import dataclasses
import re
from collections.abc import Callable, Iterator, Mapping

from aiohttp import web

from opkit._apiserver import errors
from opkit._apiserver.errors import Cause
from opkit._apiserver.http import notices
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.storage.shards import ShardSelector
from opkit._apiserver.storage.watchers import Selection
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.writes.options import (
    FIELD_VALIDATION,
    MANAGER_LIMIT,
    Options,
    bad_options,
    check_dry_run,
    check_manager,
)
from opkit._core.api.protocol import LogOptions
from opkit.errors import ApiError

_INTEGER = re.compile(r"[+-]?\d{1,18}")
_MATCH = "resourceVersionMatch"
_WRITES = {"POST": "Create", "PUT": "Update", "PATCH": "Patch"}


class NoSuchPath(Exception):
    """Report an unknown path, for which kube-apiserver returns plain text instead of a Status."""


@dataclasses.dataclass(frozen=True, slots=True)
class Route:
    """Identify a collection (without `name`), an object or a subresource."""

    endpoint: Endpoint
    namespace: str | None = None
    name: str | None = None
    subresource: str = ""


def resolve(store: ClusterStore, parts: list[str]) -> Route:
    """
    Resolve the segments of a URL path below /api or /apis to a resource, namespace, name and subresource.

    Raises `NoSuchPath` for an unknown path, or a 404 `ApiError` for an unknown resource in the core group.
    """
    if parts[0] == "api" and len(parts) > 2:
        return _resolve(store, "", parts[1], parts[2:])
    if parts[0] == "apis" and len(parts) > 3:
        return _resolve(store, parts[1], parts[2], parts[3:])
    raise NoSuchPath


def _resolve(store: ClusterStore, group: str, version: str, rest: list[str]) -> Route:
    namespace = None
    # /namespaces/NAME/status is a subresource, whereas /namespaces/NAME/pods is a collection.
    if rest[0] == "namespaces" and len(rest) > 2 and rest[2] not in ("status", "finalize"):
        namespace, rest = rest[1], rest[2:]
    try:
        endpoint = store.endpoint(group, version, rest[0])
    except ApiError:
        # Under /apis, an unknown resource gets a plain-text 404 instead of a Status.
        if group:
            raise NoSuchPath from None
        raise
    if len(rest) > 3:
        raise NoSuchPath
    name, subresource = [*rest[1:], "", ""][:2]
    is_namespaced = endpoint.kind.namespaced
    if (namespace is not None and not is_namespaced) or (namespace is None and is_namespaced and name):
        raise NoSuchPath
    if subresource:
        endpoint.require_subresource(subresource, name)
    return Route(endpoint, namespace, name or None, subresource)


@dataclasses.dataclass(frozen=True, slots=True)
class ListQuery:
    selection: Selection
    version: int | None
    is_exact: bool
    limit: int
    token: str
    timeout: int | None
    bookmarks: bool
    initial_events: bool
    """Whether a watch starts with ADDED events for all existing objects."""


def parse_list(
    request: web.BaseRequest, namespace: str | None, shards: Callable[[str | None], ShardSelector | None]
) -> ListQuery:
    """Parse the query parameters of a list or watch request. `shards` parses the `shardSelector` parameter."""
    query = request.query
    is_watch = parse_boolean(query.get("watch"))
    if problems := list(_watch_problems(query) if is_watch else _list_problems(query)):
        raise bad_options("List", *problems)
    version = _version(query.get("resourceVersion", ""), is_watch)
    initial_events = query.get("sendInitialEvents")
    selection = Selection.parse(namespace, query.get("labelSelector"), query.get("fieldSelector"))
    return ListQuery(
        selection=dataclasses.replace(selection, shards=shards(query.get("shardSelector"))),
        version=version,
        is_exact=query.get(_MATCH) == "Exact",
        limit=max(0, _integer(query.get("limit")) or 0),
        token=query.get("continue", ""),
        timeout=_integer(query.get("timeoutSeconds")),
        bookmarks=parse_boolean(query.get("allowWatchBookmarks")),
        initial_events=version is None if initial_events is None else parse_boolean(initial_events),
    )


def _list_problems(query: Mapping[str, str]) -> Iterator[Cause]:
    match, version = query.get(_MATCH, ""), query.get("resourceVersion", "")
    if match and not version:
        yield errors.forbidden_value(
            "resourceVersionMatch", "resourceVersionMatch is forbidden unless resourceVersion is provided"
        )
    if match and query.get("continue"):
        yield errors.forbidden_value(
            "resourceVersionMatch", "resourceVersionMatch is forbidden when continue is provided"
        )
    if match not in ("", "Exact", "NotOlderThan"):
        yield errors.unsupported_value(_MATCH, match, ("Exact", "NotOlderThan", ""))
    if match == "Exact" and version == "0":
        yield errors.forbidden_value(_MATCH, f'{_MATCH} "exact" is forbidden for resourceVersion "0"')
    if "sendInitialEvents" in query:
        yield errors.forbidden_value("sendInitialEvents", "sendInitialEvents is forbidden for list")


def _watch_problems(query: Mapping[str, str]) -> Iterator[Cause]:
    match, has_initial_events = query.get(_MATCH, ""), "sendInitialEvents" in query
    if has_initial_events and match != "NotOlderThan":
        yield errors.forbidden_value(_MATCH, f"sendInitialEvents requires setting {_MATCH} to NotOlderThan")
    if match and not has_initial_events:
        reason = f"{_MATCH} is forbidden for watch unless sendInitialEvents is provided"
        yield errors.forbidden_value(_MATCH, reason)
    if match not in ("", "NotOlderThan"):
        yield errors.unsupported_value(_MATCH, match, ("NotOlderThan",))


def parse_log(request: web.BaseRequest) -> LogOptions:
    """Return the options of a request for a Pod's log. Raises 400 or 422 for an invalid number."""
    query = request.query
    try:
        tail, since, limit = (
            int(query[key]) if key in query else None for key in ("tailLines", "sinceSeconds", "limitBytes")
        )
    except ValueError as error:
        raise errors.bad_request(str(error)) from None
    previous, timestamps = parse_boolean(query.get("previous")), parse_boolean(query.get("timestamps"))
    try:
        return LogOptions(query.get("container"), tail, since, previous, timestamps, limit)
    except ValueError as error:
        raise ApiError.of(422, "Invalid", f"PodLogOptions is invalid: {error}") from None


def parse_write(request: web.BaseRequest, subresource: str = "") -> Options:
    query = request.query
    manager = query.get("fieldManager", "")
    check_manager(manager, _WRITES[request.method])
    # The default field manager comes from the User-Agent: `kubectl/v1.31` becomes `kubectl`.
    agent = request.headers.get("User-Agent", "unknown").partition("/")[0][:MANAGER_LIMIT]
    return Options(
        manager=manager or agent,
        # A write to the scale subresource is an ordinary update of the spec.
        subresource=subresource if subresource != "scale" else "",
        dry_run=parse_dry_run(request),
        force=parse_boolean(query.get("force")),
        field_validation=_field_validation(request),
        warn=notices.warn,
    )


def _field_validation(request: web.BaseRequest) -> str:
    value = request.query.get("fieldValidation", "")
    if value not in ("", *FIELD_VALIDATION):
        cause = errors.unsupported_value("fieldValidation", value, ("", *sorted(FIELD_VALIDATION)))
        raise bad_options(_WRITES[request.method], cause)
    return value or "Warn"


def parse_dry_run(request: web.BaseRequest) -> bool:
    return check_dry_run(request.query.getall("dryRun", []), _WRITES.get(request.method, "Delete"))


def parse_boolean(text: str | None) -> bool:
    """Parse a boolean as apimachinery does: any present value except `false` and `0` is true."""
    return text is not None and text.lower() not in ("false", "0")


def _integer(text: str | None) -> int | None:
    if text is None or text == "":
        return None
    if not _INTEGER.fullmatch(text):
        raise errors.bad_request(f"strconv.ParseInt: parsing {errors.show(text)}: invalid syntax")
    return int(text)


def _version(text: str, is_watch: bool) -> int | None:
    """Parse a resourceVersion parameter. Returns `None` if it is absent or 0, which this server treats alike."""
    if not re.fullmatch(r"\d{0,18}", text, re.ASCII):
        shown = errors.show(text)
        problem = f"resourceVersion: Invalid value: {shown}: strconv.ParseUint: parsing {shown}: invalid syntax"
        # For a watch, kube-apiserver returns 500 here.
        raise ApiError.of(500, "", problem) if is_watch else errors.bad_request(f"invalid resource version: {problem}")
    return int(text or 0) or None
