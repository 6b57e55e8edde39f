"""Reject the requests that the generated roles don't allow, and keep them to fail the test."""

from collections.abc import Mapping

from opkit._apiserver.store import ClusterStore
from opkit._core.api.protocol import is_optional_request
from opkit._leaderelection.election_loop import LEASES
from opkit.testing._callers import handler_line
from opkit.testing._failures import MissingPermission
from opkit.testing._rbac import messages
from opkit.testing._rbac.roles import GeneratedRoles
from opkit.testing._request_attributes import Attributes


class Authorizer:
    """Authorize the requests of all operator processes in one simulated cluster."""

    def __init__(self, roles: GeneratedRoles, store: ClusterStore) -> None:
        self._roles = roles
        self._store = store
        self._remedies: set[str] = set()
        self._unreported: list[str] = []

    def check(self, request: Attributes, body: object = None) -> None:
        """Raise `Forbidden` unless the roles allow a request."""
        verb = self._denied_verb(request, body)
        if verb is None:
            return
        line = handler_line()
        if not line and (request.group, request.plural) == LEASES.kind_key:
            return  # a test may turn on leader election, whose option brings its own rules
        if not is_optional_request.get():
            self._note(request, line)
        raise messages.forbidden(request._replace(verb=verb), self._roles.installation)

    def check_completed(self, requests: Mapping[Attributes, str]) -> None:
        """Check reads that have already got their responses. Each is given with its source line."""
        for request, line in requests.items():
            if not self._roles.allows(request):
                self._note(request, line)

    def take_failure(self) -> MissingPermission | None:
        """Return the error for the requests that were denied since the last call, if any."""
        if not self._unreported:
            return None
        failure = MissingPermission(messages.report(self._unreported, self._roles.observed))
        self._unreported.clear()
        return failure

    def _denied_verb(self, request: Attributes, body: object) -> str | None:
        verb = "patch" if request.verb == "apply" else request.verb
        if not self._roles.allows(request._replace(verb=verb)):
            return verb
        if self._creates_object(request, body) and not self._roles.allows(request._replace(verb="create")):
            return "create"
        return None

    def _creates_object(self, request: Attributes, body: object) -> bool:
        """Return whether a request is an apply that creates its object."""
        kind = self._store.kind_at((request.group, request.plural)) if request.verb == "apply" else None
        if kind is None or not kind.served_versions:
            return False
        match body:
            case {"metadata": {"uid": uid}} if uid:
                return False  # a missing object is a conflict then
        namespace = request.namespace if kind.namespaced else None
        return self._store.find(kind.preferred, request.name or "", namespace) is None

    def _note(self, request: Attributes, line: str) -> None:
        remedy = messages.remedy(request, self._roles)
        if remedy not in self._remedies:  # retries must not fail a test again after it has expected the error
            self._remedies.add(remedy)
            self._unreported.append(f"{line or 'opkit'}: RBAC denies {messages.describe(request)}; {remedy}")
