"""Validate a CRD schema with the rules of kube-apiserver, except for CEL cost estimation."""

import dataclasses
import hashlib
import re
from collections.abc import Iterator
from typing import Any

from opkit._apiserver.crd_validation import structural
from opkit._apiserver.errors import Cause, bad_value, forbidden_value, required, show, unsupported_value
from opkit._apiserver.schemas import cel_rules
from opkit._apiserver.schemas.checks import SchemaValidator
from opkit._apiserver.schemas.schema import identity_causes
from opkit._core.api.body import Raw
from opkit._core.bounded_dict import BoundedDict
from opkit._kubemodel.structure import SchemaNode, plain, walk

_TYPES = ("array", "boolean", "integer", "number", "object", "string")
_NOT_SUPPORTED = ("id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref")
_META = ("apiVersion", "kind", "metadata")
_QUADRATIC = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic"


_REASONS = ("FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired")
_TEXT = re.compile(r"'(?:[^'\\]|\\.)*'|\"(?:[^\"\\]|\\.)*\"")
_PATH = re.compile(r"(?<![\w.])self((?:\.\w+)+)(\s*\()?")
_CEL_TYPES = {"string": "string", "integer": "int", "number": "double", "boolean": "bool"}

_valid = BoundedDict[bytes, None](1024)


@dataclasses.dataclass(frozen=True, slots=True)
class _SchemaLocation:
    path: str
    is_root: bool = False
    is_metadata: bool = False
    no_defaults: str = ""
    """The reason why this subschema may not have a `default`, or an empty string if it may."""

    def below(self, step: str) -> _SchemaLocation:
        return dataclasses.replace(self, path=f"{self.path}{step}", is_root=False)


def causes(schema: Raw, path: str) -> list[Cause]:
    """Return the validation errors of a schema. A valid one is remembered, because each test installs it again."""
    digest = hashlib.sha256(repr(schema).encode()).digest()
    if digest in _valid:
        return []
    if not (found := _root_causes(schema, path)):
        _valid[digest] = None
    return found


def _root_causes(schema: Raw, path: str) -> list[Cause]:
    found: list[Cause] = []
    if schema.get("nullable"):
        found.append(forbidden_value(f"{path}.nullable", "nullable cannot be true at the root"))
    if not _has_nonstructural_keywords(schema):
        found += structural.causes(schema, path) or _all_default_causes(schema, path, is_root=True)
    found += _subschema_causes(schema, _SchemaLocation(path, is_root=True))
    # kube-apiserver compiles CEL rules only if the schema is otherwise valid.
    return found or list(_rule_causes(schema, path))


def _rule_causes(schema: Raw, path: str, uncorrelatable: str = "") -> Iterator[Cause]:
    """
    Check the CEL rules of a schema and its subschemas.

    `uncorrelatable` is the path of the outermost list or map below which `oldSelf` is not available, if any.
    """
    yield from _compile_causes(schema, path, uncorrelatable)
    for step, below in _subschemas(schema):
        is_mixed = schema.get("x-kubernetes-list-type") != "map" if step == ".items" else False
        is_whole = schema.get("x-kubernetes-map-type") == "atomic" and step.startswith(".properties")
        yield from _rule_causes(below, path + step, uncorrelatable or (path if is_mixed or is_whole else ""))


def _has_nonstructural_keywords(schema: Raw) -> bool:
    """Return whether a schema uses keywords that structural schemas forbid. The structural checks are then skipped."""
    if any(schema.get(word) for word in (*_NOT_SUPPORTED, "$schema")) or isinstance(schema.get("items"), list):
        return True
    return schema.get("x-kubernetes-preserve-unknown-fields") is False or any(
        _has_nonstructural_keywords(below) for _, below in _subschemas(schema)
    )


def _subschemas(schema: Raw) -> Iterator[tuple[str, Raw]]:
    for name, below in (schema.get("properties") or {}).items():
        yield f".properties[{name}]", below
    for word in ("items", "additionalProperties", "not"):
        if isinstance(schema.get(word), dict):
            yield f".{word}", schema[word]
    for word in ("allOf", "oneOf", "anyOf"):
        for index, below in enumerate(schema.get(word) or ()):
            yield f".{word}[{index}]", below


def _subschema_causes(schema: Raw, location: _SchemaLocation) -> Iterator[Cause]:
    yield from _keyword_causes(schema, location)
    yield from _list_causes(schema, location.path)
    yield from _map_causes(schema, location.path)
    yield from _rule_field_causes(schema, location.path)
    for step, below in _subschemas(schema):
        yield from _subschema_causes(below, _child_location(schema, location, step))


def _child_location(schema: Raw, location: _SchemaLocation, step: str) -> _SchemaLocation:
    below = location.below(step)
    name = step.removeprefix(".properties[").removesuffix("]")
    if name != step and name in _META and (location.is_root or schema.get("x-kubernetes-embedded-resource")):
        reason = f"in top-level {name}" if location.is_root else location.no_defaults
        return dataclasses.replace(below, is_metadata=True, no_defaults=reason)
    if step == ".additionalProperties" and location.is_metadata:
        return dataclasses.replace(below, no_defaults="inside additionalProperties applying to object metadata")
    return below


def _keyword_causes(schema: Raw, location: _SchemaLocation) -> Iterator[Cause]:
    path, kind = location.path, schema.get("type") or ""
    if kind == "null":
        yield forbidden_value(f"{path}.type", "type cannot be set to null, use nullable as an alternative")
    if kind and kind not in _TYPES:
        yield unsupported_value(f"{path}.type", kind, _TYPES)
    if schema.get("default") is not None and location.no_defaults:
        yield forbidden_value(f"{path}.default", f"must not be set {location.no_defaults}")
    for word in _NOT_SUPPORTED:
        if schema.get(word):
            yield forbidden_value(f"{path}.{word}", f"{word} is not supported")
    if isinstance(schema.get("items"), list):
        yield forbidden_value(f"{path}.items", "items must be a schema object and not an array")
    if location.is_metadata and schema.get("x-kubernetes-embedded-resource"):
        yield forbidden_value(f"{path}.x-kubernetes-embedded-resource", "must not be used inside of resource meta")
    if schema.get("uniqueItems"):
        yield forbidden_value(f"{path}.uniqueItems", _QUADRATIC)
    if schema.get("properties") and schema.get("additionalProperties") not in (None, True):
        message = "additionalProperties and properties are mutual exclusive"
        yield forbidden_value(f"{path}.additionalProperties", message)
    if schema.get("x-kubernetes-preserve-unknown-fields") is False:
        yield bad_value(f"{path}.x-kubernetes-preserve-unknown-fields", False, "must be true or undefined")


def _list_causes(schema: Raw, path: str) -> Iterator[Cause]:
    given, items = schema.get("x-kubernetes-list-type"), schema.get("items")
    keys = schema.get("x-kubernetes-list-map-keys") or []
    if given is not None and schema.get("type") != "array":
        yield _other_type(schema, path, "must be array if x-kubernetes-list-type is specified")
    elif given == "set" and isinstance(items, dict):
        yield from _set_causes(items, f"{path}.items")
    if given is not None and given not in ("atomic", "set", "map"):
        yield unsupported_value(f"{path}.x-kubernetes-list-type", given, ("atomic", "set", "map"))
    if keys and given != "map":
        message, field = "must be map if x-kubernetes-list-map-keys is non-empty", f"{path}.x-kubernetes-list-type"
        yield required(field, message) if given is None else bad_value(field, given, message)
    if given == "map":
        yield from _keyed_causes(items, keys, path)
    if given in ("set", "map") and isinstance(items, dict):
        if items.get("nullable"):
            message = f"cannot be nullable when x-kubernetes-list-type is {given}"
            yield forbidden_value(f"{path}.items.nullable", message)
        yield from _key_causes(items, keys, f"{path}.items") if given == "map" else ()


def _set_causes(items: Raw, path: str) -> Iterator[Cause]:
    """Require the items of a set to be atomic, because they are compared as a whole."""
    message, kind = "must be atomic as item of a list with x-kubernetes-list-type=set", items.get("type")
    list_type = items.get("x-kubernetes-list-type")
    if kind == "array" and list_type not in (None, "atomic"):
        yield bad_value(f"{path}.x-kubernetes-list-type", list_type, message)
    if kind == "object" and items.get("x-kubernetes-map-type") != "atomic":
        yield bad_value(f"{path}.x-kubernetes-map-type", list_type, message)


def _keyed_causes(items: object, keys: list[str], path: str) -> Iterator[Cause]:
    if not keys:
        message = "must not be empty if x-kubernetes-list-type is map"
        yield required(f"{path}.x-kubernetes-list-map-keys", message)
    if not isinstance(items, dict):
        yield required(f"{path}.items", "must have a schema if x-kubernetes-list-type is map")
        return
    if items.get("type") != "object":
        message = "must be object if parent array's x-kubernetes-list-type is map"
        yield bad_value(f"{path}.items.type", items.get("type") or "", message)
        return
    for index, key in enumerate(keys):
        known = (items.get("properties") or {}).get(key)
        if known is None:
            yield bad_value(f"{path}.x-kubernetes-list-map-keys", keys, "entries must all be names of item properties")
        elif known.get("type") in ("array", "object"):
            message = "must be a scalar type if parent array's x-kubernetes-list-type is map"
            yield bad_value(f"{path}.items.properties[{key}].type", "object", message)
        if key in keys[:index]:
            yield bad_value(f"{path}.x-kubernetes-list-map-keys", keys, "must not contain duplicate entries")


def _key_causes(items: Raw, keys: list[str], path: str) -> Iterator[Cause]:
    """Require each field in `x-kubernetes-list-map-keys` to be non-nullable, and either required or defaulted."""
    for key in keys:
        known = (items.get("properties") or {}).get(key)
        if known is None:
            continue
        field, start = f"{path}.properties[{key}]", "this property is in x-kubernetes-list-map-keys, so it"
        if key not in (items.get("required") or ()) and known.get("default") is None:
            yield required(f"{field}.default", f"{start} must have a default or be a required property")
        if known.get("nullable"):
            yield forbidden_value(f"{field}.nullable", f"{start} cannot be nullable")


def _map_causes(schema: Raw, path: str) -> Iterator[Cause]:
    given = schema.get("x-kubernetes-map-type")
    if given is not None and schema.get("type") != "object":
        yield _other_type(schema, path, "must be object if x-kubernetes-map-type is specified")
    if given is not None and given not in ("atomic", "granular"):
        yield unsupported_value(f"{path}.x-kubernetes-map-type", given, ("atomic", "granular"))


def _other_type(schema: Raw, path: str, message: str) -> Cause:
    kind = schema.get("type")
    return bad_value(f"{path}.type", kind, message) if kind else required(f"{path}.type", message)


def _all_default_causes(schema: Raw, path: str, *, is_root: bool = False) -> Iterator[Cause]:
    """Yield a validation error for each invalid `default` in a CRD schema and its subschemas."""
    if schema.get("default") is not None:
        yield from _default_causes(schema, f"{path}.default", is_root=is_root)
    if isinstance(schema.get("items"), dict):
        yield from _all_default_causes(schema["items"], f"{path}.items")
    for name, below in (schema.get("properties") or {}).items():
        yield from _all_default_causes(below, f"{path}.properties[{name}]")


def _default_causes(schema: Raw, path: str, *, is_root: bool) -> Iterator[Cause]:
    value, structure = plain(schema["default"]), SchemaNode(schema, is_root=is_root)
    unknown: list[str] = []
    structure.complete(value, unknown)
    if unknown:
        yield bad_value(path, value, "must not have unknown fields")
    embedded = [nested for nested in walk(value, structure, path) if nested.structure.is_embedded]
    identities = [cause for nested in embedded if isinstance(nested.value, dict) for cause in identity_causes(nested)]
    if identities:
        yield from identities
        return
    found, _ = SchemaValidator(_without_int_or_string(schema), any_format=True).validate(value, "")
    for cause in found or cel_rules.causes(structure, value):
        field = "" if cause.field in ("", "<nil>") else f".{cause.field.lstrip('.')}"
        yield Cause(cause.reason, path + field, cause.message)


def _without_int_or_string(schema: Any) -> Any:
    """Return a schema without `x-kubernetes-int-or-string`, which kube-apiserver ignores when it validates defaults."""
    if isinstance(schema, dict):
        return {
            key: _without_int_or_string(below) for key, below in schema.items() if key != "x-kubernetes-int-or-string"
        }
    return [_without_int_or_string(below) for below in schema] if isinstance(schema, list) else schema


def _rule_field_causes(schema: Raw, path: str) -> Iterator[Cause]:
    """Validate the fields of each CEL validation rule in a schema, such as `message`, `reason` and `fieldPath`."""
    for index, rule in enumerate(schema.get(cel_rules.KEYWORD) or ()):
        place = f"{path}.{cel_rules.KEYWORD}[{index}]"
        text, message = (rule.get("rule") or "").strip(), rule.get("message") or ""
        if not text:
            yield required(f"{place}.rule", "rule is not specified")
        elif message and not message.strip():
            yield bad_value(f"{place}.message", message, "must be non-empty if specified")
        elif re.search(r"[\n\r]", message.strip()):
            yield bad_value(f"{place}.message", message, "must not contain line breaks")
        elif re.search(r"[\n\r]", text) and not message:
            yield required(f"{place}.message", "message must be specified if rule contains line breaks")
        if rule.get("messageExpression") and not rule["messageExpression"].strip():
            yield required(f"{place}.messageExpression", "messageExpression must be non-empty if specified")
        if rule.get("reason") is not None and rule["reason"] not in _REASONS:
            yield unsupported_value(f"{place}.reason", rule["reason"], _REASONS)
        if rule.get("fieldPath") and not _is_valid_field_path(schema, rule["fieldPath"]):
            yield bad_value(f"{place}.fieldPath", rule["fieldPath"], "must be a valid path")


def _compile_causes(schema: Raw, path: str, uncorrelatable: str = "") -> Iterator[Cause]:
    """
    Report CEL rules that do not compile, or that use `oldSelf` where old and new values can't be correlated.

    `uncorrelatable` is the path of the enclosing list or map that prevents the correlation, or an empty string.
    """
    for index, rule in enumerate(schema.get(cel_rules.KEYWORD) or ()):
        field = f"{path}.{cel_rules.KEYWORD}[{index}]"
        if uncorrelatable and cel_rules.is_transition_rule(rule["rule"]):
            message = f"oldSelf cannot be used on the uncorrelatable portion of the schema within {uncorrelatable}"
            yield bad_value(f"{field}.rule", rule["rule"], message)
        problem = cel_rules.syntax_problem(rule["rule"]) or _field_problem(rule["rule"], schema)
        if not problem and rule["rule"].strip() == "self" and schema.get("type") != "boolean":
            problem = "cel expression must evaluate to a bool"
        if problem:
            yield Cause("FieldValueInvalid", f"{field}.rule", f"Invalid value: {_format_rule(rule)}: {problem}")
        elif rule.get("optionalOldSelf") is not None and not cel_rules.is_transition_rule(rule["rule"]):
            message = "may not be set if oldSelf is not used in rule"
            yield bad_value(f"{field}.optionalOldSelf", rule["optionalOldSelf"], message)


def _format_rule(rule: Raw) -> str:
    """Format a CEL validation rule as it appears in kube-apiserver's error messages."""
    texts = {name[0].upper() + name[1:]: rule.get(name) or "" for name in ("rule", "message", "messageExpression")}
    rest = {"Reason": rule.get("reason"), "FieldPath": rule.get("fieldPath") or ""}
    return show({**texts, **rest, "OptionalOldSelf": rule.get("optionalOldSelf")}, in_order=True)


def _field_problem(text: str, schema: Raw) -> str | None:
    """Return the compile error for the first field of `self` that a CEL rule uses and the schema lacks, if any."""
    # Blank out string literals, preserving positions.
    code = _TEXT.sub(lambda found: " " * len(found[0]), text)
    for found in _PATH.finditer(code):
        names, place, position = found[1].split(".")[1:], schema, found.start(1)
        if found[2]:
            names.pop()  # a function, not a field
        for name in names:
            problem, below = _select(place, name)
            if problem:
                line = code.count("\n", 0, position) + 1
                start = code.rfind("\n", 0, position) + 1
                shown, column = text.splitlines()[line - 1], position - start
                where = f"ERROR: <input>:{line}:{column + 1}: {problem}"
                return f"compilation failed: {where}\n | {shown}\n | {'.' * column}^"
            if below is None:
                break
            place, position = below, position + len(name) + 1
    return None


def _select(schema: Raw, name: str) -> tuple[str, Any]:
    kind, properties = schema.get("type"), schema.get("properties")
    if kind in _CEL_TYPES and not schema.get("format"):
        return f"type '{_CEL_TYPES[kind]}' does not support field selection", None
    if kind != "object" or not properties:
        return "", None
    fields = {cel_rules.escape(key): below for key, below in properties.items()}
    if name in fields:
        return "", fields[name]
    is_open = schema.get("x-kubernetes-embedded-resource") or name in ("metadata", "apiVersion", "kind")
    return ("" if is_open else f"undefined field '{name}'"), None


def _is_valid_field_path(schema: Raw, path: str) -> bool:
    """Return whether a `fieldPath` refers to a field of the schema."""
    place: Any = schema
    for dotted, quoted in re.findall(r"\.([^.\[\]]+)|\['((?:[^'\\]|\\.)*)'\]", path):
        known = place.get("properties") or {}
        place = known.get(dotted or quoted) if known else place.get("additionalProperties")
        if not isinstance(place, dict):
            return False
    return re.fullmatch(r"(\.[^.\[\]]+|\['(?:[^'\\]|\\.)*'\])+", path) is not None
