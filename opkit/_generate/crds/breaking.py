"""Compare two revisions of a CRD, and list the changes that can lose or invalidate stored data, or break clients."""

from collections.abc import Iterator, Mapping

from opkit._core.api.body import Raw
from opkit._crd.markers import EMBEDDED
from opkit._generate.crds import stored_values as stored
from opkit._generate.crds.breaking_schemas import INVALID, schema_changes, unknown_differences
from opkit._generate.crds.stored_values import Schema

# The keys that are compared here, or that don't affect stored data.
_SPEC_KEYS = ("scope", "names", "conversion", "versions")
_VERSION_KEYS = (
    *("name", "served", "storage", "schema", "subresources"),
    *("additionalPrinterColumns", "deprecated", "deprecationWarning", "selectableFields"),
)

# What the API server requires on every write of the fields that the scale subresource names.
_REPLICAS = {"type": "integer", "minimum": 0, "maximum": 2**31 - 1}, f"an integer from 0 to {2**31 - 1}"
_SCALE_FIELDS: Mapping[str, tuple[Schema, str]] = {
    "specReplicasPath": _REPLICAS,
    "statusReplicasPath": _REPLICAS,
    "labelSelectorPath": ({"type": "string"}, "a string"),
}


def breaking_changes(old: Raw, new: Raw) -> Iterator[str]:
    """Yield one line per breaking change, with the API version, the field path and the effect on stored data."""
    # `false` is the default, which a CRD from a cluster or from another tool may spell out.
    before, after = ({"preserveUnknownFields": False, **one["spec"]} for one in (old, new))
    for what, was, now in (
        ("scope", before["scope"], after["scope"]),
        ("kind", before["names"]["kind"], after["names"]["kind"]),
    ):
        if was != now:
            yield f"the {what} changed from {was} to {now}, so the CRD must be recreated, which deletes its objects"
    for key in unknown_differences(before, after, _SPEC_KEYS):
        yield f"the CRD has a change to {key} that opkit can't assess, {INVALID}"
    if _is_converted(before) and not _is_converted(after) and len(after["versions"]) > 1:
        yield "its versions are no longer converted by a webhook, so stored objects may be misread or lose fields"
    versions = _versions(after)
    for name, version in _versions(before).items():
        if version["served"]:
            yield from (f"{name} {change}" for change in _client_changes(version, versions.get(name)))
        # Any version may once have been the storage version, even if it is not served.
        if name in versions:
            changes = _data_changes(version, versions[name], is_only_version=len(versions) == 1)
            yield from (f"{name}: {change}" for change in changes)
        else:
            yield f"{name} was removed, so objects that are still stored in it can't be read"
    if not _is_converted(after):
        yield from _unconverted_changes(before, after)


def _unconverted_changes(before: Raw, after: Raw) -> Iterator[str]:
    """Yield what other versions newly do to the objects of the old storage version, which they get unconverted."""
    previous = _versions(before)
    for source in (one for one in before["versions"] if one.get("storage")):
        for name, version in _versions(after).items():
            if name == source["name"] or not (version["served"] or version.get("storage")):
                continue
            known: set[str] = set()
            if (was := previous.get(name)) is not None:
                known.update(_data_changes(was, version))
                if was["served"] and not version.get("storage") and not _is_converted(before):
                    known.update(_data_changes(source, was))
            for change in _data_changes(source, version):
                if change not in known:
                    yield f"{name}, which gets the objects of {source['name']} without conversion: {change}"


def _client_changes(old: Raw, new: Raw | None) -> Iterator[str]:
    """Yield the endpoints that a served version loses or changes."""
    if new is None or not new["served"]:
        yield "is no longer served, so its clients can't reach stored objects"
        return
    was, now = _subresources(old), _subresources(new)
    for name in sorted(was.keys() - now.keys()):
        yield f"no longer has the {name} subresource, so its clients can't update stored objects"
    for key, path in was.get("scale", {}).items():
        if "scale" in now and now["scale"].get(key) != path:
            yield f"no longer uses {path[1:]} for the scale subresource, so autoscalers ignore its stored value"


def _data_changes(old: Raw, new: Raw, *, is_only_version: bool = False) -> Iterator[str]:
    """Yield the ways in which the version `new` prunes or rejects the objects that the version `old` stored."""
    for key in unknown_differences(old, new, _VERSION_KEYS):
        yield f"the version has a change to {key} that opkit can't assess, {INVALID}"
    was, now = _subresources(old), _subresources(new)
    if "status" in now and "status" not in was and _field_at(old, ".status") is not None:
        yield "status is now a subresource, so it is dropped from objects that are created, and ignored in updates"
    for key, (limits, expected) in _SCALE_FIELDS.items():
        if (path := now.get("scale", {}).get(key)) is None:
            continue
        field, default = _field_at(old, path), stored.default(_field_at(new, path))
        is_new = path != was.get("scale", {}).get(key)
        if (is_new and field is not None and any(schema_changes(field, limits))) or (
            default not in (None, stored.default(field)) and not stored.accepts(limits, default)
        ):
            yield f"{path[1:]} must now be {expected} for the scale subresource, {INVALID}"
    yield from schema_changes(_schema(old), _schema(new), is_only_version=is_only_version)


def _is_converted(spec: Raw) -> bool:
    return (spec.get("conversion") or {}).get("strategy") == "Webhook"


def _versions(spec: Raw) -> dict[str, Raw]:
    return {version["name"]: version for version in spec["versions"]}


def _subresources(version: Raw) -> Raw:
    return version.get("subresources") or {}


def _schema(version: Raw) -> Schema:
    # Like an embedded resource, the root always has apiVersion, kind and metadata.
    return {**((version.get("schema") or {}).get("openAPIV3Schema") or {}), EMBEDDED: True}


def _field_at(version: Raw, path: str) -> Schema | None:
    """Return the schema of the field at a path such as `.spec.replicas`, or `None` if it is pruned."""
    schema: Schema | None = _schema(version)
    for name in path.split(".")[1:]:
        schema = None if schema is None else stored.field(schema, name)
    return schema
