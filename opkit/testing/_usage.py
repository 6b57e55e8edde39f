"""
Record the API requests of operators under test, for `pytest --opkit-rbac FILE`.

The requests of opkit's own leader election are omitted, because `opkit generate` adds their permissions itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from opkit._core.api.protocol import is_optional_request
from opkit._core.api.resource import Resource
from opkit._runtime.handlers.run import current_run

Request = tuple[str, str, str]
"""An API request as RBAC sees it: the API group, the resource or `resource/subresource`, and the verb."""

# The verbs that the API server authorizes, where they differ from the request's verb.
_VERBS = {"apply": ("create", "patch")}

HTTP_VERBS = {"POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
"""The RBAC verbs of the HTTP methods that write one object."""

_OWN_GROUPS = ("coordination.k8s.io", "authorization.k8s.io")


class Requests:
    """Collect the distinct API requests that operators make in a test session, to derive RBAC rules from."""

    def __init__(self) -> None:
        self.seen: set[Request] = set()
        self.is_on = False

    def note(self, verb: str, resource: Resource, subresource: str | None) -> None:
        """Record a request of opkit's client, unless it is optional or part of leader election."""
        is_own = resource.group in _OWN_GROUPS and current_run.get() is None
        if self.is_on and not is_own and not is_optional_request.get():
            self._add(resource.group, resource.plural, subresource, verb)

    def note_http(self, method: str, segments: Sequence[str], *, is_watch: bool, is_apply: bool) -> None:
        """
        Record an HTTP request of kopf or of a client library.

        As in kube-apiserver, only the method and the URL count, so a request for an unknown resource is recorded too.
        """
        start = {"api": 2, "apis": 3}.get(segments[0]) if self.is_on and segments else None
        if start is None:
            return
        group, rest = segments[1] if start == 3 and len(segments) > 1 else "", list(segments[start:])
        verb = HTTP_VERBS.get(method, "get")
        if rest[:1] == ["watch"]:  # the deprecated form of the URL
            verb, rest = "watch", rest[1:]
        if len(rest) > 2 and rest[0] == "namespaces" and rest[2] not in ("status", "finalize"):
            rest = rest[2:]
        if not rest:
            return  # discovery needs no rule
        if len(rest) == 1:
            verb = {"get": "watch" if is_watch else "list", "delete": "deletecollection"}.get(verb, verb)
        elif len(rest) == 2 and verb == "patch" and is_apply:  # the apply of a subresource creates nothing
            verb = "apply"
        self._add(group, rest[0], rest[2] if len(rest) > 2 else None, verb)

    def _add(self, group: str, plural: str, subresource: str | None, verb: str) -> None:
        name = f"{plural}/{subresource}" if subresource else plural
        self.seen.update((group, name, one) for one in _VERBS.get(verb, (verb,)))

    def merge(self, others: Iterable[Iterable[str]]) -> None:
        """Add the API requests that a pytest-xdist worker process recorded."""
        self.seen.update((group, resource, verb) for group, resource, verb in others)


REQUESTS = Requests()
