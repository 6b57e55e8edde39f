"""
Usage: what operators under test ask of the API server, for `pytest --opkit-rbac FILE`.

Is told of each request; keeps the group, resource and verb of those that a role has to allow. The election's are not
among them: `opkit generate` knows what it needs.
"""

from __future__ import annotations

from collections.abc import Iterable

from opkit._core.api.protocol import is_optional_request
from opkit._core.api.resource import Resource

Request = tuple[str, str, str]
"""A group, a resource with its subresource, and a verb."""

# What a server asks its authorizer for, where that is not the verb of the request itself.
_VERBS = {"apply": ("create", "patch")}

_OWN_GROUPS = ("coordination.k8s.io", "authorization.k8s.io")


class Requests:
    """All requests of a session, each kind of them once."""

    def __init__(self) -> None:
        self.seen: set[Request] = set()
        self.is_on = False

    def note(self, verb: str, resource: Resource, subresource: str | None) -> None:
        """An operator has sent a request."""
        if self.is_on and resource.group not in _OWN_GROUPS and not is_optional_request.get():
            name = f"{resource.plural}/{subresource}" if subresource else resource.plural
            self.seen.update((resource.group, name, one) for one in _VERBS.get(verb, (verb,)))

    def merge(self, others: Iterable[Iterable[str]]) -> None:
        """Add what another process has seen."""
        self.seen.update((group, resource, verb) for group, resource, verb in others)


REQUESTS = Requests()
