"""
Unions: one schema for a value that may be of several types.

Takes the schemas of the alternatives, made already; gives the one that a definition can hold. Raises `Unsayable` with
what an author can do instead.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from opkit._core.crd.markers import INT_OR_STRING, RULES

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


def merged(alternatives: Sequence[Schema]) -> Schema:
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
