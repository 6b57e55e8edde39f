"""
Render objects in full, as a Table or as metadata only, according to the Accept header.

Full objects are assembled from their stored JSON without decoding.
"""

import json
from collections.abc import Iterator

import yaml
from aiohttp import web

from opkit._apiserver import errors
from opkit._apiserver.http.documents import tables
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.storage.pages import ListPage
from opkit._apiserver.storage.records import Record, encode
from opkit._core.api.body import Raw
from opkit._core.timing.clock import time_of_day
from opkit.errors import ApiError

JSON, YAML = "application/json", "application/yaml"
_DUMPER = getattr(yaml, "CSafeDumper", yaml.SafeDumper)


class FullView:
    """Render objects in full, as JSON."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint

    def one(self, record: Record) -> bytes:
        return self._endpoint.encode(record)

    def page(self, page: ListPage) -> bytes:
        head = {
            "kind": self._endpoint.list_kind,
            "apiVersion": self._endpoint.api_version,
            "metadata": _list_meta(page),
        }
        items = b",".join(map(self._endpoint.encode_item, page.records))
        return encode(head)[:-1] + b',"items":[' + items + b"]}"

    def event(self, type: str, record: Record) -> bytes:
        return self._endpoint.event(type, record)


class TableView:
    """Render objects as the Table that `kubectl get` prints."""

    def __init__(self, endpoint: Endpoint, include: str) -> None:
        self._endpoint = endpoint
        self._include = include

    def one(self, record: Record) -> bytes:
        return encode(self._table([record], {"resourceVersion": str(record.version)}))

    def page(self, page: ListPage) -> bytes:
        return encode(self._table(page.records, _list_meta(page)))

    def event(self, type: str, record: Record) -> bytes:
        return any_event(type, self._table([record], {"resourceVersion": str(record.version)}))

    def _table(self, records: list[Record], meta: Raw) -> Raw:
        bodies = [self._endpoint.decode(record) for record in records]
        return tables.table(self._endpoint, bodies, meta, time_of_day(), self._include)


class MetadataView:
    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint

    def one(self, record: Record) -> bytes:
        return encode(tables.partial(self._endpoint.decode(record)))

    def page(self, page: ListPage) -> bytes:
        items = [tables.partial(self._endpoint.decode(record)) for record in page.records]
        head = {
            "kind": "PartialObjectMetadataList",
            "apiVersion": "meta.k8s.io/v1",
            "metadata": _list_meta(page),
        }
        return encode({**head, "items": items})

    def event(self, type: str, record: Record) -> bytes:
        return any_event(type, tables.partial(self._endpoint.decode(record)))


type ObjectView = FullView | TableView | MetadataView


def choose(request: web.BaseRequest, endpoint: Endpoint, is_stream: bool = False) -> ObjectView:
    """Return the view for the first supported format in the Accept header. Raises 406 if there is none."""
    for media, shape in _accepted(request):
        if media == YAML and is_stream:
            continue
        if shape == "table":
            return TableView(endpoint, request.query.get("includeObject", "Metadata"))
        if shape in ("partialobjectmetadata", "partialobjectmetadatalist"):
            return MetadataView(endpoint)
        if not shape:
            return FullView(endpoint)
    message = f"only the following media types are accepted: {JSON}{'' if is_stream else f', {YAML}'}"
    raise ApiError.of(406, "NotAcceptable", message)


def _accepted(request: web.BaseRequest) -> Iterator[tuple[str, str]]:
    """Yield each supported media type in the Accept header with its `as=` parameter, in order."""
    for part in (request.headers.get("Accept") or "*/*").split(","):
        media, *parameters = (word.strip().lower() for word in part.split(";"))
        # Clients that prefer protobuf also accept JSON.
        if media in (YAML, JSON, "application/*", "*/*"):
            yield media, next((word.partition("=")[2] for word in parameters if word.startswith("as=")), "")


def in_accepted_format(request: web.BaseRequest, response: web.StreamResponse) -> web.StreamResponse:
    """Convert a JSON response, including an error, to YAML if the client prefers that."""
    if not isinstance(response, web.Response) or response.content_type != JSON:
        return response
    if next((media for media, _ in _accepted(request)), JSON) != YAML or not isinstance(response.body, bytes):
        return response
    text = yaml.dump(json.loads(response.body), Dumper=_DUMPER, allow_unicode=True)
    converted = web.Response(text=text, status=response.status, content_type=YAML)
    if "Retry-After" in response.headers:
        converted.headers["Retry-After"] = response.headers["Retry-After"]
    return converted


def bookmark(endpoint: Endpoint, view: ObjectView, version: int, is_end_of_list: bool = False) -> bytes:
    """Encode a BOOKMARK event, optionally marking the end of the initial events."""
    meta: Raw = {"resourceVersion": str(version)}
    if is_end_of_list:
        meta["annotations"] = {"k8s.io/initial-events-end": "true"}
    body = {"kind": endpoint.kind.kind, "apiVersion": endpoint.api_version, "metadata": meta}
    return any_event("BOOKMARK", tables.partial(body) if isinstance(view, MetadataView) else body)


def error_event(error: ApiError) -> bytes:
    return any_event("ERROR", errors.status_of(error))


def any_event(type: str, body: Raw) -> bytes:
    return encode({"type": type, "object": body}) + b"\n"


def _list_meta(page: ListPage) -> Raw:
    meta: Raw = {"resourceVersion": str(page.version)}
    if page.token:
        meta["continue"] = page.token
    if page.remaining is not None:
        meta["remainingItemCount"] = page.remaining
    if page.shards:
        meta["shardInfo"] = {"selector": page.shards}
    return meta


def document(body: object, status: int = 200) -> web.Response:
    return json_response(json.dumps(body, separators=(",", ":")).encode(), status)


def json_response(text: bytes, status: int = 200) -> web.Response:
    return web.Response(body=text, status=status, content_type=JSON)
