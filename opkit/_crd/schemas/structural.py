"""
Convert pydantic's JSON schemas to the structural schemas that CRDs require.

A structural schema has one type per value, no references, and `nullable` instead of a null type. A dropped constraint
is reported as a warning, and a type that can't be expressed as an error.
"""

import re
from collections.abc import Hashable, Iterator, Sequence
from typing import Any

from opkit._crd.markers import (
    ATOMIC,
    EMBEDDED,
    INT_OR_STRING,
    LIST_KEYS,
    LIST_TYPE,
    MAP_TYPE,
    NO_DEFAULT,
    NULLABLE,
    PRESERVE,
    RULES,
)
from opkit._crd.schemas.json_schemas import (
    KEY_DEFAULT,
    LIBRARY_FIELD,
    LIBRARY_MODEL,
    NOTE,
    PROBLEM,
    VALUE_CHECKS,
    is_valid_re2,
    json_schema,
)
from opkit._crd.type_caches import cached_by_type

Schema = dict[str, Any]

_ADVICE = (
    "give the union's models a discriminator (pydantic.Field(discriminator=...)), or annotate the field "
    "with opkit.schema.anything()"
)

# Constraints allowed with `x-kubernetes-int-or-string`. Each applies to only one of the two types.
_OF_NUMBERS = ("minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf")
_OF_STRINGS = ("minLength", "maxLength", "pattern")


_SCALARS = frozenset({"string", "integer", "number", "boolean"})


class UnsupportedType(ValueError):
    """Report a type that a CRD can't express. The message gives the fix."""


def merged_union(alternatives: Sequence[Schema]) -> Schema:
    """Return the schema of a union without a discriminator."""
    first, *others = alternatives
    if all(other == first for other in others):
        return first
    types = {alternative.get("type") for alternative in alternatives}
    if any("enum" in alternative for alternative in alternatives):
        return _merged_enums(alternatives, types)
    if len(types) == 1 and types <= _SCALARS:
        return {key: value for key, value in first.items() if all(other.get(key) == value for other in others)}
    return _merged_types(alternatives, types)


def _merged_enums(alternatives: Sequence[Schema], types: set[Any]) -> Schema:
    if len(types) > 1 or not all("enum" in alternative for alternative in alternatives):
        raise UnsupportedType(f"a CRD can't express a union of enum values and other types: {_ADVICE}")
    values = dict.fromkeys(value for alternative in alternatives for value in alternative["enum"])
    return {**alternatives[0], "enum": list(values)}


def _merged_types(alternatives: Sequence[Schema], types: set[Any]) -> Schema:
    """Return the schema for one of the few pairs of types that a CRD can express."""
    if types == {"integer", "string"} and len(alternatives) == 2:
        kept = {key: schema[key] for schema in alternatives for key in (*_OF_NUMBERS, *_OF_STRINGS) if key in schema}
        return {INT_OR_STRING: True, "anyOf": [{"type": "integer"}, {"type": "string"}], **kept}
    if types == {"integer", "number"} and all(set(schema) <= {"type", "format"} for schema in alternatives):
        return {"type": "number"}
    if types == {"number", "string"} and len(alternatives) == 2:
        # Use the string form, which keeps all digits of a decimal.Decimal.
        return next(schema for schema in alternatives if schema["type"] == "string")
    raise UnsupportedType(f"a CRD can't express a union of these types: {_ADVICE}")


def discriminated(name: str, variants: Sequence[Schema]) -> Schema:
    """
    Return the schema of a union with the discriminator `name`: one object with the fields of all variants.

    The required fields of each variant go into `oneOf`, the only form that the API server accepts.
    """
    properties: dict[str, Schema] = {}
    for variant in variants:
        if variant.get("type") != "object" or name not in variant.get("properties", {}):
            raise UnsupportedType(
                f"each model of a union with a discriminator must define the discriminator field {name}"
            )
        if RULES in variant:
            raise UnsupportedType(
                "a CRD can't express a rule on one variant of a union: move the rule to the model that "
                "contains the union"
            )
        for field, schema in variant["properties"].items():
            if field == name:
                values = properties.get(name, {}).get("enum", [])
                schema = {**schema, "enum": [*values, *(value for value in schema["enum"] if value not in values)]}
            elif properties.get(field, schema) != schema:
                raise UnsupportedType(
                    f"{field} has a different schema in another model of the union: rename one of them"
                )
            properties[field] = schema
    required = [_required(name, variant) for variant in variants]
    return {
        "type": "object",
        "properties": properties,
        "required": [field for field in required[0] if all(field in one for one in required)],
        "oneOf": [
            {"properties": {name: {"enum": variant["properties"][name]["enum"]}}, "required": fields}
            for variant, fields in zip(variants, required, strict=True)
        ],
    }


def _required(name: str, variant: Schema) -> list[str]:
    """Return a variant's required fields. The discriminator is always required, even if it has a default."""
    return [name, *(field for field in variant.get("required", ()) if field != name)]


_KEPT = {
    "string": ("minLength", "maxLength", "enum"),
    "integer": ("multipleOf", "enum"),
    "number": ("multipleOf", "enum"),
    "boolean": ("enum",),
    "array": ("minItems", "maxItems"),
    "object": ("minProperties", "maxProperties"),
}

# The formats that the API server validates, by their pydantic names. It ignores all others.
_FORMATS = {
    **{name: name for name in (
        "byte", "date", "date-time", "duration", "email", "hostname", "ipv4", "ipv6", "password", "uri",
        "uuid", "uuid3", "uuid4", "uuid5", "int32", "int64", "float", "double",
    )},
    "binary": "byte", "base64": "byte", "ipv4network": "cidr", "ipv6network": "cidr",
}  # fmt: skip


_VALUES_IN_YAML = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null"})

# CEL operations that iterate over all items, characters or keys.
_LOOPS = (".all(", ".exists(", ".exists_one(", ".map(", ".filter(", ".matches(", ".contains(", " in ")

# One search of the object's name stays within the server's cost limit, if the literal has at most 124 characters.
_NAME_SEARCH = re.compile(r"""\bself\.metadata\.name\.(?:contains|matches)\((?:'[^']{0,124}'|"[^"]{0,124}")\)""")

_ANYTHING = "annotate the field with opkit.schema.anything()"

_BYTES = (
    "the API server requires base64 for this field, which the type bytes would not decode: annotate it with "
    "pydantic.Base64Bytes"
)

_MISSING = sentinel("_MISSING")


class StructuralSchema:
    """Build the structural `schema` of one type, and collect warnings (`notes`) and errors (`problems`) by field."""

    def __init__(self, found: Schema, path: str, *, has_defaults: bool = True, has_value_checks: bool = True) -> None:
        """
        Convert pydantic's JSON schema `found` to a structural schema. `has_defaults=False` omits defaults, for a
        status. `has_value_checks=False` omits the constraints that come from the Go types of `kubernetes` models.
        """
        self.notes: list[str] = []
        self.problems: list[str] = []
        self.library_descriptions: set[str] = set()
        self._key_defaults: dict[str, Any] = {}
        self._is_in_library = False
        self._has_value_checks = has_value_checks
        self._definitions = found.get("$defs", {})
        self._has_defaults = has_defaults
        self.schema = self._value(found, path, ())

    def _note(self, path: str, text: str) -> None:
        if (line := f"{path}: {text}") not in self.notes and not self._is_in_library:
            self.notes.append(line)

    def _problem(self, path: str, text: str) -> Schema:
        """Record an error for the field at `path`, and return a placeholder schema that accepts any value."""
        if (line := f"{path}: {text}") not in self.problems and not self._is_in_library:
            self.problems.append(line)
        return {PRESERVE: True}

    def _value(self, found: Schema, path: str, within: tuple[str, ...], *, is_required: bool = True) -> Schema:
        """Convert the JSON schema of one field or list item to a structural schema."""
        if found.get(LIBRARY_FIELD) and not self._is_in_library:
            return self._library_field(found, path, within, is_required=is_required)
        try:
            found, takes_null, within = self._resolved(found, within)
            made = self._typed(found, path, within)
        except UnsupportedType as error:
            return self._problem(path, str(error))
        self._record_library_facts(found, path)
        if self._has_value_checks:
            made |= found.get(VALUE_CHECKS, {})
        default = found.get("default", _MISSING)
        if text := found.get("description"):
            made["description"] = text
        if RULES in found:
            made[RULES] = found[RULES]
        if takes_null or found.get(NULLABLE):
            self._allow_null(made, path, default, is_required=is_required, is_forced=bool(found.get(NULLABLE)))
        # An empty dict is not a valid default for an embedded resource.
        is_lacking = default in (_MISSING, None) or (EMBEDDED in made and not default)
        if self._has_defaults and not is_lacking and not found.get(NO_DEFAULT):
            made["default"] = _normalize_default(default, made)
        return {key: made[key] for key in sorted(made)}

    def _library_field(self, found: Schema, path: str, within: tuple[str, ...], *, is_required: bool) -> Schema:
        """Convert a field of a `kubernetes` model without warnings or errors, because the user can't change it."""
        self._is_in_library = True
        try:
            return self._value(found, path, within, is_required=is_required)
        finally:
            self._is_in_library = False

    def _record_library_facts(self, found: Schema, path: str) -> None:
        if KEY_DEFAULT in found:
            self._key_defaults[path] = found[KEY_DEFAULT]
        if text := found.get("description" if self._is_in_library else LIBRARY_MODEL):
            self.library_descriptions.add(text)

    def _resolved(self, found: Schema, within: tuple[str, ...]) -> tuple[Schema, bool, tuple[str, ...]]:
        """
        Resolve a schema's top-level `$ref`. Return the schema, whether it allows null, and the enclosing models' names.

        Raises `UnsupportedType` for a recursive model.
        """
        takes_null = False
        while True:
            found, had_null = _without_null(found)
            takes_null |= had_null
            if "$ref" in found:
                name = found["$ref"].rpartition("/")[2]
                if name in within:
                    raise UnsupportedType(f"{name} is recursive, which a CRD can't express: {_ANYTHING}")
                inner, within = self._definitions[name], (*within, name)
            elif len(found.get("allOf", ())) == 1:
                inner = found["allOf"][0]
            else:
                return found, takes_null, within
            # Keys beside a reference are more specific, so they take precedence.
            found = {**inner, **{key: value for key, value in found.items() if key not in ("$ref", "allOf")}}

    def _allow_null(self, made: Schema, path: str, default: Any, *, is_required: bool, is_forced: bool) -> None:
        if default is None and not is_forced:
            return  # the server drops the null, and the absent field is read as None
        if "enum" not in made:
            made["nullable"] = True
        elif is_required or is_forced:
            # Adding null to the enum does not help: the server compares it with the string null.
            self._problem(path, "an enum can't be nullable in a CRD: give the field the default None")
        else:
            self._note(path, "a null is replaced with the default, because an enum can't be nullable in a CRD")

    def _typed(self, found: Schema, path: str, within: tuple[str, ...]) -> Schema:
        if PROBLEM in found:
            raise UnsupportedType(found[PROBLEM])
        if NOTE in found:
            self._note(path, found[NOTE])
        if found.get(INT_OR_STRING) or found.get(PRESERVE):
            return {key: found[key] for key in found if key in ("type", "anyOf", "pattern") or key.startswith("x-kub")}
        for key in ("oneOf", "anyOf"):
            if key in found:
                return self._union(found, found[key], path, within)
        match found.get("type"):
            case "array":
                made = self._array(found, path, within)
            case "object":
                made = self._object(found, path, within)
            case type_ if type_ in _SCALARS:
                made = self._scalar(found, path)
            case _ if "enum" in found or "const" in found:
                raise UnsupportedType("a CRD can't express an enum of mixed types: use only strings")
            case _:
                return {PRESERVE: True}  # any value
        made |= {key: found[key] for key in _KEPT[found["type"]] if key in found}
        if found.get(ATOMIC):
            kind = {"array": LIST_TYPE, "object": MAP_TYPE}.get(found["type"])
            if kind is None:
                self._problem(path, "atomic() is for lists and objects")
            else:
                made[kind] = "atomic"
        return made

    def _union(self, found: Schema, alternatives: list[Schema], path: str, within: tuple[str, ...]) -> Schema:
        has_defaults, self._has_defaults = self._has_defaults, False  # a default would apply to all variants
        try:
            made = [self._value(one, path, within) for one in alternatives]
        finally:
            self._has_defaults = has_defaults
        if (name := found.get("discriminator", {}).get("propertyName")) is not None:
            return discriminated(name, made)
        return dict(merged_union(made))

    def _scalar(self, found: Schema, path: str) -> Schema:
        made = {"type": found["type"]}
        if found["type"] == "integer":
            made["format"] = "int64"
        if (format_ := _FORMATS.get(found.get("format", ""))) is not None:
            made["format"] = format_
        if found.get("format") == "binary":
            self._note(path, _BYTES)
        if "const" in found:
            made["enum"] = [found["const"]]
        if (pattern := found.get("pattern")) is not None:
            if is_valid_re2(pattern):
                made["pattern"] = pattern
            else:
                self._problem(
                    path, f"the API server rejects the pattern {pattern!r}: RE2 has no lookaheads or lookbehinds"
                )
        return made | _bounds(found)

    def _array(self, found: Schema, path: str, within: tuple[str, ...]) -> Schema:
        kinds = found.get("prefixItems") or [found.get("items", {})]
        items = [self._value(one, f"{path}[]", within) for one in kinds]
        if any(one != items[0] for one in items):
            self._problem(
                path, "a CRD can't express a tuple with items of different types: use a model with a field for each"
            )
        made = {"type": "array", "items": items[0]}
        kind = found.get(LIST_TYPE) or ("set" if found.get("uniqueItems") else None)
        if kind is not None:
            made[LIST_TYPE] = kind
        if kind == "set" and items[0].get("type") not in _SCALARS:
            self._problem(path, "a set must hold strings or numbers: use a list with opkit.schema.list_map(...)")
        elif kind == "map":
            made[LIST_KEYS] = found[LIST_KEYS]
            self._default_keys(items[0], found[LIST_KEYS], path)
            self._check_keys(items[0], found[LIST_KEYS], path)
        return made

    def _default_keys(self, items: Schema, keys: list[str], path: str) -> None:
        """Give the optional keys of a `kubernetes` model their defaults in Go, such as TCP for a port's protocol."""
        for key in set(keys).difference(items.get("required", ())):
            if (default := self._key_defaults.get(f"{path}[].{key}")) is not None:
                items["properties"][key] = {"default": default, **items["properties"][key]}

    def _check_keys(self, items: Schema, keys: list[str], path: str) -> None:
        for key in keys:
            field = items.get("properties", {}).get(key)
            if field is None or field.get("type") not in _SCALARS:
                self._problem(path, f"list_map needs {key!r} to be a string, a number or a bool in each item")
            elif key not in items.get("required", ()) and "default" not in field:
                self._problem(path, f"list_map needs {key!r} to be required, or to have a default")

    def _object(self, found: Schema, path: str, within: tuple[str, ...]) -> Schema:
        made: Schema = {"type": "object"}
        required = found.get("required", [])
        if "properties" in found:
            made["properties"] = {
                name: self._value(one, f"{path}.{name}", within, is_required=name in required)
                for name, one in found["properties"].items()
            }
        for name in _VALUES_IN_YAML.intersection(map(str.lower, made.get("properties", ()))):
            self._note(path, f"YAML reads the field name {name} as a boolean or null, so manifests must quote it")
        if required:
            made["required"] = list(required)
        # A custom schema, as from `WithJsonSchema`, may omit `additionalProperties` for a dict.
        rest = found.get("additionalProperties", None if "properties" in found else True)
        if "propertyNames" in found or "patternProperties" in found:
            self._note(path, "the API server does not check the keys of this dict")
            rest = rest or next(iter(found.get("patternProperties", {}).values()), True)
        if rest is False:
            self._note(path, "the API server prunes unknown fields instead of rejecting them")
        elif rest in (True, {}):
            made[PRESERVE] = True
        elif rest is not None and "properties" in found:
            self._problem(path, "a CRD can't combine named fields with typed extra fields: use a dict field")
        elif rest is not None:
            made["additionalProperties"] = self._value(rest, f"{path}.*", within)
        return made


def unbounded_rules(schema: Schema, path: str) -> Iterator[str]:
    """Yield the paths of CEL rules that iterate over unbounded data, which may exceed the server's cost limit."""
    for rule in schema.get(RULES, ()):
        text = _NAME_SEARCH.sub("", rule["rule"], count=1)
        if any(loop in text for loop in _LOOPS) and _is_unbounded(schema):
            yield path
            break
    for name, field in schema.get("properties", {}).items():
        yield from unbounded_rules(field, f"{path}.{name}")
    if "items" in schema:
        yield from unbounded_rules(schema["items"], f"{path}[]")
    if "additionalProperties" in schema:
        yield from unbounded_rules(schema["additionalProperties"], f"{path}.*")


def _is_unbounded(schema: Schema) -> bool:
    """Return whether a schema allows an unlimited number of items or characters."""
    match schema.get("type"):
        case "string" if "enum" not in schema and schema.get("format") not in ("date", "date-time", "duration", "uuid"):
            return "maxLength" not in schema
        case "array":
            return "maxItems" not in schema or _is_unbounded(schema["items"])
        case "object" if "additionalProperties" in schema:
            return "maxProperties" not in schema or _is_unbounded(schema["additionalProperties"])
        case "object":
            return any(map(_is_unbounded, schema.get("properties", {}).values()))
    return False


def _without_null(found: Schema) -> tuple[Schema, bool]:
    """Remove null from a schema, and return the schema and whether it allowed null."""
    for key in ("anyOf", "oneOf"):
        others = [one for one in found.get(key, ()) if one.get("type") != "null"]
        if key in found and len(others) < len(found[key]):
            found = {**found, key: others}
            if len(others) == 1:
                del found[key]
                found = {**others[0], **found}
            return found, True
    values = found.get("enum", ())
    if None in values:
        kept = [value for value in values if value is not None]
        types = {type(value) for value in kept}
        return {**found, "enum": kept, **({"type": _NAMES[types.pop()]} if len(types) == 1 else {})}, True
    return found, False


_NAMES: dict[type, str] = {str: "string", int: "integer", bool: "boolean", float: "number"}


def _bounds(found: Schema) -> Schema:
    """Convert numeric bounds to OpenAPI 3.0, where `exclusiveMinimum` and `exclusiveMaximum` are flags."""
    made: Schema = {}
    for bound, excluded, pick in (("minimum", "exclusiveMinimum", max), ("maximum", "exclusiveMaximum", min)):
        given = [found[key] for key in (bound, excluded) if key in found]
        if given:
            made[bound] = pick(given)
        if given and found.get(excluded) == made[bound]:
            made[excluded] = True
    return made


def _normalize_default(default: Any, made: Schema) -> Any:
    """Normalize a default for the CRD: drop nulls that the server would prune, and sort sets."""
    if isinstance(default, dict):
        fields = made.get("properties", {})
        return {
            key: _normalize_default(value, fields.get(key, {}))
            for key, value in default.items()
            if value is not None or fields.get(key, {}).get("nullable")
        }
    if isinstance(default, list):
        items: list[Any] = [_normalize_default(one, made.get("items", {})) for one in default]
        return sorted(items, key=str) if made.get(LIST_TYPE) == "set" else items
    return default


@cached_by_type
def schema_of(type_: Hashable) -> Schema:
    """Return the structural schema of a type. Parts that a CRD can't express accept any value."""
    return StructuralSchema(json_schema(type_), "").schema


def field_schema(schema: Schema, key: str) -> Schema:
    """Return the schema of an object's field or of a map's values; empty if it is unknown."""
    found = schema.get("properties", {}).get(key) or schema.get("additionalProperties")
    return found if isinstance(found, dict) else {}
