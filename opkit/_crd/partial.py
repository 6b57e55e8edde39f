"""Build a model, dataclass or TypedDict field by field, when it fails validation as a whole. Import this lazily."""

import contextlib
import json
from typing import Any

from pydantic_core import SchemaValidator, core_schema

from opkit._core.api.body import clone
from opkit._crd.json_schemas import read_as
from opkit._crd.models import adapter


def partial_model(type_: Any, value: Any) -> Any:
    """
    Return decoded JSON as this type, validating each part that can be validated.

    A missing required field is `None`, and a value that fails validation stays as it is.
    """
    schema: Any = adapter(type_).core_schema
    return _Builder(schema.get("definitions", [])).build(schema, value)


class _Builder:
    """Follow a pydantic core schema, which describes all three kinds of model alike, including their aliases."""

    def __init__(self, definitions: list[Any]) -> None:
        self._definitions = definitions

    def build(self, schema: Any, value: Any) -> Any:
        """Return the validated value, or else one that is assembled from its parts."""
        with contextlib.suppress(Exception):  # a user's validator may raise anything
            return self._validator(schema).validate_json(json.dumps(value))
        match schema["type"], value:
            case "definition-ref", _:
                return self.build(next(one for one in self._definitions if one["ref"] == schema["schema_ref"]), value)
            case "model", _ if schema.get("root_model"):
                return schema["cls"].model_construct(self.build(schema["schema"], value))
            case "model", dict():
                absent: set[str] = set()
                fields = self._fields(schema, value, absent)
                return schema["cls"].model_construct(fields.keys() - absent, **fields)
            case "dataclass", dict():
                made = object.__new__(schema["cls"])  # `__post_init__` may be what rejects it
                for name, one in self._fields(schema, value, set()).items():
                    object.__setattr__(made, name, one)
                return made
            case "typed-dict", dict():
                return self._fields(schema, value, set())
            case "list", list() if "items_schema" in schema:
                return [self.build(schema["items_schema"], one) for one in value]
            case "dict", dict() if "values_schema" in schema:
                return {key: self.build(schema["values_schema"], one) for key, one in value.items()}
            case "tagged-union", dict() if not callable(schema["discriminator"]):
                tag = value.get(read_as(schema["discriminator"]))
                return next((self.build(one, value) for key, one in schema["choices"].items() if key == tag), value)
            case _ if "schema" in schema:  # a default, `| None` or a validator
                return self.build(schema["schema"], _converted(schema, value))
        return value

    def _fields(self, schema: Any, value: dict[str, Any], absent: set[str]) -> dict[str, Any]:
        """Return the values of a model's fields by attribute name, and add those that `value` lacks to `absent`."""
        is_open = schema.get("config", {}).get("extra_fields_behavior") == "allow"
        while schema["type"] not in ("model-fields", "dataclass-args", "typed-dict"):
            schema, value = schema["schema"], _converted(schema, value)
        fields = schema["fields"]
        rest, found = dict(value), {}
        for name, field in fields.items() if isinstance(fields, dict) else ((one["name"], one) for one in fields):
            keys = (read_as(field.get("validation_alias", name)), name)
            if key := next((one for one in keys if isinstance(one, str) and one in rest), None):
                found[name] = self.build(field["schema"], rest.pop(key))
                continue
            absent.add(name)
            if field["schema"].get("default_factory_takes_data"):
                found[name] = field["schema"]["default_factory"](found)
            elif (default := self._validator(field["schema"]).get_default_value()) is not None:
                found[name] = default.value
            elif field.get("required", True):
                found[name] = None
        return {**rest, **found} if is_open else found

    def _validator(self, schema: Any) -> SchemaValidator:
        return SchemaValidator(core_schema.definitions_schema(schema, self._definitions))


def _converted(schema: Any, value: Any) -> Any:
    """Apply a schema's `before` validator, if it has one that accepts the value. It may rename an older field."""
    if schema["type"] == "function-before":
        with contextlib.suppress(Exception):
            return schema["function"]["function"](clone(value))
    return value
