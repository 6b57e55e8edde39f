"""
Read and write the pydantic models of the `kubernetes` client as a cluster needs them. Import this module lazily.

The client's own validation rejects a field that it doesn't know, and a quantity that is a number. Changing its classes
would affect the user's code, so opkit validates with changed copies of their core schemas.
"""

import datetime
import functools
from collections.abc import Callable
from typing import Any

import pydantic
from pydantic_core import SchemaSerializer, SchemaValidator, core_schema

from opkit._core.api.body import LEAVES, Raw, clone
from opkit._crd.library_objects import UNKNOWN_FIELDS, go_fields, is_typed_model, mark_of, set_mark

Schema = dict[str, Any]

# The keys of a core schema that hold the user's values and settings.
_NOT_SCHEMAS = frozenset({"metadata", "serialization", "default", "cls", "config", "expected"})


def adapt(adapter: pydantic.TypeAdapter[Any]) -> None:
    """Make the adapter of a user's type accept and keep what a cluster stores in its `kubernetes` models."""
    schema = _rewritten(adapter.core_schema, _for_spec)
    # By default, pydantic would use each class's own validator in place of the changed schema.
    adapter.validator = SchemaValidator(schema, _use_prebuilt=False)
    adapter.serializer = SchemaSerializer(schema, _use_prebuilt=False)


def validate_object(cls: type, raw: Raw) -> Any:
    """Return a whole object from an API server as a model that shares no data with it."""
    return _object_validator(cls).validate_python(raw)


@functools.lru_cache(maxsize=256)
def _object_validator(cls: type) -> SchemaValidator:
    return SchemaValidator(_rewritten(pydantic.TypeAdapter(cls).core_schema, _for_object), _use_prebuilt=False)


def _rewritten(value: Any, rewrite: Callable[[Schema], Any]) -> Any:
    """Return a copy of a core schema, with `rewrite` applied to each nested schema, innermost first."""
    if type(value) in (list, tuple):
        return type(value)(_rewritten(item, rewrite) for item in value)
    if not isinstance(value, dict):
        return value
    if not isinstance(value.get("type"), str):  # maps the names of fields to schemas
        return {name: _rewritten(item, rewrite) for name, item in value.items()}
    return rewrite({key: item if key in _NOT_SCHEMAS else _rewritten(item, rewrite) for key, item in value.items()})


def _for_spec(schema: Schema) -> Any:
    """Let a `kubernetes` model accept unknown fields, numbers for quantities, and base64 as text."""
    if schema["type"] != "model" or not is_typed_model(schema["cls"]):
        return schema
    fields = _fields_of(schema)
    for attribute in _binary_attributes(schema["cls"]):
        fields[attribute] = _rewritten(fields[attribute], _keep_base64)
    go_types = go_fields(schema["cls"])
    for name, attribute in _attributes(schema["cls"]).items():
        if name in go_types and go_types[name].type.endswith("Quantity"):
            fields[attribute] = _rewritten(fields[attribute], _accept_numbers)
    schema["config"] = {**schema.get("config", {}), "extra_fields_behavior": "allow"}
    reference = schema.pop("ref", None)
    # The instance has no extra fields afterward, so the class's own serializer fits it.
    serializer = core_schema.wrap_serializer_function_ser_schema(_dump, schema=core_schema.any_schema())
    return core_schema.no_info_after_validator_function(_keep_unknown, schema, ref=reference, serialization=serializer)


def _for_object(schema: Schema) -> Any:
    """Also let a model lack any value. The client requires some that servers omit, such as an Event's `eventTime`."""
    if schema["type"] == "any":
        return core_schema.no_info_plain_validator_function(clone)
    if schema["type"] == "dict" and "values_schema" in schema:
        return {**schema, "values_schema": core_schema.nullable_schema(schema["values_schema"])}
    if schema["type"] == "model-field" and schema["schema"]["type"] != "default":
        optional = core_schema.with_default_schema(core_schema.nullable_schema(schema["schema"]), default=None)
        return {**schema, "schema": optional}
    return _for_spec(schema)


def _fields_of(schema: Schema) -> dict[str, Schema]:
    """Return the fields of a model's schema. A subclass may have wrapped them in validators."""
    while schema["type"] != "model-fields":
        schema = schema["schema"]
    fields: dict[str, Schema] = schema["fields"]
    return fields


def _accept_numbers(schema: Schema) -> Schema:
    return {**schema, "strict": False, "coerce_numbers_to_str": True} if schema["type"] == "str" else schema


def _keep_base64(schema: Schema) -> Any:
    """Read a field for `bytes | str` as the text that is stored. From JSON, pydantic would choose bytes."""
    return core_schema.str_schema(strict=True) if schema["type"] == "bytes" else schema


def _keep_unknown(model: pydantic.BaseModel) -> pydantic.BaseModel:
    """Move a model's unknown fields out of its extra fields, which the next assignment would corrupt."""
    if model.model_config.get("extra") == "allow":  # a subclass that keeps them itself
        return model
    if unknown := model.__pydantic_extra__:
        set_mark(model, UNKNOWN_FIELDS, clone(unknown))
        model.__pydantic_fields_set__.difference_update(unknown)
    object.__setattr__(model, "__pydantic_extra__", None)
    return model


def _dump(model: Any, serialize: Callable[[Any], Any]) -> Any:
    dumped = serialize(model)
    complete(dumped, model, is_request=False)
    return dumped


def complete(dumped: Any, value: Any, *, is_request: bool = True) -> None:
    """
    Add to a serialized value the unknown fields that its models were read with.

    With `is_request`, also write times as Go does, and raise `TypeError` for bytes, which may or may not be encoded.
    """
    if isinstance(value, list) and isinstance(dumped, list):
        for dumped_item, item in zip(dumped, value, strict=False):
            complete(dumped_item, item, is_request=is_request)
    elif isinstance(value, dict) and isinstance(dumped, dict):
        for key, item in value.items():
            complete(dumped.get(key), item, is_request=is_request)
    elif isinstance(dumped, dict) and isinstance(value, pydantic.BaseModel):
        _complete_model(dumped, value, is_request)


def _complete_model(dumped: Raw, model: pydantic.BaseModel, is_request: bool) -> None:
    cls: type = type(model)
    attributes = _attributes(cls)
    values = model.__dict__
    for attribute in _binary_attributes(cls) if is_request else ():
        _reject_bytes(values[attribute], f"{cls.__name__}.{attribute}")
    for name, dumped_value in dumped.items():
        value = values.get(attributes.get(name, name))
        if type(value) in LEAVES:
            continue
        if not isinstance(value, datetime.datetime):
            complete(dumped_value, value, is_request=is_request)
        elif is_request and value.tzinfo is not None:
            dumped[name] = _time_text(value, cls, name)
    if unknown := mark_of(model, UNKNOWN_FIELDS):
        dumped.update({name: clone(value) for name, value in unknown.items() if name not in dumped})


def _reject_bytes(value: Any, field: str) -> None:
    if any(isinstance(item, bytes) for item in (value.values() if isinstance(value, dict) else [value])):
        raise TypeError(f"{field} has bytes, but takes base64 text: use base64.b64encode(value).decode()")


def _time_text(time: datetime.datetime, cls: type, name: str) -> str:
    """Return a time as text. The API server rejects a MicroTime, as in a Lease, without its six decimal places."""
    field = go_fields(cls).get(name)
    precision = "microseconds" if field is not None and field.type == "MicroTime" else "auto"
    return time.isoformat(timespec=precision).replace("+00:00", "Z")


@functools.lru_cache(maxsize=1024)
def _attributes(cls: type[pydantic.BaseModel]) -> dict[str, str]:
    return {field.serialization_alias or name: name for name, field in cls.model_fields.items()}


@functools.lru_cache(maxsize=1024)
def _binary_attributes(cls: type) -> list[str]:
    return [name for name, annotation in getattr(cls, "openapi_types", {}).items() if "bytes" in annotation]
