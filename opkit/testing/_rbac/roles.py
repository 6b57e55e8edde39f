"""Derive the roles that `opkit generate` gives an operator under test, and decide which requests they allow."""

import dataclasses
from collections.abc import Mapping, Sequence
from pathlib import Path

from opkit._apiserver.store import ClusterStore
from opkit._cli.installation_options import project_installation
from opkit._core.api import namespace_patterns
from opkit._core.api.resource import CRDS
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.kinds import Kinds, RbacKind, kind_of
from opkit._generate.rbac.observed import granted_rules
from opkit._generate.rbac.rules import RoleScope, Rule
from opkit._generate.rbac.usage import UnusableUsage, Usage
from opkit._registry.plan.plan import Plan
from opkit._runtime.handlers.run import current_run
from opkit.testing._usage import REQUESTS, Attributes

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
