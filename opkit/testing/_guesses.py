"""
Create placeholder CRDs for the resources that handlers use but no CRD file or `@opkit.resource` class defines.

The names in such a CRD are guesses: a plural such as `servicemonitors` does not show the spelling of the kind, and a
decorator may omit the group and the version. The CRD is therefore corrected when a handler or a test first uses more
exact names.
"""

from __future__ import annotations

from opkit._apiserver.http.manifests import ManifestError
from opkit._apiserver.kinds.kind import Kind
from opkit._apiserver.storage.storage import Key
from opkit._apiserver.store import ClusterStore
from opkit._core.api.resource import ResourceSelector, version_rank
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.resource_names import parameter_names, plural_of, singular_of
from opkit.testing._crds import crds_of, permissive_crd

_GROUP = "example.com"


def named_resources(plan: Plan) -> list[ResourceSelector]:
    """Return the resources that opkit's and kopf's handlers name."""
    return [*plan.named_resources(), *_of_kopf(plan), *(one.resource for one in plan.webhooks)]


def _of_kopf(plan: Plan) -> list[ResourceSelector]:
    # The most exact names come first, so that the others need no guessed group.
    named = [one.resource for one in plan.kopf_handlers if one.resource is not None]
    return sorted(named, key=lambda one: (one.group is None, one.version is None))


class PlaceholderCrds:
    """Create placeholder CRDs for the resources that a test did not define, and correct their guessed names later."""

    def __init__(self, store: ClusterStore, plan: Plan) -> None:
        self._store = store
        self._plan = plan
        self._made: dict[Key, ResourceSelector] = {}
        """For each placeholder CRD, the resource name in the decorator that caused it to be created."""

    def define_missing(self) -> None:
        """Create a permissive CRD for each resource that the handlers name but the simulated cluster lacks."""
        for one in self._plan.conversions:
            # A real CRD need not serve every version that can be converted.
            if self._store.kind_at((one.group, one.plural)) is None:
                for version in sorted(one.versions, key=version_rank, reverse=True):  # the first is stored
                    self._define(ResourceSelector(one.plural, one.group, version), one.group, version)
        for selector in named_resources(self._plan):
            if not self._is_served(selector):
                self._define(selector, selector.group or _GROUP, selector.version or "v1")

    def learn(self, wanted: ResourceSelector) -> None:
        """
        Correct the guessed kind, group or version of a placeholder CRD, so that the simulated cluster serves `wanted`.
        """
        if not self._made or self._is_served(wanted):
            return
        for key, selector in list(self._made.items()):
            kind = self._store.kind_at(key)
            if kind is not None and wanted.name.lower() in parameter_names(selector):
                self._correct(kind, selector, wanted)
                if self._is_served(wanted):
                    return

    def _correct(self, kind: Kind, selector: ResourceSelector, wanted: ResourceSelector) -> None:
        # Owner references name the kind of a primary resource, so its objects keep their group and spelling.
        served = [one for one in self._store.resources() if one.kind_key == kind.key]
        is_primary = any(
            one.select(served) for one in (*(one.resource for one in self._plan.resources), *_of_kopf(self._plan))
        )
        group, version = wanted.group or kind.group, wanted.version or kind.served_versions[0]
        if wanted.group == "" or (group != kind.group and "." not in group):
            return  # a built-in group
        if group != kind.group:
            if selector.group is not None or is_primary or self._store.records(kind.preferred):
                return
            del self._made[kind.key]
            self._store.delete(crds_of(self._store), kind.qualified, None)
        if group != kind.group or (selector.version is None and version not in kind.served_versions):
            self._define(selector, group, version)
        if wanted.name[0].isupper() and not selector.name[0].isupper():
            self._store.add_kind_alias((group, kind.plural), wanted.name, rename=not is_primary)

    def _is_served(self, selector: ResourceSelector) -> bool:
        return bool(selector.select(self._store.resources()))

    def _define(self, selector: ResourceSelector, group: str, version: str) -> None:
        """Create a placeholder CRD for a resource that the test did not define, or add a version to such a CRD."""
        plural, kind = _names(selector.name)
        body, crds = permissive_crd(plural, kind, group, version), crds_of(self._store)
        name = body["metadata"]["name"]
        if group.endswith(("k8s.io", "kubernetes.io")):  # such as those of the Gateway API
            body["metadata"]["annotations"] = {"api-approved.kubernetes.io": "unapproved, guessed for a test"}
        record = self._store.find(crds, name)
        if record is None:
            self._store.create(crds, body)
            self._made[group, plural] = selector
        elif (group, plural) in self._made:
            versions = [*record.body()["spec"]["versions"], {**body["spec"]["versions"][0], "storage": False}]
            self._store.patch(crds, name, None, {"spec": {"versions": versions}})
        else:
            raise ManifestError(
                f"the CRD {name} in the handlers' directory does not serve {selector}, which a handler uses"
            )


def _names(name: str) -> tuple[str, str]:
    """Return a resource's plural and kind, guessed from its plural, singular or kind."""
    if name[0].isupper():
        return plural_of(name.lower()), name
    singular = singular_of(name)
    return plural_of(singular) if name == singular else name, singular[0].upper() + singular[1:]
