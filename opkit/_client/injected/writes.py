"""
Recognize API writes among the HTTP requests of handlers' injected clients.

opkit records these writes so that a handler's `secondary()` lookups, which read the cache, return the written objects.
"""

import contextlib
import dataclasses
import json
import re
import time
import urllib.parse
from collections.abc import Callable, Iterable
from typing import Any

from opkit._core.api.body import Raw, metadata
from opkit._core.api.resource import Resource

_VERBS = {"POST": "create", "PUT": "replace", "PATCH": "patch", "DELETE": "delete"}

_PATH = re.compile(
    r"/(?:api|apis/(?P<group>[^/]+))/(?P<version>[^/]+)"
    # `/namespaces/a/status` is a subresource of a Namespace.
    r"(?:/namespaces/(?P<namespace>[^/]+)(?!/(?:status|finalize)$))?"
    r"/(?P<plural>[^/]+)(?:/(?P<name>[^/]+)(?:/(?P<subresource>[^/]+).*)?)?"
)

# These change no object, and their responses can be endless.
_CONNECTIONS = frozenset({"attach", "exec", "portforward", "proxy"})


@dataclasses.dataclass(eq=False, slots=True)
class ClientWrite:
    verb: str
    resource: Resource
    namespace: str | None
    name: str | None
    subresource: str | None
    payload: Any = dataclasses.field(default=None, repr=False)
    """The request body, as the client library has it: decoded or as text."""
    began: float = dataclasses.field(default_factory=time.monotonic)
    is_confirmed: bool = False
    """Whether the API server confirmed the write. If not, the write may or may not have been applied."""
    response: Raw | None = None
    """The written object, or the Status of its deletion. `None` if the response was anything else, such as a Scale."""

    def confirm(self, content: str | bytes) -> None:
        """Mark the write as successful, and keep the response body if it is the written object or a deletion Status."""
        body = _decode_object(content)
        is_object = body.get("apiVersion") == self.resource.api_version and metadata(body).get("uid")
        is_deletion = self.verb == "delete" and self.name and body.get("kind") == "Status"
        self.is_confirmed, self.response = True, body if is_object or is_deletion else None


OnWrite = Callable[[ClientWrite], None]


def send_and_report_write(
    write: ClientWrite | None,
    on_write: OnWrite,
    send: Callable[[], Any],
    status_of: Callable[[Any], int],
    content_of: Callable[[Any], str | bytes],
) -> Any:
    """Return the response of `send`, and call `on_write` for a write that the server does not reject."""
    if write is None:
        return send()
    status = 0
    try:
        response = send()
        if 200 <= (status := status_of(response)) < 300:
            write.confirm(content_of(response))
        return response
    finally:
        if not is_rejection(status):
            on_write(write)


def is_rejection(status: int) -> bool:
    """Return whether a response's status shows that a write was not applied."""
    return 300 <= status < 500


def is_connection(path: str) -> bool:
    """Return whether a URL path leads to a container or a Service, as for `exec` and `proxy`."""
    found = _PATH.search(path)
    return found is not None and found["subresource"] in _CONNECTIONS


def parse_write(
    server: str, method: str, url: str, body: Any, query: Iterable[tuple[str, Any]] = ()
) -> ClientWrite | None:
    """
    Describe an HTTP request as a `ClientWrite`, or return `None` if it changes no object.

    `query` holds URL parameters that are not part of `url`.
    """
    if (verb := _VERBS.get(method.upper())) is None:
        return None
    parts = urllib.parse.urlsplit(url)
    path = re.sub("/+", "/", parts.path).rstrip("/").removeprefix(urllib.parse.urlsplit(server).path.rstrip("/"))
    found = _PATH.fullmatch(urllib.parse.unquote(path))
    if found is None or found["subresource"] in _CONNECTIONS:
        return None
    options = {
        **(_decode_object(body) if verb == "delete" else {}),
        **urllib.parse.parse_qs(parts.query),
        **dict(query),
    }
    if options.get("dryRun"):
        return None
    resource = Resource(found["group"] or "", found["version"], found["plural"], namespaced=bool(found["namespace"]))
    return ClientWrite(verb, resource, found["namespace"], found["name"], found["subresource"], body)


def _decode_object(body: Any) -> Raw:
    """Return a body as a dict, which is empty unless the body is a JSON object."""
    if isinstance(body, str | bytes):
        with contextlib.suppress(ValueError):
            body = json.loads(body)
    return body if isinstance(body, dict) else {}
