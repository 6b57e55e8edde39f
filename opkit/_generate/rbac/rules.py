"""
Derive the minimal RBAC rules of an operator from its handlers and deployment options.

The rules must allow every API request that opkit makes. `tests/e2e/kube/test_generated.py` runs operators under them.
"""

import dataclasses
import itertools
import re
from collections.abc import Collection, Iterable, Iterator, Mapping

from opkit._core.api.resource import ResourceSelector
from opkit._core.config.settings import LeaderElectionMode
from opkit._generate.deployment_options.installation import Certificates, Installation
from opkit._generate.kinds import Kinds, RbacKind
from opkit._generate.rbac.kopf_needs import watched_kinds
from opkit._generate.rbac.usage import Usage
from opkit._leaderelection.election_loop import LEASES, NEEDED, NEEDED_FOR_SHARDING, RECOMMENDED
from opkit._registry.plan.parts import ANCHORS, ControllerPlan, Handler, Permission, ResourcePlan
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.resource_names import rbac_name
from opkit._registry.plan.webhook_manifests import KINDS
from opkit.errors import Problem, RegistrationError

_READ = ("get", "list", "watch")

# Verbs for owned objects. Server-side apply needs `create` for objects that do not exist yet.
_OWNED = ("create", "delete", "patch")

_EVENTS = ("create", "patch")

RoleScope = str | None
"""The namespace of a Role, or `None` for a ClusterRole."""


@dataclasses.dataclass(frozen=True, slots=True, order=True)
class Rule:
    """Represent an RBAC rule that allows verbs on one resource, optionally only on named objects."""

    group: str
    resource: str
    names: tuple[str, ...]
    verbs: tuple[str, ...]

    def allows(self, verb: str, group: str, resource: str) -> bool:
        return verb in self.verbs and (self.group, self.resource, self.names) == (group, resource, ())


class Rules:
    """Collect RBAC rules, merged per namespace and resource."""

    def __init__(self, installation: Installation) -> None:
        self._installation = installation
        self._verbs: dict[RoleScope, dict[tuple[str, str, tuple[str, ...]], set[str]]] = {}

    def add(
        self, group: str, resource: str, verbs: Iterable[str], *, names: tuple[str, ...] = (), at: Iterable[RoleScope]
    ) -> None:
        for scope in at:
            self._verbs.setdefault(scope, {}).setdefault((group, resource, names), set()).update(verbs)

    def allow(self, kind: RbacKind, verbs: Iterable[str], subresource: str = "") -> None:
        """Add an RBAC rule that allows verbs on a resource in every namespace where the operator watches it."""
        resource = f"{kind.plural}/{subresource}" if subresource else kind.plural
        self.add(kind.group, resource, verbs, at=self.namespaces_of(kind))

    def namespaces_of(self, kind: RbacKind) -> tuple[RoleScope, ...]:
        return self._installation.role_scopes if kind.namespaced else (None,)

    def event_namespaces(self, kind: RbacKind) -> tuple[RoleScope, ...]:
        """Return the namespaces in which Events about a resource are created: `default` if it is cluster-scoped."""
        role_scopes = self._installation.role_scopes
        return role_scopes if kind.namespaced or None in role_scopes else ("default",)

    def by_namespace(self) -> dict[RoleScope, list[Rule]]:
        """Return the sorted RBAC rules by namespace, starting with the cluster-wide rules under `None`."""
        return {
            scope: sorted(Rule(*key, tuple(sorted(verbs))) for key, verbs in self._verbs[scope].items())
            for scope in sorted(self._verbs, key=lambda scope: (scope is not None, scope))
        }


def rules_for(
    plan: Plan, installation: Installation, usage: Usage | None = None, kinds: Kinds | None = None
) -> dict[RoleScope, list[Rule]]:
    """
    Return the operator's RBAC rules by namespace. With `usage`, verbs recorded in tests replace the default writes.

    Raises `RegistrationError` for resources whose group or plural cannot be determined.
    """
    rules = Rules(installation)
    kinds = kinds or Kinds(plan.definitions, placeholders=plan.placeholder_crds)
    resources = _ResourceRules(rules, kinds, usage)
    for resource in plan.resources:
        resources.add(resource)
    if resources.problems:
        raise RegistrationError(resources.problems)
    _add_installation(rules, installation)
    if installation.reviews_metrics_tokens:
        rules.add("authentication.k8s.io", "tokenreviews", ("create",), at=(None,))
        rules.add("authorization.k8s.io", "subjectaccessreviews", ("create",), at=(None,))
    if installation.webhook_certs is Certificates.AUTO:
        _add_certificates(rules, plan, installation)
    if plan.kopf_handlers:
        _add_kopf(rules, plan, kinds, installation)
    for one in plan.permissions:
        name = permitted_resource(one, kinds)
        plural = name.partition("/")[0]
        role_scopes = rules.namespaces_of(kinds.named(one.group, plural)) if one.namespace is None else (one.namespace,)
        rules.add(one.group, name, one.verbs, names=one.names, at=role_scopes)
    return rules.by_namespace()


def permitted_resource(permission: Permission, kinds: Kinds) -> str:
    """Return the `resource` or `resource/subresource` of an `opkit.rbac` call, with the plural from its CRD."""
    name, slash, subresource = permission.resource.partition("/")
    kind = kinds.get(ResourceSelector(name, permission.group))
    return f"{kind.plural}{slash}{subresource}" if kind is not None and kind.definition else permission.resource


def plural_warnings(kinds: Kinds) -> Iterator[str]:
    """Yield a warning for each unknown resource whose name does not look like a plural."""
    for kind in kinds.assumed:
        if not re.search(r"(?<![sui])s$|apis$", kind.plural):
            yield (
                f"{kind} is assumed to be a plural resource name; if it is not, use the plural in the handler, "
                "because RBAC rules require it, or pass its CRD with --crds"
            )


def wildcard_notes(plan: Plan) -> Iterator[str]:
    """Yield a note for each `"*"`, which adds no rule for the kinds that it stands for."""
    for resource in plan.resources:
        uses = [(one.reconcile, "owns", {*_READ, *_OWNED}) for one in resource.controllers if one.owned_any]
        uses += [(one.function, "refers to", set(_READ)) for one in resource.any_references]
        for handler, relation, verbs in uses:
            yield (
                f'{handler.name}() {relation} "*", which grants no permission on those kinds; add '
                f"{rbac_call('', 'RESOURCE', verbs)} for each, or bind another role to the operator's service account"
            )


def scope_warnings(kinds: Kinds, installation: Installation) -> Iterator[str]:
    """Yield a warning for each unknown resource that got a Role on the guess that it is namespaced."""
    for kind in kinds.assumed if None not in installation.role_scopes else ():
        yield (
            f"{kind} is assumed to be namespaced; if it is cluster-scoped, pass its CRD with --crds, or save it "
            "beside the handlers: "
            f"kubectl get crd {kind} -o yaml > {kind}.yaml"
        )


def missing_rule_messages(usage: Usage, rules: Mapping[RoleScope, Iterable[Rule]]) -> Iterator[str]:
    """Yield a message for each API request of the tests that no RBAC rule allows, with the `opkit.rbac` call to add."""
    rest = {key: set(verbs) for key, verbs in usage.used.items()}
    for rule in itertools.chain.from_iterable(rules.values()):
        for key in usage.covered(rule.group, rule.resource):
            rest[key].difference_update(rule.verbs)
    for (group, resource), verbs in sorted(rest.items()):
        if verbs:
            yield (
                f"the tests use {' and '.join(sorted(verbs))} on {resource}, which no RBAC rule allows: "
                f"add {rbac_call(group, resource, verbs)}"
            )


def rbac_call(group: str, resource: str, verbs: Iterable[str], namespace: str | None = None) -> str:
    words = ", ".join(f'"{verb}"' for verb in sorted(verbs))
    scope = f', namespace="{namespace}"' if namespace else ""
    return f'opkit.rbac("{rbac_name(group, resource)}", verbs=[{words}]{scope})'


class _ResourceRules:
    """Add the RBAC rules for the resources that handlers name, and collect the names that cannot be resolved."""

    def __init__(self, rules: Rules, kinds: Kinds, usage: Usage | None) -> None:
        self._rules = rules
        self._kinds = kinds
        self._usage = usage
        self.problems: list[Problem] = []

    def add(self, resource: ResourcePlan) -> None:
        """Add the RBAC rules for a reconciled resource, and for the resources that it owns or watches."""
        for kind in self._named([resource.resource], resource.controllers[0].reconcile):
            crosses = any(controller.cross_namespace for controller in resource.controllers)
            self._add_primary(kind, has_finalizers=bool(resource.finalizers) or crosses)
            if any(controller.owned_any for controller in resource.controllers):
                self._rules.allow(kind, ("patch",))  # for the record of kinds
            if resource.external_handlers:
                # Needed even if no test creates anything.
                self._rules.allow(kind, ("patch",))
                self._rules.allow(kind, ("patch",), "status")
            if any(controller.error_condition for controller in resource.controllers):
                # Needed even if no test makes a reconcile fail.
                self._rules.allow(kind, ("get", "patch"), "status" if kind.has_status else "")
        for controller in resource.controllers:
            self._add_owned(controller)
        for secondary in resource.secondaries:
            for kind in self._named([secondary.resource], secondary.mapper):
                self._rules.allow(kind, _READ)
        for reference in (*resource.references, *resource.chained):
            for kind in self._named([reference.resource], reference.function):
                self._rules.allow(kind, _READ)
                if reference.protect:
                    self._rules.allow(kind, ("patch",))
                    self._rules.add("", "events", _EVENTS, at=self._rules.event_namespaces(kind))
        if resource.selects_namespaces:
            self._rules.add("", "namespaces", ("list", "watch"), at=(None,))

    def _add_owned(self, controller: ControllerPlan) -> None:
        owned = dict.fromkeys(one.resource for one in controller.owned if one != ANCHORS)
        # opkit deletes children in other namespaces itself, or releases them after an orphan deletion.
        required = ("delete", "patch") if controller.cross_namespace else ()
        for kind in self._named(owned, controller.reconcile):
            self._rules.allow(kind, {*_READ, *required, *self._used(kind, _OWNED)})
        for kind in self._named([ANCHORS.resource] if controller.cross_namespace else (), controller.reconcile):
            self._rules.allow(kind, (*_READ, "create", "delete"))

    def _add_primary(self, kind: RbacKind, *, has_finalizers: bool) -> None:
        self._rules.allow(kind, {*_READ, *(("patch",) if has_finalizers else self._used(kind, ("patch",)))})
        if kind.has_status and (written := self._used(kind, ("patch",), "status")):
            self._rules.allow(kind, {"get", *written}, "status")
        # Some clusters, such as OpenShift, require this to set `blockOwnerDeletion` on an owner reference.
        self._rules.allow(kind, ("update",), "finalizers")
        self._rules.add("", "events", _EVENTS, at=self._rules.event_namespaces(kind))

    def _used(self, kind: RbacKind, guess: Collection[str], subresource: str = "") -> Collection[str]:
        """Return the verbs that tests used on a resource, or the default verbs `guess` without `--observed`."""
        return guess if self._usage is None else self._usage.verbs(kind, subresource)

    def _named(self, selectors: Iterable[ResourceSelector], handler: Handler) -> Iterator[RbacKind]:
        for selector in selectors:
            try:
                yield self._kinds.find(selector)
            except ValueError as error:
                self.problems.append(Problem(handler.file, handler.line, f"{error}, or pass its CRD with --crds"))


def _add_installation(rules: Rules, installation: Installation) -> None:
    """Add the RBAC rules that opkit needs to watch and reconcile: for CRDs, Namespaces and Leases."""
    if installation.has_only_webhooks:
        return
    if None in installation.role_scopes:
        # `get` distinguishes a deleted CRD from one that is temporarily not served.
        rules.add("apiextensions.k8s.io", "customresourcedefinitions", _READ, at=(None,))
    if installation.has_patterns:
        rules.add("", "namespaces", ("list", "watch"), at=(None,))
    if installation.is_elected:
        is_shared = installation.election is LeaderElectionMode.SHARDED
        verbs = NEEDED_FOR_SHARDING if is_shared else (*NEEDED, *RECOMMENDED)
        rules.add(LEASES.group, LEASES.plural, verbs, at=(installation.effective_lease_namespace,))


def _add_certificates(rules: Rules, plan: Plan, installation: Installation) -> None:
    """Add the RBAC rules with which the operator stores its webhooks' certificate and writes the `caBundle` fields."""
    own, home = (installation.webhook_name,), (installation.namespace,)
    rules.add("", "secrets", ("create",), at=home)  # RBAC can't restrict `create` to a name
    rules.add("", "secrets", ("get", "update"), names=own, at=home)
    for one in plan.webhooks:
        plural = f"{KINDS[one.kind].lower()}s"
        rules.add("admissionregistration.k8s.io", plural, ("get", "patch"), names=own, at=(None,))
    if converted := tuple(sorted(one.name for one in plan.conversions)):
        rules.add("apiextensions.k8s.io", "customresourcedefinitions", ("get", "patch"), names=converted, at=(None,))


def _add_kopf(rules: Rules, plan: Plan, kinds: Kinds, installation: Installation) -> None:
    """Add the RBAC rules for the requests that kopf itself makes for the hosted handlers."""
    for handler, kind in watched_kinds(plan, kinds):
        rules.allow(kind, ("list", "watch"))
        if handler.kind != "index":
            # kopf stores its progress, its finalizer, and the handlers' results and patches in the object.
            rules.allow(kind, ("patch",))
            if kind.has_status:
                rules.allow(kind, ("patch",), "status")
            rules.allow(kind, ("update",), "finalizers")  # `kopf.adopt` sets `blockOwnerDeletion`
        # Unlike opkit, kopf posts the Events of cluster-scoped objects in its own namespace.
        is_local = not kind.namespaced and None not in installation.role_scopes
        rules.add("", "events", ("create",), at=(installation.namespace,) if is_local else rules.namespaces_of(kind))
    # kopf can work without these, but only after retrying a 403 for about a minute.
    rules.add("apiextensions.k8s.io", "customresourcedefinitions", ("list", "watch"), at=(None,))
    if installation.served:
        rules.add("", "namespaces", ("list", "watch"), at=(None,))
