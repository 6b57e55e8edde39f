"""
Correct the JSON schemas of the `kubernetes` client's models with what their Go types say.

Keyed lists, sets and defaults are left out on purpose. They would reject or change objects that are already stored,
such as one with a repeated environment variable, which is valid in a Pod.
"""

from typing import Any

from opkit._crd.go_types import go_fields, is_atomic
from opkit._crd.library_objects import model_name
from opkit._crd.markers import ATOMIC, JsonSchema, int_or_string
from opkit._crd.model_types import own_annotations
from opkit._crd.string_types import QUANTITY_PATTERN
from opkit._kubemodel import types

# Internal keys, which are removed from the final CRD schema.
LIBRARY_MODEL = "x-opkit-library-model"
"""Marks a model or its subclass. The value is the library's description of it, if the schema uses that."""
LIBRARY_FIELD = "x-opkit-library-field"
"""Marks a field that the library declares, and which the user therefore can't annotate."""
VALUE_CHECKS = "x-opkit-value-checks"
"""Holds the constraints that a Go type puts on a value, and that its Python type lacks."""
KEY_DEFAULT = "x-opkit-key-default"
"""Holds the default that an optional field gets if it is a key of a `list_map`."""

_SCALARS: dict[str, JsonSchema] = {
    "Quantity": {**int_or_string().keys, VALUE_CHECKS: {"pattern": QUANTITY_PATTERN}},
    "int32": {"type": "integer", VALUE_CHECKS: {"format": "int32"}},
    "bytes": {"type": "string", VALUE_CHECKS: {"format": "byte"}},
}

# The start of what the library's generator appends to each docstring.
_BOILERPLATE = "Attributes:\n"


def corrected(found: JsonSchema, cls: Any) -> JsonSchema:
    """Return the JSON schema of a pydantic model, corrected if it is a `kubernetes` model or a subclass of one."""
    if model_name(cls) is None:
        return found
    library = [base for base in cls.__mro__ if model_name(base) is not None][-1]
    declared = {name for base in cls.__mro__[: cls.__mro__.index(library)] for name in own_annotations(base)}
    fields = go_fields(cls)
    properties = dict(found.get("properties", {}))
    for name, info in library.model_fields.items():
        key = info.serialization_alias or name
        if name not in declared and key in properties:
            properties[key] = {**_field(properties[key], fields.get(key)), LIBRARY_FIELD: True}
    result = {**found, "properties": properties, LIBRARY_MODEL: "", ATOMIC: is_atomic(cls)}
    if result.get("additionalProperties") is False:
        del result["additionalProperties"]  # the library's choice, which deserves no warning
    if cls is library:
        result["description"] = found.get("description", "").partition(_BOILERPLATE)[0].strip()
        result[LIBRARY_MODEL] = result["description"]
    return result


def _field(found: JsonSchema, field: types.Field | None) -> JsonSchema:
    """Return the schema of a field, given its Go field if that is known."""
    if field is None:
        return found
    if (typed := _schema_of(field.type)) is not None:
        return {**typed, **{key: found[key] for key in ("description", "default") if key in found}}
    if field.type == "string" and not field.pointer:
        return {**found, KEY_DEFAULT: field.default or ""}
    if field.type == "{}string":
        return {**found, ATOMIC: field.atomic}
    return found


def _schema_of(go_type: str) -> JsonSchema | None:
    """Return the schema of a Go type, or `None` if the Python type says as much."""
    prefix = go_type[:2]
    if prefix not in ("[]", "{}"):
        return _SCALARS.get(go_type)
    if (inner := _schema_of(go_type[2:])) is None:
        return None
    return {"type": "array", "items": inner} if prefix == "[]" else {"type": "object", "additionalProperties": inner}
