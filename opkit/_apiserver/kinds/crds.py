"""Convert a CRD to a `Kind` description, and read and build a CRD's status conditions."""

from opkit._apiserver.kinds.kind import Kind, KindVersion, PrinterColumn
from opkit._apiserver.schemas.schema import Schema
from opkit._core.api.body import Raw
from opkit._core.api.resource import version_rank
from opkit._kubemodel.builtin_resources import BUILTIN_RESOURCES

GROUP, PLURAL = "apiextensions.k8s.io", "customresourcedefinitions"
KEY = (GROUP, PLURAL)
_COLUMN = "Custom resource definition column (in JSONPath format):"
CLEANUP_FINALIZER = "customresourcecleanup.apiextensions.k8s.io"

# The event injector serves these built-in kinds through placeholder CRDs.
_WITHOUT_GENERATION = {
    (one.group, one.plural) for one in BUILTIN_RESOURCES if one.is_plain_storage and not one.has_generation
}


def is_crd(kind: Kind) -> bool:
    return kind.key == KEY


def kind_of(body: Raw) -> Kind:
    """Return the kind that a valid CRD defines."""
    spec = body["spec"]
    names = accepted_names(body) or spec["names"]
    return Kind(
        group=spec["group"],
        plural=names["plural"],
        kind=names["kind"],
        versions=tuple(_version(version, spec, names["kind"]) for version in spec["versions"]),
        namespaced=spec["scope"] == "Namespaced",
        singular=names.get("singular") or "",
        list_kind=names.get("listKind") or "",
        short_names=tuple(names.get("shortNames") or ()),
        categories=tuple(names.get("categories") or ()),
        has_generation=(spec["group"], names["plural"]) not in _WITHOUT_GENERATION,
        is_builtin=False,
    )


def accepted_names(body: Raw) -> Raw | None:
    """Return a CRD's accepted names, or `None` if there are none yet."""
    names = (body.get("status") or {}).get("acceptedNames") or {}
    return names if names.get("plural") else None


def has_condition(body: Raw, type: str) -> bool:
    conditions = (body.get("status") or {}).get("conditions") or ()
    return any(item["type"] == type and item["status"] == "True" for item in conditions)


def _version(version: Raw, spec: Raw, kind: str) -> KindVersion:
    fresh = [other["name"] for other in spec["versions"] if other.get("served") and not other.get("deprecated")]
    newer = sorted((name for name in fresh if version_rank(name) > version_rank(version["name"])), key=version_rank)
    subresources = version.get("subresources") or {}
    return KindVersion(
        version["name"],
        subresources=frozenset(name for name in ("status", "scale") if subresources.get(name) is not None),
        schema=Schema(version["schema"]["openAPIV3Schema"]),
        scale=subresources.get("scale"),
        columns=tuple(_column(column) for column in version.get("additionalPrinterColumns") or ()),
        selectable=frozenset(field["jsonPath"].lstrip(".") for field in version.get("selectableFields") or ()),
        served=bool(version.get("served")),
        is_storage=bool(version.get("storage")),
        warning=_warning(version, spec["group"], kind, newer[::-1]) if version.get("deprecated") else "",
    )


def _warning(version: Raw, group: str, kind: str, newer: list[str]) -> str:
    """Return the warning for a deprecated CRD version. `newer` lists the versions to use instead, preferred first."""
    better = f"; use {group}/{newer[0]} {kind}" if newer else ""
    return str(version.get("deprecationWarning") or f"{group}/{version['name']} {kind} is deprecated{better}")


def _column(column: Raw) -> PrinterColumn:
    return PrinterColumn(
        name=str(column.get("name")),
        type=str(column.get("type")),
        path=str(column.get("jsonPath")),
        description=str(column.get("description") or f"{_COLUMN} {column.get('jsonPath')}"),
        format=str(column.get("format") or ""),
        priority=int(column.get("priority") or 0),
    )


def condition(type: str, status: bool, reason: str, message: str, time: str) -> Raw:
    return {
        "type": type,
        "status": "True" if status else "False",
        "lastTransitionTime": time,
        "reason": reason,
        "message": message,
    }
