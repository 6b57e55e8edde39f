"""
Record the API requests of operators under test, for `pytest --opkit-rbac FILE`.

Leader election requests are omitted, because `opkit generate` adds their permissions itself.
"""

from __future__ import annotations

from collections.abc import Iterable

from opkit._core.api.protocol import is_optional_request
from opkit._core.api.resource import Resource

Request = tuple[str, str, str]
"""A group, a resource with its subresource, and a verb."""

# The verbs that the API server authorizes, where they differ from the request's verb.
_VERBS = {"apply": ("create", "patch")}

_OWN_GROUPS = ("coordination.k8s.io", "authorization.k8s.io")


class Requests:
    """Collect the distinct requests of a test session."""

    def __init__(self) -> None:
        self.seen: set[Request] = set()
        self.is_on = False

    def note(self, verb: str, resource: Resource, subresource: str | None) -> None:
        """Record a request, if recording is enabled."""
        if self.is_on and resource.group not in _OWN_GROUPS and not is_optional_request.get():
            name = f"{resource.plural}/{subresource}" if subresource else resource.plural
            self.seen.update((resource.group, name, one) for one in _VERBS.get(verb, (verb,)))

    def merge(self, others: Iterable[Iterable[str]]) -> None:
        """Add the requests recorded by another process."""
        self.seen.update((group, resource, verb) for group, resource, verb in others)


REQUESTS = Requests()
