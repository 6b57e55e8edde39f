"""Generate the viewer and editor ClusterRoles, which a cluster's administrator binds to the operator's users."""

from collections.abc import Iterator

from opkit._core.api.body import Raw
from opkit._files.crd_files import is_v1
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.deployment_options.table import AGGREGATE_ROLES, OWN_CRD, USER_ROLES
from opkit._generate.kinds import Kinds, RbacKind
from opkit._registry.plan.plan import Plan

AGGREGATE_TO = "rbac.authorization.k8s.io/aggregate-to-"

_READ = ["get", "list", "watch"]
_WRITE = ["create", "delete", "deletecollection", "patch", "update"]


def are_generated(installation: Installation) -> bool:
    mode = installation.value(USER_ROLES)
    return mode != "none" and bool(mode or installation.value(AGGREGATE_ROLES))


def are_separate(installation: Installation) -> bool:
    """Return whether the roles are applied separately, because the installer may have only namespaced rights."""
    is_optional = installation.value(USER_ROLES) == "auto" and not installation.value(AGGREGATE_ROLES)
    return is_optional and bool(installation.listed_namespaces)


def cluster_roles(plan: Plan, installation: Installation, kinds: Kinds) -> Iterator[Raw]:
    """Yield the roles of each of the operator's own kinds, if the options ask for them."""
    for kind in _own_kinds(plan, installation, kinds) if are_generated(installation) else ():
        viewer = {"": _READ, "status": ["get"], "scale": ["get"]}
        yield _role(installation, kind, "viewer", viewer, ["view", "edit", "admin"])
        if not _has_unprotected_status(kind):
            editor = viewer | {"": sorted(_READ + _WRITE), "scale": ["get", "patch", "update"]}
            yield _role(installation, kind, "editor", editor, ["edit", "admin"])


def notes(plan: Plan, installation: Installation, kinds: Kinds) -> Iterator[str]:
    """Yield a line for each role or aggregation that the options ask for, but that is omitted."""
    if not are_generated(installation):
        return
    own = _own_kinds(plan, installation, kinds)
    named = installation.value(OWN_CRD) or ()
    for name in sorted(set(named) - set(map(str, own))):
        yield (
            f"--own-crd {name} gets no user roles, because no such v1 CRD was found, or its class has crd=False; "
            "write it as PLURAL.GROUP, and pass its file with --crds"
        )
    if not own and not named:
        yield (
            "there are no user roles, because no kind is known to be the operator's own; name each CRD that you "
            "write yourself with --own-crd, or pass --user-roles none"
        )
    for kind in own:
        if _has_unprotected_status(kind):
            yield (
                f"{kind} gets no editor role, because an editor could write its status; give each served version a "
                "status field in its class, or `subresources: {status: {}}` in its CRD"
            )
        if installation.value(AGGREGATE_ROLES) and not kind.namespaced:
            yield f"{kind} is cluster-scoped, so its roles are not aggregated; grant them with a ClusterRoleBinding"


def _own_kinds(plan: Plan, installation: Installation, kinds: Kinds) -> list[RbacKind]:
    """Return the kinds whose CRDs are generated or in `--own-crd`. A CRD file alone may be a copy for tests."""
    names = {crd["metadata"]["name"] for crd in plan.definitions}
    names |= set(installation.value(OWN_CRD) or ())
    names -= {crd["metadata"]["name"] for crd in plan.placeholder_crds}
    return sorted((kind for kind in kinds.custom if str(kind) in names and _served_versions(kind)), key=str)


def _served_versions(kind: RbacKind) -> list[Raw]:
    versions = kind.definition["spec"].get("versions") if kind.definition and is_v1(kind.definition) else None
    return [version for version in versions or () if isinstance(version, dict) and version.get("served", True)]


def _has_subresource(version: Raw, name: str) -> bool:
    # The API server ignores `status: null`.
    subresources = version.get("subresources")
    return isinstance(subresources, dict) and subresources.get(name) is not None


def _has_unprotected_status(kind: RbacKind) -> bool:
    """Return whether an update of an object can change its status. An RBAC rule covers all versions."""
    versions = _served_versions(kind)
    if all(_has_subresource(version, "status") for version in versions):
        return False
    try:
        schemas = [version["schema"]["openAPIV3Schema"] for version in versions]
        return any(
            "status" in schema.get("properties", ()) or schema.get("x-kubernetes-preserve-unknown-fields")
            for schema in schemas
        )
    except KeyError, TypeError, AttributeError:  # no server has validated the file
        return True


def _role(
    installation: Installation, kind: RbacKind, suffix: str, verbs: dict[str, list[str]], builtin_roles: list[str]
) -> Raw:
    """Return a ClusterRole with these verbs by subresource, which may be aggregated into `builtin_roles`."""
    # No operator's own role has a colon in its name.
    metadata = {**installation.metadata(None), "name": f"{installation.role_name}:{kind}-{suffix}"}
    # The built-in roles are for a namespace's contents, also when they are bound cluster-wide.
    if installation.value(AGGREGATE_ROLES) and kind.namespaced:
        metadata["labels"] |= {AGGREGATE_TO + role: "true" for role in builtin_roles}
    rules = [
        {"apiGroups": [kind.group], "resources": [f"{kind.plural}/{subresource}".rstrip("/")], "verbs": list(allowed)}
        for subresource, allowed in verbs.items()
        if not subresource or any(_has_subresource(version, subresource) for version in _served_versions(kind))
    ]
    return {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": metadata, "rules": rules}
