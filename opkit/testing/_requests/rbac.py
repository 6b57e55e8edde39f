"""
Check the requests of an operator under test against the roles that `opkit generate` gives it.

A request that they don't allow is rejected, and kept to fail the test.
"""

import dataclasses
from collections.abc import Mapping, Sequence
from pathlib import Path

from opkit._apiserver.store import ClusterStore
from opkit._cli.installation_options import project_installation
from opkit._core.api import namespace_patterns
from opkit._core.api.protocol import is_optional_request
from opkit._core.api.resource import CRDS
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.kinds import Kinds, RbacKind, kind_of
from opkit._generate.rbac.observed import granted_rules
from opkit._generate.rbac.rules import RoleScope, Rule, rbac_call
from opkit._generate.rbac.usage import UnusableUsage, Usage
from opkit._leaderelection.election_loop import LEASES
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.resource_names import rbac_name
from opkit._runtime.handlers.run import current_run
from opkit.errors import ApiError
from opkit.testing._callers import handler_line
from opkit.testing._failures import MissingPermission
from opkit.testing._requests.usage import REQUESTS, Attributes

# Kubernetes binds every authenticated user to the ClusterRole system:basic-user.
_BASIC_USER = (
    Rule("authorization.k8s.io", "selfsubjectaccessreviews", (), ("create",)),
    Rule("authorization.k8s.io", "selfsubjectrulesreviews", (), ("create",)),
    Rule("authentication.k8s.io", "selfsubjectreviews", (), ("create",)),
)


class GeneratedRoles:
    """Hold the RBAC rules for a test's handlers, its namespaces and the project's `[tool.opkit]`."""

    def __init__(self, plan: Plan, store: ClusterStore, folders: Sequence[Path], namespaces: Sequence[str]) -> None:
        """Read the options of the project that has the handlers in `folders`. Raises `OpkitError`."""
        installation, self.observed = project_installation(plan, folders)
        self._production = None
        """The project's installation, if the test watches `default` only in place of its namespaces."""
        if not namespaces and installation.listed_namespaces:
            self._production = installation
            # Roles allow no cluster-wide watch. A test's objects are in `default`, unless it names a namespace.
            namespaces = sorted({*installation.listed_namespaces, "default"})
        self.namespaces = tuple(namespaces)
        """The namespaces that the operator must watch in the test."""
        served = namespace_patterns.split(namespaces) or installation.served
        self.installation = dataclasses.replace(installation, served=served)
        self._plan = plan
        self._store = store
        self._is_being_recorded = REQUESTS.is_on and bool(self.observed or plan.kopf_handlers)
        self._usage = None if self._is_being_recorded else _read_usage(self.observed)
        self._crd_versions: set[int] = set()
        self._custom_kinds: list[RbacKind] = []
        self._read_new_crds()
        self._generate_all()

    def allows(self, request: Attributes) -> bool:
        """Return whether the rules allow a request. They allow any while the record that they come from is made."""
        if self._is_being_recorded or is_allowed(self._rules_for(request), request):
            return True
        if self._read_new_crds():  # the names or the scope of a placeholder CRD may have been corrected
            self._generate_all()
        return is_allowed(self._rules_for(request), request)

    def installation_for(self, request: Attributes) -> Installation:
        """Return the installation whose rules apply. The test's Role in `default` is not for objects elsewhere."""
        run = current_run.get()
        is_for_other_namespace = run is not None and run.namespace not in (None, "default")
        # opkit lists in each watched namespace, and one task writes the Events of all objects.
        is_shared = request.verb in ("list", "watch") or request.plural == "events"
        return self._production if self._production and is_for_other_namespace and not is_shared else self.installation

    def _rules_for(self, request: Attributes) -> Mapping[RoleScope, Sequence[Rule]]:
        return self._rules if self.installation_for(request) is self.installation else self._production_rules

    def is_namespaced(self, request: Attributes) -> bool:
        return self._kinds().named(request.group, request.plural).namespaced

    def _read_new_crds(self) -> bool:
        """Note the kinds of the CRDs that have changed in the cluster, and return whether there are any."""
        records = [
            crd for crd in self._store.records(self._store.endpoint_for(CRDS)) if crd.version not in self._crd_versions
        ]
        self._crd_versions.update(crd.version for crd in records)
        self._custom_kinds[:0] = [kind_of(crd.body(), is_external=True) for crd in records]
        return bool(records)

    def _kinds(self) -> Kinds:
        return Kinds(self._plan.definitions, self._custom_kinds, self._plan.placeholder_crds)

    def _generate_all(self) -> None:
        self._rules = self._generate(self.installation)
        self._production_rules = self._generate(self._production) if self._production else self._rules

    def _generate(self, installation: Installation) -> dict[RoleScope, list[Rule]]:
        rules, _ = granted_rules(self._plan, installation, self._kinds(), self._usage)
        # kopf posts the Events of cluster-scoped objects in its own namespace, which is `default` in a test.
        if self._plan.kopf_handlers:
            own_events = [rule for rule in rules.get(installation.namespace, ()) if rule.resource == "events"]
            rules.setdefault("default", []).extend(own_events)
        return rules


def _read_usage(file: str | None) -> Usage | None:
    try:
        return None if file is None else Usage.read(file)
    except UnusableUsage as error:
        raise UnusableUsage(f"[tool.opkit] observed: {error}; record it with `pytest --opkit-rbac {file}`") from None


def is_allowed(rules: Mapping[RoleScope, Sequence[Rule]], request: Attributes) -> bool:
    """Return whether the ClusterRole, or the Role in a request's namespace, allows the request."""
    local_rules = rules.get(request.namespace, ()) if request.namespace else ()
    resources = ("*", request.resource, *([f"*/{request.subresource}"] if request.subresource else ()))
    return any(
        rule.resource in resources
        and rule.group in ("*", request.group)
        and (request.verb in rule.verbs or "*" in rule.verbs)
        and (not rule.names or request.name in rule.names)
        for rule in (*rules.get(None, ()), *local_rules, *_BASIC_USER)
    )


class Authorizer:
    def __init__(self, roles: GeneratedRoles, store: ClusterStore) -> None:
        self._roles = roles
        self._store = store
        self._remedies: set[str] = set()
        self._unreported: list[str] = []

    def replace_roles(self, roles: GeneratedRoles) -> None:
        """Check all later requests against another release's roles."""
        self._roles = roles
        self._remedies.clear()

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
