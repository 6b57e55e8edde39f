"""
Resolve the resources that handlers name to the group, plural and scope that RBAC rules need.

No server is contacted. A custom resource with neither an `@opkit.resource` class nor a CRD file must be named by its
group and plural, and is assumed to be namespaced.
"""

import dataclasses
from collections.abc import Iterable, Iterator
from pathlib import Path

from opkit._core.api.body import Raw
from opkit._core.api.resource import ResourceSelector, version_rank
from opkit._files.crd_files import Warn
from opkit._kubemodel.builtin_resources import BUILTIN_RESOURCES


@dataclasses.dataclass(frozen=True, slots=True)
class RbacKind:
    """Store what RBAC and webhook rules need to know about a resource, such as its group, plural and scope."""

    group: str
    plural: str
    namespaced: bool = True
    has_status: bool = True
    other_names: frozenset[str] = frozenset()
    is_known: bool = True
    """Whether the resource's plural and scope come from a class, a CRD or the built-in list, and are no guess."""
    is_external: bool = False
    """Whether the resource needs a CRD that opkit does not generate."""
    versions: tuple[str, ...] = ()
    """The served API versions, the preferred one first; empty if they are unknown."""
    definition: Raw | None = dataclasses.field(default=None, compare=False)
    """The resource's CRD, if it is generated or in a file."""

    @property
    def is_builtin(self) -> bool:
        return not self.is_external and self.definition is None

    @property
    def categories(self) -> list[str]:
        return list(self.definition["spec"]["names"].get("categories") or ()) if self.definition else []

    @property
    def has_namespace_labels(self) -> bool:
        """Return whether a webhook's namespace selector applies to the resource."""
        return self.namespaced or (self.group, self.plural) == ("", "namespaces")

    def __str__(self) -> str:
        return f"{self.plural}.{self.group}" if self.group else self.plural

    def matches(self, selector: ResourceSelector) -> bool:
        names = {self.plural, *self.other_names}
        return selector.group in (None, self.group) and selector.name in names


class Kinds:
    """Look up resources by name: among `@opkit.resource` classes, then built-in kinds, then CRD files."""

    def __init__(
        self, definitions: Iterable[Raw] = (), from_files: Iterable[RbacKind] = (), placeholders: Iterable[Raw] = ()
    ) -> None:
        """Create the lookup. The `placeholders` of classes with `crd=False` come last, and give names and scope."""
        typed = (dataclasses.replace(kind_of(crd, is_external=True), definition=None) for crd in placeholders)
        first: dict[str, RbacKind] = {}
        for kind in (*map(kind_of, definitions), *_builtin(), *from_files, *typed):
            first.setdefault(str(kind), kind)
        self._known = list(first.values())
        self.assumed: dict[RbacKind, None] = {}
        """The resources that were not found and are assumed to be namespaced. The dict is an ordered set."""

    @property
    def custom(self) -> list[RbacKind]:
        """Return the resources that have a class or a CRD file, each with the definition that takes precedence."""
        return [kind for kind in self._known if kind.definition is not None]

    def get(self, selector: ResourceSelector) -> RbacKind | None:
        """Return the resource that a handler's selector names if it is known, without assuming anything."""
        found = next((kind for kind in self._known if kind.matches(selector)), None)
        return found or (_listed(selector.group, selector.name) if selector.group is not None else None)

    def find(self, selector: ResourceSelector) -> RbacKind:
        """Return the resource that a selector names. Raises `ValueError` for an unknown group or plural."""
        if (found := self.get(selector)) is not None:
            return found
        if selector.group is None:
            raise ValueError(
                f'the API group of {selector.name} is unknown; specify it, as in ("example.com", "v1", '
                f'"{selector.name}")'
            )
        if selector.name != selector.name.lower():
            raise ValueError(
                f"{selector.name} is a kind, but RBAC rules need the plural resource name that `kubectl "
                "api-resources` shows"
            )
        return self.named(selector.group, selector.name)

    def named(self, group: str, plural: str) -> RbacKind:
        """Return a resource. An unknown one is assumed to be a namespaced custom resource."""
        for kind in self._known:
            if (kind.group, kind.plural) == (group, plural):
                return kind
        if (listed := _listed(group, plural)) is not None:
            return listed
        if plural == "*":
            return RbacKind(group, plural)
        kind = RbacKind(group, plural, is_known=False, is_external=True)
        self.assumed[kind] = None
        return kind


def _listed(group: str, plural: str) -> RbacKind | None:
    """Return a stable built-in resource that the simulated server lacks, of which only the scope is known."""
    for resource in BUILTIN_RESOURCES:
        if (resource.group, resource.plural) == (group, plural) and resource.is_stable and not resource.is_simulated:
            return RbacKind(group, plural, resource.namespaced)
    return None


def _builtin() -> Iterator[RbacKind]:
    for resource in BUILTIN_RESOURCES:
        if resource.is_simulated:
            names = frozenset({resource.kind, resource.kind.lower(), *resource.short_names})
            versions = _by_preference(resource.versions)
            yield RbacKind(
                resource.group, resource.plural, resource.namespaced, resource.has_status, names, versions=versions
            )


def _by_preference(versions: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(versions, key=version_rank, reverse=True))


def kind_of(crd: Raw, *, is_external: bool = False) -> RbacKind:
    """Return the group, names and scope of the resource that a CRD defines."""
    spec = crd["spec"]
    names = spec["names"]
    listed = spec.get("versions") or ([{"name": spec["version"]}] if "version" in spec else ())  # as in v1beta1
    versions = [one for one in listed if isinstance(one, dict) and one.get("served", True)]
    return RbacKind(
        spec["group"],
        names["plural"],
        {"Namespaced": True, "Cluster": False}[spec["scope"]],
        # The installed CRD may be newer than the file, and a rule for a missing subresource grants nothing.
        is_external or any("status" in (version.get("subresources") or {}) for version in spec["versions"]),
        frozenset({names["kind"], names.get("singular") or names["kind"].lower(), *(names.get("shortNames") or ())}),
        is_external=is_external,
        versions=_by_preference(str(one.get("name")) for one in versions),
        definition=crd,
    )


def kinds_in_files(crds: Iterable[tuple[Path, Raw]], warn: Warn) -> Iterator[RbacKind]:
    for file, crd in crds:
        # A kustomize patch of a CRD has no names, and says nothing about the kind.
        is_complete = isinstance(crd.get("spec"), dict) and "names" in crd["spec"]
        if is_complete and str(crd.get("apiVersion")).startswith("apiextensions.k8s.io/"):
            try:
                yield kind_of(crd, is_external=True)
            except KeyError, TypeError, AttributeError:
                warn(f"Ignoring a CRD: {file}: it needs spec.group, spec.names and spec.scope")
