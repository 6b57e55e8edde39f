"""Assemble an operator's manifests, as files or as one stream for kubectl."""

import dataclasses
import enum
from collections.abc import Iterable, Sequence

from opkit._core.api.body import Raw
from opkit._core.api.tool_marks import ARGO_OPTIONS
from opkit._files.generated_crds import NOT_PRUNED
from opkit._generate.crds import crd_sizes
from opkit._generate.deployment_options import table
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.kinds import Kinds, RbacKind
from opkit._generate.manifests import network_policy, user_roles, webhooks
from opkit._generate.manifests.monitoring import monitoring, reader_role
from opkit._generate.manifests.roles import account, roles
from opkit._generate.manifests.serialization import as_yaml
from opkit._generate.manifests.workload import deployment, disruption_budget, lease, namespace
from opkit._generate.rbac.kopf_needs import watched_kinds
from opkit._generate.rbac.rules import RoleScope, Rule
from opkit._registry.plan.plan import Plan

MARK = "# Made by opkit generate: change the handlers or its options, and run it again.\n"
"""The first line of each generated file, which distinguishes it from the user's files."""

DEFINITIONS, RBAC, OPERATOR, MONITORING = "crds", "rbac.yaml", "operator.yaml", "monitoring.yaml"
NAMESPACE, WEBHOOKS, KUSTOMIZATION = "namespace.yaml", "webhooks.yaml", "kustomization.yaml"
DISRUPTION_BUDGET = "disruption-budget.yaml"
USER_ROLES = "user-roles.yaml"
NETWORK_POLICY = "network-policy.yaml"

# Apply order: a Namespace precedes its contents, and a ServiceAccount precedes its pods.
_ORDER = (
    "Namespace",
    "CustomResourceDefinition",
    "ServiceAccount",
    "ClusterRole",
    "ClusterRoleBinding",
    "Role",
    "RoleBinding",
)


class Part(enum.StrEnum):
    """Name the outputs that the first argument of `opkit generate` can select."""

    CRD = "crd"
    RBAC = "rbac"
    OPERATOR = "operator"
    MONITORING = "monitoring"
    DOCKERFILE = "dockerfile"
    HELM = "helm"
    ALL = "all"

    def includes(self, *parts: Part) -> bool:
        return self is Part.ALL or self in parts


@dataclasses.dataclass(frozen=True, slots=True)
class Included:
    """Describe which of the objects that are normally applied separately a kustomization includes."""

    crds: bool = False
    other_crds: tuple[str, ...] = ()
    """The CRD files that stay in the kustomization, even if they are no longer generated."""
    namespace: bool = False
    """Whether the Namespace is in operator.yaml, instead of in its own file."""


class Manifests:
    def __init__(
        self, plan: Plan, installation: Installation, rules: dict[RoleScope, list[Rule]], kinds: Kinds
    ) -> None:
        """Prepare the manifests. Raises `RegistrationError` for a webhook whose resource can't be determined."""
        self.configurations = webhooks.configurations(plan, installation, kinds)
        self.definitions: Sequence[Raw] = [_annotated(crd) for crd in webhooks.definitions(plan, installation)]
        self.undefined = _resources_without_crd(plan, kinds)
        """The custom resources whose CRDs the user must provide."""
        self._installation = installation
        self._namespace = _not_pruned(home) if (home := namespace(installation)) else None
        self._rules = rules
        # No form of a PodDisruptionBudget is valid on all supported versions of Kubernetes.
        self._optional = [] if installation.disruption_budget else [DISRUPTION_BUDGET]
        self.user_roles = list(user_roles.cluster_roles(plan, installation, kinds))
        if user_roles.are_separate(installation):
            self._optional.append(USER_ROLES)

    def objects(self, part: Part, *, monitored: bool) -> dict[str, list[Raw]]:
        """Return the manifests of `part` (CRDs, RBAC, etc.) by file name. `all` includes monitoring if `monitored`."""
        installation = self._installation
        found: dict[str, list[Raw]] = {}
        if part.includes(Part.CRD):
            found |= {file_of(one): [one] for one in self.definitions}
        if part.includes(Part.OPERATOR):
            if self._namespace is not None:
                found[NAMESPACE] = [self._namespace]
            objects = (lease(installation), *webhooks.service_and_certificates(installation), deployment(installation))
            found[OPERATOR] = [one for one in objects if one is not None]
            if budget := disruption_budget(installation):
                found[DISRUPTION_BUDGET] = [budget]
            if installation.value(table.NETWORK_POLICY):
                found[NETWORK_POLICY] = [network_policy.policy(installation)]
        if part.includes(Part.RBAC):
            found[RBAC] = [account(installation), *roles(installation, self._rules)]
            if installation.reviews_metrics_tokens:
                found[RBAC].append(reader_role(installation))
            if self.user_roles:
                found[USER_ROLES] = self.user_roles
        if part is Part.MONITORING or (part is Part.ALL and monitored):
            found[MONITORING] = list(monitoring(installation))
        if part.includes(Part.OPERATOR) and self.configurations:
            # Last, so that the webhooks can't reject the objects that they need to start.
            found[WEBHOOKS] = self.configurations
        return found

    def in_order(self, part: Part, *, monitored: bool) -> list[Raw]:
        """Return the manifests of `part` (CRDs, RBAC, etc.) and their Namespace, in the order to apply them."""
        files = self.objects(part, monitored=monitored)
        objects = [one for name, found in files.items() if name not in self._optional for one in found]
        if self._namespace is not None and part in (Part.RBAC, Part.MONITORING):
            objects.append(self._namespace)
        return sorted(objects, key=lambda one: _ORDER.index(one["kind"]) if one["kind"] in _ORDER else len(_ORDER))

    def files(self, part: Part, included: Included, *, monitored: bool) -> dict[str, str]:
        """
        Return the YAML text of each generated file of `part` (CRDs, RBAC, etc.), by file name.

        For `all`, monitoring.yaml is always generated, but kustomization.yaml lists it only if `monitored` is true.
        """
        objects = self.objects(part, monitored=True)
        if included.namespace and NAMESPACE in objects:
            objects[OPERATOR][:0] = objects.pop(NAMESPACE)
        written = {name: MARK + as_yaml(found) for name, found in objects.items()}
        if part is Part.ALL:
            separate = {NAMESPACE, *self._optional, *(() if included.crds else map(file_of, self.definitions))}
            used = sorted({*written, *included.other_crds} - separate - (set() if monitored else {MONITORING}))
            written[KUSTOMIZATION] = MARK + self.comment() + as_yaml([self._kustomization(used)])
        return written

    def comment(self) -> str:
        """Return a YAML comment that lists the CRDs that opkit does not generate, or an empty string."""
        if not self.undefined:
            return ""
        names = ", ".join(map(str, self.undefined))
        return f"# No @opkit.resource class defines these resources, so apply their CRDs separately: {names}\n"

    def _kustomization(self, files: Iterable[str]) -> Raw:
        # Use only fields that the kustomize in kubectl 1.14 supports.
        return {
            "apiVersion": "kustomize.config.k8s.io/v1beta1",
            "kind": "Kustomization",
            "resources": list(files),
            "images": [_image(self._installation)],
        }


def _annotated(crd: Raw) -> Raw:
    """Return a CRD with the annotations for GitOps tools. Argo CD applies client-side unless it is told otherwise."""
    annotated = _not_pruned(crd)
    if crd_sizes.needs_server_side(annotated):
        annotated["metadata"]["annotations"][ARGO_OPTIONS] += ",ServerSideApply=true"
    return annotated


def _not_pruned(manifest: Raw) -> Raw:
    annotations = {**NOT_PRUNED, **manifest["metadata"].get("annotations", {})}
    return {**manifest, "metadata": {**manifest["metadata"], "annotations": annotations}}


def _image(installation: Installation) -> Raw:
    name, tag, digest = installation.image_parts
    return {"name": name, "digest": digest} if digest else {"name": name, "newTag": tag or "latest"}


def file_of(definition: Raw) -> str:
    return f"{DEFINITIONS}/{definition['metadata']['name']}.yaml"


def _resources_without_crd(plan: Plan, kinds: Kinds) -> list[RbacKind]:
    """Return the handled custom resources that have no `@opkit.resource` class, and so no generated CRD."""
    found = [kinds.find(resource.resource) for resource in plan.resources]
    found += [kind for _, kind in watched_kinds(plan, kinds)]
    found += [kinds.find(one.resource) for one in plan.webhooks]
    found += [kinds.named(one.group, one.plural) for one in plan.conversions]
    foreign = {crd["metadata"]["name"] for crd in plan.placeholder_crds}
    return sorted({kind for kind in found if kind.is_external and str(kind) not in foreign}, key=str)
