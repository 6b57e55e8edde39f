"""
Compare two revisions of a CRD, and list the changes that can lose or invalidate stored data, or break clients.

A difference is reported unless it is known to be harmless, so an unknown keyword is reported too.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from opkit._core.api.body import Raw
from opkit._crd.markers import EMBEDDED, INT_OR_STRING, LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE, RULES
from opkit._generate.crds import stored_values as stored
from opkit._generate.crds.breaking_rules import Read, changed_inputs, rule_changes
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


INVALID = "so stored objects may become invalid"

# The suffix of the size limits of each type, as in `minLength`.
_SIZES = {"string": "Length", "array": "Items", "object": "Properties"}
_JUNCTORS = ("anyOf", "oneOf", "allOf", "not")
_INT_OR_STRING_BRANCHES = [{"type": "integer"}, {"type": "string"}]

# The keywords that neither prune nor reject. The map type only decides how server-side apply merges.
_HARMLESS = frozenset({"description", "title", "example", "externalDocs", MAP_TYPE})
_COMPARED = frozenset({
    "type", "nullable", "default", "enum", "format", "pattern", "multipleOf",
    "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum",
    "properties", "additionalProperties", "required", "items", "uniqueItems",
    EMBEDDED, INT_OR_STRING, LIST_KEYS, LIST_TYPE, PRESERVE, RULES, *_JUNCTORS,
    *(f"{end}{size}" for end in ("min", "max") for size in _SIZES.values()),
})  # fmt: skip

# The formats that accept every value of their type, and those that accept every value of another format.
_OPEN_FORMATS = frozenset({None, "password", "int64", "double"})
_WIDER_FORMATS = {"uuid3": "uuid", "uuid4": "uuid", "uuid5": "uuid"}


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
    for key in _unknown_differences(before, after, _SPEC_KEYS):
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
    for key in _unknown_differences(old, new, _VERSION_KEYS):
        yield f"the version has a change to {key} that opkit can't assess, {INVALID}"
    was, now = _subresources(old), _subresources(new)
    if "status" in now and "status" not in was and _field_at(old, ".status") is not None:
        yield "status is now a subresource, so it is dropped from objects that are created, and ignored in updates"
    for key, (limits, expected) in _SCALE_FIELDS.items():
        if (path := now.get("scale", {}).get(key)) is None:
            continue
        field, default = _field_at(old, path), stored.default(_field_at(new, path))
        is_new = path != was.get("scale", {}).get(key)
        if (is_new and field is not None and any(_schema_changes(field, limits))) or (
            default not in (None, stored.default(field)) and not stored.accepts(limits, default)
        ):
            yield f"{path[1:]} must now be {expected} for the scale subresource, {INVALID}"
    yield from _schema_changes(_schema(old), _schema(new), is_only_version=is_only_version)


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


def _schema_changes(old: Schema, new: Schema, path: str = "", *, is_only_version: bool = False) -> Iterator[str]:
    """Yield a line for each way in which the field at `path`, or one below it, can lose or invalidate stored data."""
    if old == new:
        return
    where, types = path or "the object", stored.types(old)
    if not types <= stored.types(new):
        yield f"{where} changed from {_type(old)} to {_type(new)}, {INVALID}"
        return
    if old.get("nullable") and not new.get("nullable"):
        yield f"{where} can no longer be null, " + (INVALID if path.endswith("[]") else "so stored nulls are dropped")
    if new.get(EMBEDDED) and not old.get(EMBEDDED):
        yield f"{where} is now an embedded resource, {INVALID} or lose unknown metadata"
        return
    yield from (f"{where} {change}, {INVALID}" for change in _restrictions(old, new))
    yield from rule_changes(old, new, path, is_only_version=is_only_version)
    if "object" in types:
        yield from _field_changes(old, new, path, is_only_version=is_only_version)
    if "array" in types and ("items" in old or "items" in new):
        yield from _schema_changes(stored.items(old), stored.items(new), f"{path}[]", is_only_version=is_only_version)


def _unknown_differences(old: Mapping[str, Any], new: Mapping[str, Any], known: Iterable[str]) -> list[str]:
    """Return the keys, other than the `known` ones, whose values differ."""
    return sorted(key for key in {*old, *new}.difference(known) if old.get(key) != new.get(key))


def _field_changes(old: Schema, new: Schema, path: str, *, is_only_version: bool) -> Iterator[str]:
    for name, condition in _newly_required(old, new):
        if stored.default(stored.field(new, name)) is None:
            below = stored.child_path(path, name)
            yield f"{below} is now required{condition}, so stored objects without it are invalid"
    for key in stored.field_names(old, new):
        was, now, below = stored.field(old, key), stored.field(new, key), stored.child_path(path, key)
        if was is not None and now is not None:
            yield from _schema_changes(was, now, below, is_only_version=is_only_version)
        elif was is not None and key is not None:
            yield f"{below} was removed, so its stored values are dropped"
        elif was is not None:
            yield f"{path or 'the object'} no longer keeps unknown fields, so their stored values are dropped"
        default = stored.default(now)
        if now is not None and default not in (None, stored.default(was)) and not stored.accepts(now, default):
            yield f"{below} has an invalid default, so stored objects without it are invalid"


def _newly_required(old: Schema, new: Schema) -> Iterator[tuple[str, str]]:
    """Yield each field that only the new schema requires, with the condition if only a variant requires it."""
    yield from ((name, "") for name in sorted(stored.required(new) - stored.required(old)))
    if (key := _discriminator(new)) is not None:
        before = _variants(old, key) if _discriminator(old) == key else {}
        tags = (stored.field(old, key) or {}).get("enum")
        for tag, names in _variants(new, key).items():
            if tags is None or tag in tags:
                added = names - before.get(tag, set()) - stored.required(old) - stored.required(new)
                yield from ((name, f" if {key} is {tag}") for name in sorted(added))


def _discriminator(schema: Schema) -> str | None:
    """Return the field whose value selects the `oneOf` branch, if the branches do nothing but require fields."""
    branches = schema.get("oneOf") or [{}]
    key: str | None = next(iter(branches[0].get("properties", ())), None)
    if key is None or key not in stored.required(schema):
        return None
    tags = []
    for branch in branches:
        values = branch.get("properties", {}).get(key, {}).get("enum")
        if not values or branch != {"properties": {key: {"enum": values}}, "required": branch.get("required")}:
            return None
        tags += values
    allowed = (stored.field(schema, key) or {}).get("enum")
    return key if allowed and all(tags.count(tag) == 1 for tag in allowed) else None


def _variants(schema: Schema, key: str) -> dict[Any, set[str]]:
    """Return the required fields for each value of the discriminator `key`."""
    return {tag: set(branch["required"]) for branch in schema["oneOf"] for tag in branch["properties"][key]["enum"]}


def _restrictions(old: Schema, new: Schema) -> Iterator[str]:
    """Yield the constraints on the value itself that can reject more than before."""
    for word in _unknown_differences(old, new, _HARMLESS | _COMPARED):
        yield f"has a change to {word} that opkit can't assess"
    types = stored.types(old)
    if old.get("enum") and all(not isinstance(value, (dict, list)) for value in old["enum"]):
        if lost := [value for value in old["enum"] if stored.accepts(old, value) and not stored.accepts(new, value)]:
            yield f"can no longer be {_listed(lost)}"
        return
    if new.get("enum") and not _is_subset(old.get("enum"), new["enum"]):
        yield f"must now be one of {_listed(new['enum'])}"
    for word in _stricter_limits(old, new):
        yield f"now has {word} {new[word]}" + (f" (was {old[word]})" if word in old else "")
    if "integer" in types:
        yield from _stricter_bounds(old, new)
    if "array" in types:
        yield from _stricter_uniqueness(old, new)
    yield from (f"has new {word} conditions" for word in _junctors(new) if not _is_implied(word, old, new))
    yield from _violating_defaults(old, new)


def _violating_defaults(old: Schema, new: Schema) -> Iterator[str]:
    """Yield the constraints on nested values that a new default can violate, without a change of their own."""
    nested = [*_junctors(new), *(word for word in ("enum", "uniqueItems") if new.get(word))]
    if new.get(LIST_TYPE) == "set" and stored.types(stored.items(new)) & {"object", "array"}:
        nested.append(LIST_TYPE)
    if nested and stored.types(old) & {"object", "array"} and any(changed_inputs(old, new, "value", Read())):
        yield f"has a changed type or default below its {nested[0]}"
    if "maxProperties" in new and _defaulted(new) - _defaulted(old) - stored.required(old):
        yield "has a new default that counts toward its maxProperties"


def _stricter_limits(old: Schema, new: Schema) -> Iterator[str]:
    """Yield the keywords for sizes, patterns, formats and factors that are stricter for the types of `old`."""
    types = stored.types(old)
    for least, most in ((f"min{size}", f"max{size}") for type_, size in _SIZES.items() if type_ in types):
        if new.get(least, 0) > old.get(least, 0):
            yield least
        if most in new and (most not in old or new[most] < old[most]):
            yield most
    if "string" in types and new.get("pattern") and new["pattern"] != old.get("pattern"):
        yield "pattern"
    if new.get("format") not in {*_OPEN_FORMATS, old.get("format"), _WIDER_FORMATS.get(old.get("format", ""))}:
        yield "format"
    was, now = old.get("multipleOf"), new.get("multipleOf")
    # The API server truncates a fractional factor for an integer, so only whole factors can be compared.
    if "integer" in types and now not in (None, was) and not (was and now >= 1 and now % 1 == was % now == 0):
        yield "multipleOf"


def _stricter_bounds(old: Schema, new: Schema) -> Iterator[str]:
    for word, flag, sign in (("minimum", "exclusiveMinimum", 1), ("maximum", "exclusiveMaximum", -1)):
        if word not in new:
            continue
        before, after = (flag if one.get(flag) else word for one in (old, new))
        if word not in old:
            yield f"now has {after} {new[word]}"
            continue
        was, now = ((sign * one[word], bool(one.get(flag))) for one in (old, new))
        # The API server truncates a bound before it compares an integer with it.
        if int(now[0]) + now[1] > int(was[0]) + was[1] or ("number" in stored.types(old) and now > was):
            yield f"now has {after} {new[word]} (was {old[word] if before == after else f'{before} {old[word]}'})"


def _stricter_uniqueness(old: Schema, new: Schema) -> Iterator[str]:
    was, now = old.get(LIST_TYPE), new.get(LIST_TYPE, "atomic")
    if now == "map":
        if not _is_subset(old.get(LIST_KEYS), new[LIST_KEYS]):
            yield f"must now have items with a unique {_listed(new[LIST_KEYS])}"
    elif now not in ("atomic", was) or (new.get("uniqueItems") and not old.get("uniqueItems")):
        yield "must now have unique items"


def _junctors(schema: Schema) -> list[str]:
    """Return a schema's logical junctors, except those that express an int-or-string or a discriminator."""
    is_covered = {
        "anyOf": schema.get(INT_OR_STRING) and schema.get("anyOf") == _INT_OR_STRING_BRANCHES,
        "oneOf": _discriminator(schema) is not None,
    }
    return [word for word in _JUNCTORS if word in schema and not is_covered.get(word)]


def _is_implied(word: str, old: Schema, new: Schema) -> bool:
    """Return whether every value that passed the old junctor `word` passes the new one."""
    if word == "anyOf":
        return _is_subset(old.get(word), new[word])
    return _is_subset(new[word], old.get(word, ())) if word == "allOf" else old.get(word) == new[word]


def _is_subset(some: list[Any] | None, others: list[Any]) -> bool:
    return bool(some) and all(one in others for one in some or ())


def _defaulted(schema: Schema) -> set[str]:
    return {name for name, field in stored.properties(schema).items() if stored.default(field) is not None}


def _type(schema: Schema) -> str:
    return "int-or-string" if schema.get(INT_OR_STRING) else str(schema.get("type") or "any type")


def _listed(values: list[Any]) -> str:
    return ", ".join(value if isinstance(value, str) else json.dumps(value) for value in values)
