"""
Structural schemas: what a definition holds of an author's type.

Takes the JSON schema that pydantic makes; gives one that the API server takes as it is, with notes on what it leaves
out, and problems where it can't say what the type says. The server's schemas are a dialect: one type for each value,
no references, no nulls of their own, and `nullable` instead of them.

Unions: one schema for a value that may be of several types.

Takes the schemas of the alternatives, made already; gives the one that a definition can hold. Raises `Unsayable` with
what an author can do instead.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from opkit._core.crd.json_schemas import NOTE, PROBLEM, reads_in_go
from opkit._core.crd.markers import (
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

Schema = dict[str, Any]

_ADVICE = (
    "give its models a discriminator (pydantic.Field(discriminator=...)), or annotate it with opkit.schema.anything()"
)

# What may stand beside `x-kubernetes-int-or-string`: each of them concerns only one of the two.
_OF_NUMBERS = ("minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf")
_OF_TEXTS = ("minLength", "maxLength", "pattern")


_SCALARS = frozenset({"string", "integer", "number", "boolean"})


class Unsayable(ValueError):
    """What no definition can hold; the text says what to do."""


def merged_union(alternatives: Sequence[Schema]) -> Schema:
    """The schema of a union without a discriminator."""
    first, *others = alternatives
    if all(one == first for one in others):
        return first
    types = {one.get("type") for one in alternatives}
    if len(types) == 1 and all("enum" in one for one in alternatives):
        return {**first, "enum": list(dict.fromkeys(value for one in alternatives for value in one["enum"]))}
    if any("enum" in one for one in alternatives):
        raise Unsayable(f"a union of fixed values and other types can't be in a definition: {_ADVICE}")
    if len(types) == 1 and types <= _SCALARS:
        return {key: value for key, value in first.items() if all(one.get(key) == value for one in others)}
    if types == {"integer", "string"} and len(alternatives) == 2:
        kept = {key: one[key] for one in alternatives for key in (*_OF_NUMBERS, *_OF_TEXTS) if key in one}
        return {INT_OR_STRING: True, "anyOf": [{"type": "integer"}, {"type": "string"}], **kept}
    if types == {"integer", "number"} and all(set(one) <= {"type", "format"} for one in alternatives):
        return {"type": "number"}
    if types == {"number", "string"} and len(alternatives) == 2:
        # So numbers keep all their digits: as a decimal.Decimal has them.
        return next(one for one in alternatives if one["type"] == "string")
    raise Unsayable(f"a union of such types can't be in a definition: {_ADVICE}")


def discriminated(name: str, variants: Sequence[Schema]) -> Schema:
    """
    The schema of models that are told apart by the field `name`: one object with the fields of all of them.

    Which fields go with which value is said beside it, in the only form that the API server takes.
    """
    properties: dict[str, Schema] = {}
    for variant in variants:
        if variant.get("type") != "object" or name not in variant.get("properties", {}):
            raise Unsayable(f"each model of a union with a discriminator needs the field {name} itself")
        if RULES in variant:
            raise Unsayable(
                "a rule above one of several models can't be in a definition: put it above the one with the union"
            )
        for field, schema in variant["properties"].items():
            if field == name:
                values = properties.get(name, {}).get("enum", [])
                schema = {**schema, "enum": [*values, *(value for value in schema["enum"] if value not in values)]}
            elif properties.get(field, schema) != schema:
                raise Unsayable(f"{field} is something else in another model of the union: rename one of them")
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
    """The discriminator first: without it nothing can be read, even where a model has a default for it."""
    return [name, *(field for field in variant.get("required", ()) if field != name)]


_KEPT = {
    "string": ("minLength", "maxLength", "enum"),
    "integer": ("multipleOf", "enum"),
    "number": ("multipleOf", "enum"),
    "boolean": ("enum",),
    "array": ("minItems", "maxItems"),
    "object": ("minProperties", "maxProperties"),
}

# Formats that the API server checks, by the names that pydantic has for them. It ignores all others.
_FORMATS = {
    **{name: name for name in (
        "byte", "date", "date-time", "duration", "email", "hostname", "ipv4", "ipv6", "password", "uri",
        "uuid", "uuid3", "uuid4", "uuid5", "int32", "int64", "float", "double",
    )},
    "binary": "byte", "base64": "byte", "ipv4network": "cidr", "ipv6network": "cidr",
}  # fmt: skip


_VALUES_IN_YAML = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null"})

# Parts of a rule that look at each item, character or key there is.
_LOOPS = (".all(", ".exists(", ".exists_one(", ".map(", ".filter(", ".matches(", ".contains(", " in ")

_ANYTHING = "annotate the field with opkit.schema.anything()"

_BYTES = "the API server wants base64 here, and bytes would hold that very text: annotate it with pydantic.Base64Bytes"

_MISSING = object()


class Structure:
    """The structural schema of one type: `schema`, `notes` and `problems`, each of them with the path of the field."""

    def __init__(self, found: Schema, path: str, *, has_defaults: bool = True) -> None:
        """`found` is the type's JSON schema. Without `has_defaults`, the server fills nothing in: as in a status."""
        self.notes: list[str] = []
        self.problems: list[str] = []
        self._definitions = found.get("$defs", {})
        self._has_defaults = has_defaults
        self.schema = self._value(found, path, ())

    def _note(self, path: str, text: str) -> None:
        if (line := f"{path}: {text}") not in self.notes:
            self.notes.append(line)

    def _problem(self, path: str, text: str) -> Schema:
        """Tell a problem; gives what stands for the value in the meantime."""
        if (line := f"{path}: {text}") not in self.problems:
            self.problems.append(line)
        return {PRESERVE: True}

    def _value(self, found: Schema, path: str, within: tuple[str, ...], *, is_required: bool = True) -> Schema:
        """The schema of a value. An optional one may be left out, so it needs no null."""
        try:
            found, takes_null, within = self._resolved(found, within)
            made = self._typed(found, path, within)
        except Unsayable as error:
            return self._problem(path, str(error))
        default = found.get("default", _MISSING)
        if text := found.get("description"):
            made["description"] = text
        if RULES in found:
            made[RULES] = found[RULES]
        if takes_null or found.get(NULLABLE):
            self._allow_null(made, path, default, is_required=is_required, is_forced=bool(found.get(NULLABLE)))
        # An empty dict is no object yet, which is what the server wants there.
        is_lacking = default in (_MISSING, None) or (EMBEDDED in made and not default)
        if self._has_defaults and not is_lacking and not found.get(NO_DEFAULT):
            made["default"] = _fitting(default, made)
        return {key: made[key] for key in sorted(made)}

    def _resolved(self, found: Schema, within: tuple[str, ...]) -> tuple[Schema, bool, tuple[str, ...]]:
        """
        A schema without references on its own level; whether it takes a null; and the models that it lies within.

        Raises `Unsayable` for a model that holds itself.
        """
        takes_null = False
        while True:
            found, had_null = _without_null(found)
            takes_null |= had_null
            if "$ref" in found:
                name = found["$ref"].rpartition("/")[2]
                if name in within:
                    raise Unsayable(f"{name} holds itself, which no definition can say: {_ANYTHING}")
                inner, within = self._definitions[name], (*within, name)
            elif len(found.get("allOf", ())) == 1:
                inner = found["allOf"][0]
            else:
                return found, takes_null, within
            # What stands beside a reference is nearer to the field, and says more of it.
            found = {**inner, **{key: value for key, value in found.items() if key not in ("$ref", "allOf")}}

    def _allow_null(self, made: Schema, path: str, default: Any, *, is_required: bool, is_forced: bool) -> None:
        if default is None and not is_forced:
            return  # the server takes a null for absent then, which reads as None as well
        if "enum" not in made:
            made["nullable"] = True
        elif is_required or is_forced:
            # Also with null among the values: the server looks for the word "null".
            self._problem(path, "fixed values can't be null in a definition: give the field the default None")
        else:
            self._note(path, "a null means the default, since fixed values can't be null in a definition")

    def _typed(self, found: Schema, path: str, within: tuple[str, ...]) -> Schema:
        if PROBLEM in found:
            raise Unsayable(found[PROBLEM])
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
                raise Unsayable("fixed values of several types can't be in a definition: use texts alone")
            case _:
                return {PRESERVE: True}  # anything at all
        made |= {key: found[key] for key in _KEPT[found["type"]] if key in found}
        if found.get(ATOMIC):
            kind = {"array": LIST_TYPE, "object": MAP_TYPE}.get(found["type"])
            if kind is None:
                self._problem(path, "atomic() is for lists and objects")
            else:
                made[kind] = "atomic"
        return made

    def _union(self, found: Schema, alternatives: list[Schema], path: str, within: tuple[str, ...]) -> Schema:
        has_defaults, self._has_defaults = self._has_defaults, False  # one variant's would get into all others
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
            if reads_in_go(pattern):
                made["pattern"] = pattern
            else:
                self._problem(path, f"the API server refuses the pattern {pattern!r}, which looks ahead or back")
        return made | _bounds(found)

    def _array(self, found: Schema, path: str, within: tuple[str, ...]) -> Schema:
        kinds = found.get("prefixItems") or [found.get("items", {})]
        items = [self._value(one, f"{path}[]", within) for one in kinds]
        if any(one != items[0] for one in items):
            self._problem(path, "items of different types can't be in a definition: use a model with a field for each")
        made = {"type": "array", "items": items[0]}
        kind = found.get(LIST_TYPE) or ("set" if found.get("uniqueItems") else None)
        if kind is not None:
            made[LIST_TYPE] = kind
        if kind == "set" and items[0].get("type") not in _SCALARS:
            self._problem(path, "a set must hold texts or numbers: use a list with opkit.schema.list_map(...)")
        elif kind == "map":
            made[LIST_KEYS] = found[LIST_KEYS]
            self._check_keys(items[0], found[LIST_KEYS], path)
        elif kind is None and not found.get(ATOMIC) and "name" in items[0].get("properties", {}):
            self._note(path, 'server-side apply replaces the whole list; with opkit.schema.list_map("name") it merges')
        return made

    def _check_keys(self, items: Schema, keys: list[str], path: str) -> None:
        for key in keys:
            field = items.get("properties", {}).get(key)
            if field is None or field.get("type") not in _SCALARS:
                self._problem(path, f"list_map needs {key!r} to be a text, a number or a bool in each item")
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
            self._note(path, f"YAML takes the name {name} for a value, so people have to put it in quotes")
        if required:
            made["required"] = list(required)
        # Older releases of pydantic say no more of a free dict than that it is an object.
        rest = found.get("additionalProperties", None if "properties" in found else True)
        if "propertyNames" in found or "patternProperties" in found:
            self._note(path, "the API server does not check the keys")
            rest = rest or next(iter(found.get("patternProperties", {}).values()), True)
        if rest is False:
            self._note(path, "the API server drops unknown fields, and does not refuse them")
        elif rest in (True, {}):
            made[PRESERVE] = True
        elif rest is not None and "properties" in found:
            self._problem(
                path, "named fields and others of one type can't be together in a definition: use a dict field"
            )
        elif rest is not None:
            made["additionalProperties"] = self._value(rest, f"{path}.*", within)
        return made


def costly(schema: Schema, path: str) -> Iterator[str]:
    """The paths of rules that the server may refuse, since it can't tell how much there is to look at."""
    for one in schema.get(RULES, ()):
        if any(loop in one["rule"] for loop in _LOOPS) and _is_unbounded(schema):
            yield path
            break
    for name, field in schema.get("properties", {}).items():
        yield from costly(field, f"{path}.{name}")
    if "items" in schema:
        yield from costly(schema["items"], f"{path}[]")
    if "additionalProperties" in schema:
        yield from costly(schema["additionalProperties"], f"{path}.*")


def _is_unbounded(schema: Schema) -> bool:
    """Whether a value may hold any number of items or characters."""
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
    """A schema without its null, and whether there was one."""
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
    """Bounds as the server has them: an excluded one is a bound with a mark."""
    made: Schema = {}
    for bound, excluded, pick in (("minimum", "exclusiveMinimum", max), ("maximum", "exclusiveMaximum", min)):
        given = [found[key] for key in (bound, excluded) if key in found]
        if given:
            made[bound] = pick(given)
        if given and found.get(excluded) == made[bound]:
            made[excluded] = True
    return made


def _fitting(default: Any, made: Schema) -> Any:
    """A default that the server takes for this schema: without nulls that it would drop, and sets in one order."""
    if isinstance(default, dict):
        fields = made.get("properties", {})
        return {
            key: _fitting(value, fields.get(key, {}))
            for key, value in default.items()
            if value is not None or fields.get(key, {}).get("nullable")
        }
    if isinstance(default, list):
        items: list[Any] = [_fitting(one, made.get("items", {})) for one in default]
        return sorted(items, key=str) if made.get(LIST_TYPE) == "set" else items
    return default
