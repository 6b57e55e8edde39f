"""
Record the API requests of operators under test, for `pytest --opkit-rbac FILE`.

The requests of opkit's own leader election are omitted, because `opkit generate` adds their permissions itself.
"""

from collections.abc import Iterable

from opkit._core.api.protocol import ApiRequest, is_optional_request
from opkit._runtime.handlers.run import current_run
from opkit.testing._request_attributes import Attributes, of_request

Request = tuple[str, str, str]
"""An API request as RBAC sees it: the API group, the resource or `resource/subresource`, and the verb."""

_OWN_GROUPS = ("coordination.k8s.io", "authorization.k8s.io")


class Requests:
    """Collect the distinct API requests that operators make in a test session, to derive RBAC rules from."""

    def __init__(self) -> None:
        self.seen: set[Request] = set()
        self.is_on = False

    def note(self, request: ApiRequest) -> None:
        """Record a request of opkit's client, unless it is optional or part of leader election."""
        is_own = request.resource.group in _OWN_GROUPS and current_run.get() is None
        if self.is_on and not is_own and not is_optional_request.get():
            self.add(of_request(request))

    def add(self, request: Attributes) -> None:
        """Record a request of any client."""
        if self.is_on:
            self.seen.update((request.group, request.resource, verb) for verb in request.verbs)

    def merge(self, others: Iterable[Iterable[str]]) -> None:
        """Add the API requests that a pytest-xdist worker process recorded."""
        self.seen.update((group, resource, verb) for group, resource, verb in others)


REQUESTS = Requests()
