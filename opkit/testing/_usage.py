"""
Record the API requests of operators under test, for `pytest --opkit-rbac FILE`.

Leader election requests are omitted, because `opkit generate` adds their permissions itself.
"""

from __future__ import annotations

from collections.abc import Iterable

from opkit._core.api.protocol import is_optional_request
from opkit._core.api.resource import Resource

Request = tuple[str, str, str]
"""An API request as RBAC sees it: the API group, the resource or `resource/subresource`, and the verb."""

# The verbs that the API server authorizes, where they differ from the request's verb.
_VERBS = {"apply": ("create", "patch")}

_OWN_GROUPS = ("coordination.k8s.io", "authorization.k8s.io")


class Requests:
    """Collect the distinct API requests that operators make in a test session, to derive RBAC rules from."""

    def __init__(self) -> None:
        self.seen: set[Request] = set()
        self.is_on = False

    def note(self, verb: str, resource: Resource, subresource: str | None) -> None:
        """
        Record an API request if `--opkit-rbac` is given, unless the request is optional or part of leader election.
        """
        if self.is_on and resource.group not in _OWN_GROUPS and not is_optional_request.get():
            name = f"{resource.plural}/{subresource}" if subresource else resource.plural
            self.seen.update((resource.group, name, one) for one in _VERBS.get(verb, (verb,)))

    def merge(self, others: Iterable[Iterable[str]]) -> None:
        """Add the API requests that a pytest-xdist worker process recorded."""
        self.seen.update((group, resource, verb) for group, resource, verb in others)


REQUESTS = Requests()
