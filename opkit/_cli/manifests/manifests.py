"""
Manifests: which objects an operator needs, in which files.

Takes a plan and an installation; gives texts by the names of their files, or all objects as one text for `kubectl`.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Iterable, Sequence

from opkit._cli.manifests.installation import Installation
from opkit._cli.manifests.kinds import Kind, Kinds
from opkit._cli.manifests.monitoring import monitoring
from opkit._cli.manifests.roles import account, roles
from opkit._cli.manifests.rules import Place, Rule
from opkit._cli.manifests.serialization import as_yaml
from opkit._cli.manifests.workload import deployment, lease, namespace
from opkit._core.api.body import Raw
from opkit._registry.plan.plan import Plan

MARK = "# Made by opkit generate: change the handlers or its options, and run it again.\n"
"""The first line of each file; those without it are somebody else's."""

DEFINITIONS, RBAC, OPERATOR, MONITORING = "crds", "rbac.yaml", "operator.yaml", "monitoring.yaml"
KUSTOMIZATION = "kustomization.yaml"

# What has to be there before others: a namespace before what is in it, an account before its pods.
_ORDER = (
    "Namespace",
    "CustomResourceDefinition",
    "ServiceAccount",
    "ClusterRole",
    "ClusterRoleBinding",
    "Role",
    "RoleBinding",
)

# A colon before a slash is that of a registry's port.
_IMAGE = re.compile(r"(?P<name>.*?)(:(?P<tag>[^:/@]+))?(@(?P<digest>.*))?", re.DOTALL)


class Part(enum.StrEnum):
    """What can be generated."""

    CRD = "crd"
    RBAC = "rbac"
    OPERATOR = "operator"
    MONITORING = "monitoring"
    DOCKERFILE = "dockerfile"
    ALL = "all"


class Manifests:
    """All manifests of one operator."""

    def __init__(self, plan: Plan, installation: Installation, rules: dict[Place, list[Rule]], kinds: Kinds) -> None:
        self.definitions: Sequence[Raw] = plan.definitions
        self.undefined = _undefined(plan, kinds)
        """Custom resources whose definition is the author's to write."""
        self._installation = installation
        self._rules = rules

    def objects(self, part: Part, *, monitored: bool) -> dict[str, list[Raw]]:
        """The objects of a part, by the names of their files. `monitored`: monitoring is a part of all."""
        installation = self._installation
        found: dict[str, list[Raw]] = {}
        if part in (Part.CRD, Part.ALL):
            found |= {file_of(one): [one] for one in self.definitions}
        if part in (Part.OPERATOR, Part.ALL):
            objects = (namespace(installation), lease(installation), deployment(installation))
            found[OPERATOR] = [one for one in objects if one is not None]
        if part in (Part.RBAC, Part.ALL):
            found[RBAC] = [account(installation), *roles(installation, self._rules)]
        if part is Part.MONITORING or (part is Part.ALL and monitored):
            found[MONITORING] = list(monitoring(installation))
        return found

    def in_order(self, part: Part, *, monitored: bool) -> list[Raw]:
        """The objects of a part, with their namespace, in an order in which they can be applied."""
        objects = [one for found in self.objects(part, monitored=monitored).values() for one in found]
        home = namespace(self._installation)
        if home is not None and part in (Part.RBAC, Part.MONITORING):
            objects.append(home)
        return sorted(objects, key=lambda one: _ORDER.index(one["kind"]) if one["kind"] in _ORDER else len(_ORDER))

    def files(self, part: Part, *, monitored: bool) -> dict[str, str]:
        """The files of a part by their names. Of all, the monitoring is there, but only `monitored` makes it count."""
        written = {name: MARK + as_yaml(found) for name, found in self.objects(part, monitored=True).items()}
        if part is Part.ALL:
            used = [name for name in sorted(written) if monitored or name != MONITORING]
            written[KUSTOMIZATION] = MARK + self.comment() + as_yaml([self._kustomization(used)])
        return written

    def comment(self) -> str:
        """Which definitions are missing here, as a comment."""
        if not self.undefined:
            return ""
        names = ", ".join(map(str, self.undefined))
        return f"# Not defined by a class of the handlers, so apply their definitions too: {names}\n"

    def _kustomization(self, files: Iterable[str]) -> Raw:
        # Only what the kustomize in every kubectl since 1.14 knows.
        return {
            "apiVersion": "kustomize.config.k8s.io/v1beta1",
            "kind": "Kustomization",
            "resources": list(files),
            "images": [_image(self._installation.image)],
        }


def _image(image: str) -> Raw:
    """An image as kustomize names it: the tag or the digest is what a release changes."""
    found = _IMAGE.fullmatch(image)
    assert found is not None  # anything is a name
    if found["digest"]:
        return {"name": found["name"], "digest": found["digest"]}
    return {"name": found["name"], "newTag": found["tag"] or "latest"}


def file_of(definition: Raw) -> str:
    """The name of the file that a definition is in."""
    return f"{DEFINITIONS}/{definition['metadata']['name']}.yaml"


def _undefined(plan: Plan, kinds: Kinds) -> list[Kind]:
    """Return the primary resources of the plan that are neither typed nor built in."""
    found = (kinds.find(resource.resource) for resource in plan.resources)
    return sorted({kind for kind in found if kind.is_external}, key=str)
