"""Compare two versions of a CRD, and list the changes that can break existing objects or clients."""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from opkit._core.api.body import Raw

Schema = Mapping[str, Any]

# For each constraint, the comparison that is true when the new value is stricter.
_LIMITS: Mapping[str, Callable[[Any, Any], bool]] = {
    **dict.fromkeys(("minimum", "minLength", "minItems", "minProperties"), operator.gt),
    **dict.fromkeys(("maximum", "maxLength", "maxItems", "maxProperties"), operator.lt),
    **dict.fromkeys(("pattern", "format", "multipleOf"), operator.ne),
}

# Boolean constraints, which are stricter when set.
_FLAGS = ("exclusiveMinimum", "exclusiveMaximum", "uniqueItems")


def breaking_changes(old: Raw, new: Raw) -> Iterator[str]:
    """Yield one line per breaking change, with the API version and the field path."""
    before, after = old["spec"], new["spec"]
    for what, was, now in (
        ("scope", before["scope"], after["scope"]),
        ("kind", before["names"]["kind"], after["names"]["kind"]),
    ):
        if was != now:
            yield f"the {what} changed from {was} to {now}"
    if _is_converted(before) and not _is_converted(after) and len(after["versions"]) > 1:
        yield "its versions are no longer converted by a webhook"
    served = {version["name"]: version for version in after["versions"] if version["served"]}
    for version in before["versions"]:
        name = version["name"]
        if not version["served"]:
            continue
        if name not in served:
            yield f"{name} is no longer served"
            continue
        for resource in sorted((version.get("subresources") or {}).keys() - (served[name].get("subresources") or {})):
            yield f"{name} no longer has the {resource} subresource"
        for change in _schema_restrictions(_schema(version), _schema(served[name]), ""):
            yield f"{name}: {change}"


def _is_converted(spec: Raw) -> bool:
    return (spec.get("conversion") or {}).get("strategy") == "Webhook"


def _schema(version: Raw) -> Schema:
    return (version.get("schema") or {}).get("openAPIV3Schema") or {}


def _schema_restrictions(old: Schema, new: Schema, path: str) -> Iterator[str]:
    """Yield the ways in which the new schema of a field, or of a nested field, is stricter."""
    where = path or "the object"
    if old.get("type") != new.get("type") and not new.get("x-kubernetes-int-or-string"):
        yield f"{where} changed from {_type(old)} to {_type(new)}"
        return
    yield from _value_restrictions(old, new, where)
    fields, kept = old.get("properties") or {}, new.get("properties") or {}
    for name in sorted(set(new.get("required") or ()) - set(old.get("required") or ())):
        if "default" not in kept.get(name, {}):
            yield f"{_child_path(path, name)} is now required"
    for name, schema in fields.items():
        if name in kept:
            yield from _schema_restrictions(schema, kept[name], _child_path(path, name))
        elif not new.get("x-kubernetes-preserve-unknown-fields"):
            yield f"{_child_path(path, name)} was removed"
    for word, mark in (("items", "[]"), ("additionalProperties", ".*")):
        if isinstance(old.get(word), Mapping) and isinstance(new.get(word), Mapping):
            yield from _schema_restrictions(old[word], new[word], path + mark)


def _value_restrictions(old: Schema, new: Schema, where: str) -> Iterator[str]:
    if "enum" in new:
        lost = [value for value in old["enum"] if value not in new["enum"]] if "enum" in old else None
        if lost is None:
            yield f"{where} must now be one of {_listed(new['enum'])}"
        elif lost:
            yield f"{where} can no longer be {_listed(lost)}"
    for word, is_narrower in _LIMITS.items():
        if word in new and (word not in old or is_narrower(new[word], old[word])):
            yield f"{where} now has {word} {new[word]}" + (f" (was {old[word]})" if word in old else "")
    for word in _FLAGS:
        if new.get(word) and not old.get(word):
            yield f"{where} now has {word}"
    if old.get("nullable") and not new.get("nullable"):
        yield f"{where} can no longer be null"


def _type(schema: Schema) -> str:
    return str(schema.get("type") or "any type")


def _child_path(path: str, name: str) -> str:
    return f"{path}.{name}" if path else name


def _listed(values: list[Any]) -> str:
    return ", ".join(map(str, values))
