"""Reject the requests that the generated roles don't allow, and keep them to fail the test."""

from collections.abc import Mapping, Sequence

from opkit._apiserver.store import ClusterStore
from opkit._core.api.protocol import is_optional_request
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.rbac.rules import rbac_call
from opkit._leaderelection.election_loop import LEASES
from opkit._registry.plan.resource_names import rbac_name
from opkit.errors import ApiError
from opkit.testing._callers import handler_line
from opkit.testing._failures import MissingPermission
from opkit.testing._rbac.roles import GeneratedRoles
from opkit.testing._usage import Attributes


class Authorizer:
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
        raise _forbidden(request._replace(verb=verb), self._roles.installation)

    def check_completed(self, requests: Mapping[Attributes, str]) -> None:
        """Check reads that have already got their responses. Each is given with its source line."""
        for request, line in requests.items():
            if not self._roles.allows(request):
                self._note(request, line)

    def take_failure(self) -> MissingPermission | None:
        """Return the error for the requests that were denied since the last call, if any."""
        if not self._unreported:
            return None
        failure = MissingPermission(_report(self._unreported, self._roles.observed))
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
        kind = self._store.kind_at((request.group, request.plural)) if request.verb == "apply" else None
        if kind is None or not kind.served_versions:
            return False
        match body:
            case {"metadata": {"uid": uid}} if uid:
                return False  # a missing object is a conflict then
        namespace = request.namespace if kind.namespaced else None
        return self._store.find(kind.preferred, request.name or "", namespace) is None

    def _note(self, request: Attributes, line: str) -> None:
        remedy = _remedy(request, self._roles)
        if remedy not in self._remedies:  # retries must not fail a test again after it has expected the error
            self._remedies.add(remedy)
            self._unreported.append(f"{line or 'opkit'}: RBAC denies {_describe(request)}; {remedy}")


def _forbidden(request: Attributes, installation: Installation) -> ApiError:
    """Return the error with which kube-apiserver denies a request."""
    resource = f"{request.plural}.{request.group}" if request.group else request.plural
    subject = f'{resource} "{request.name}"' if request.name else resource
    user = f"system:serviceaccount:{installation.namespace}:{installation.account_name}"
    scope = f'in the namespace "{request.namespace}"' if request.namespace else "at the cluster scope"
    message = (
        f'{subject} is forbidden: User "{user}" cannot {request.verb} resource "{request.resource}" '
        f'in API group "{request.group}" {scope}'
    )
    details = {"name": request.name, "group": request.group, "kind": request.plural}
    return ApiError.of(403, "Forbidden", message, details={key: value for key, value in details.items() if value})


def _describe(request: Attributes) -> str:
    name = f' "{request.name}"' if request.name else ""
    scope = f"in the namespace {request.namespace}" if request.namespace else "at the cluster scope"
    return f"{request.verb} {rbac_name(request.group, request.resource)}{name} {scope}"


def _remedy(request: Attributes, roles: GeneratedRoles) -> str:
    """Return the change that allows a denied request."""
    verbs = [verb for verb in request.verbs if not roles.allows(request._replace(verb=verb))]
    watched = roles.installation_for(request).listed_namespaces
    is_outside = bool(watched) and request.namespace not in watched and roles.is_namespaced(request)
    call = rbac_call(request.group, request.resource, verbs, request.namespace if is_outside else None)
    if is_outside and request.namespace is None:
        return (
            f"an operator that watches only {', '.join(watched)} gets Roles, so name a namespace in the request, or "
            f"watch all namespaces; either needs @{call}"
        )
    return f"add @{call}"


def _report(denials: Sequence[str], observed: str | None) -> str:
    """Return the message that fails a test. Each denial has one line, because summaries show only the first."""
    lines = list(denials)
    if observed is not None:
        lines.append(f"If the record is out of date, run `pytest --opkit-rbac {observed}`.")
    return "\n".join(lines)
