"""
Check that a schema is structural, with the rules of kube-apiserver.

A structural schema gives a type for every value, and uses `anyOf` and similar keywords only to constrain values.
Pruning and defaulting depend on this.
"""

from collections.abc import Iterator
from typing import Any

from opkit._apiserver.errors import Cause, bad_value, forbidden_value, required
from opkit._apiserver.schemas import patterns
from opkit._core.api.body import Raw

_ALTERNATIVES = ("anyOf", "allOf", "oneOf")
_INT_OR_STRING = [{"type": "integer"}, {"type": "string"}]
_TYPE_NEEDED = {
    "root": "must not be empty at the root",
    "item": "must not be empty for specified array items",
    "field": "must not be empty for specified object fields",
}
# Keywords that are forbidden inside `anyOf`, `allOf`, `oneOf` and `not`.
_FORBIDDEN_IN_ALTERNATIVES = {
    "type": "must be empty to be structural",
    "additionalProperties": "must be undefined to be structural",
    "default": "must be undefined to be structural",
    "title": "must be empty to be structural",
    "description": "must be empty to be structural",
    "nullable": "must be false to be structural",
    "x-kubernetes-preserve-unknown-fields": "must be false to be structural",
    "x-kubernetes-embedded-resource": "must be false to be structural",
    "x-kubernetes-int-or-string": "must be false to be structural",
    "x-kubernetes-list-map-keys": "must be empty to be structural",
    "x-kubernetes-list-type": "must be undefined to be structural",
    "x-kubernetes-map-type": "must be undefined to be structural",
    "x-kubernetes-validations": "must be empty to be structural",
}


def causes(schema: Raw, path: str) -> list[Cause]:
    found = [*_structure_causes(schema, path, "root"), *_missing_causes(schema, schema, path, path)]
    return sorted(found, key=lambda cause: (cause.field, cause.message))


def _structure_causes(schema: Raw, path: str, level: str) -> Iterator[Cause]:
    if schema.get("type") == "array" and schema.get("items") is None:
        yield required(f"{path}.items", "must be specified")
    if isinstance(schema.get("items"), dict):
        yield from _structure_causes(schema["items"], f"{path}.items", "item")
    for name, below in (schema.get("properties") or {}).items():
        yield from _structure_causes(below, f"{path}.properties[{name}]", "field")
    additional = schema.get("additionalProperties")
    if additional is not None and level == "root":
        yield forbidden_value(f"{path}.additionalProperties", "must not be used at the root")
    if isinstance(additional, dict):
        yield from _structure_causes(additional, f"{path}.additionalProperties", "field")
    yield from _type_causes(schema, path, level)
    yield from _object_causes(schema, path, level)
    yield from _alternative_causes(schema, path, is_top=True)


def _type_causes(schema: Raw, path: str, level: str) -> Iterator[Cause]:
    kind = schema.get("type") or ""
    is_embedded = schema.get("x-kubernetes-embedded-resource")
    preserves_unknown = schema.get("x-kubernetes-preserve-unknown-fields")
    if schema.get("x-kubernetes-int-or-string"):
        message = "must be false if x-kubernetes-int-or-string is true"
        if preserves_unknown:
            yield bad_value(f"{path}.x-kubernetes-preserve-unknown-fields", True, message)
        if is_embedded:
            yield bad_value(f"{path}.x-kubernetes-embedded-resource", True, message)
    elif not kind and not preserves_unknown and not is_embedded:
        yield required(f"{path}.type", _TYPE_NEEDED[level])
    if is_embedded and kind != "object":
        message = "must be object if x-kubernetes-embedded-resource is true"
        yield bad_value(f"{path}.type", kind, message) if kind else required(f"{path}.type", message)
    if level == "root" and kind and kind != "object":
        yield bad_value(f"{path}.type", kind, "must be object at the root")


def _object_causes(schema: Raw, path: str, level: str) -> Iterator[Cause]:
    """Check embedded resources, and the schemas of `apiVersion`, `kind` and `metadata`."""
    properties = schema.get("properties") or {}
    is_embedded = schema.get("x-kubernetes-embedded-resource")
    if is_embedded and schema.get("additionalProperties") is not None:
        message = "must not be used if x-kubernetes-embedded-resource is set"
        yield forbidden_value(f"{path}.additionalProperties", message)
    if is_embedded and not schema.get("x-kubernetes-preserve-unknown-fields") and not properties:
        message = (
            "must not be empty if x-kubernetes-embedded-resource is true without x-kubernetes-preserve-unknown-fields"
        )
        yield required(f"{path}.properties", message)
    if level != "root" and not is_embedded:
        return
    for name, expected in (("kind", "string"), ("apiVersion", "string"), ("metadata", "object")):
        kind = properties.get(name, {}).get("type") or ""
        if name in properties and kind != expected:
            yield bad_value(f"{path}.properties[{name}].type", kind, f"must be {expected}")
    if level == "root" and "metadata" in properties and not _is_plain_metadata(properties["metadata"]):
        message = "must not specify anything other than name and generateName, but metadata is implicitly specified"
        yield forbidden_value(f"{path}.properties[metadata]", message)


def _is_plain_metadata(schema: Raw) -> bool:
    used_keys = {key for key, value in schema.items() if value not in (None, "", False, [], {})}
    return used_keys <= {"type", "default", "properties"} and set(schema.get("properties") or ()) <= {
        "name",
        "generateName",
    }


def _alternative_causes(schema: Raw, path: str, *, is_top: bool, may_type: bool = False) -> Iterator[Cause]:
    """Check that `anyOf`, `allOf`, `oneOf` and `not` only constrain values."""
    for word in _ALTERNATIVES:
        parts: list[Raw] = schema.get(word) or []
        # The legacy form of `x-kubernetes-int-or-string`.
        if word == "anyOf" and parts == _INT_OR_STRING and (is_top or may_type):
            continue
        for index, part in enumerate(parts):
            is_first = word == "allOf" and index == 0 and is_top
            yield from _nested_causes(part, f"{path}.{word}[{index}]", may_type=is_first)
    if schema.get("not") is not None:
        yield from _nested_causes(schema["not"], f"{path}.not")
    pattern = schema.get("pattern")
    if pattern and (problem := patterns.problem(pattern)):
        yield bad_value(f"{path}.pattern", pattern, f"must be a valid regular expression, but isn't: {problem}")


def _nested_causes(schema: Raw, path: str, *, may_type: bool = False) -> Iterator[Cause]:
    yield from _alternative_causes(schema, path, is_top=False, may_type=may_type)
    if isinstance(schema.get("items"), dict):
        yield from _nested_causes(schema["items"], f"{path}.items")
    for name, below in (schema.get("properties") or {}).items():
        yield from _nested_causes(below, f"{path}.properties[{name}]")
        if name == "metadata":
            yield forbidden_value(f"{path}.properties[metadata]", "must not be specified in a nested context")
    for word, message in _FORBIDDEN_IN_ALTERNATIVES.items():
        if schema.get(word) not in (None, "", False, []):
            yield forbidden_value(f"{path}.{word}", message)


def _missing_causes(schema: Raw, outer: Any, outer_path: str, path: str) -> Iterator[Cause]:
    """
    Require each field that `anyOf`, `allOf`, `oneOf` or `not` mentions to be defined outside those keywords too.

    kube-apiserver checks this only at the root of the schema.
    """
    if outer is None:
        yield required(outer_path, f"because it is defined in {path}")
        return
    parts = [(f"{word}[{index}]", part) for word in _ALTERNATIVES for index, part in enumerate(schema.get(word) or ())]
    if schema.get("not") is not None:
        parts.append(("not", schema["not"]))
    for name, part in parts:
        yield from _missing_below(part, outer, outer_path, f"{path}.{name}")


def _missing_below(schema: Raw, outer: Raw, outer_path: str, path: str) -> Iterator[Cause]:
    yield from _missing_causes(schema, outer, outer_path, path)
    if isinstance(schema.get("items"), dict):
        yield from _missing_in(schema["items"], outer.get("items"), f"{outer_path}.items", f"{path}.items")
    for name, below in (schema.get("properties") or {}).items():
        known = (outer.get("properties") or {}).get(name)
        place = f".properties[{name}]"
        yield from _missing_in(below, known, f"{outer_path}{place}", f"{path}{place}")


def _missing_in(schema: Raw, outer: Any, outer_path: str, path: str) -> Iterator[Cause]:
    if outer is None:
        yield required(outer_path, f"because it is defined in {path}")
    else:
        yield from _missing_below(schema, outer, outer_path, path)
