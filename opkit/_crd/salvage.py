"""
Build a model from a stored status that fails validation, by leaving out its invalid values. Import this module lazily.

A value that may identify an external resource is never left out, because a handler would create that resource again.
If the CRD rejects it too, a server without validation ratcheting rejects status writes until the handler sets it.
"""

import contextlib
import dataclasses
import json
import re
from collections.abc import Collection, Iterator
from typing import Any

import pydantic
from pydantic_core import ErrorDetails, SchemaValidator, core_schema

from opkit._core.api.body import clone
from opkit._crd import models
from opkit._crd.models import adapter
from opkit._crd.schemas.json_schemas import read_as
from opkit._crd.schemas.structural import Schema, field_schema, schema_of

Path = tuple[int | str, ...]

_ID_NAME = re.compile(r"(^|[_-])u?u?id$|[a-z0-9](Id|ID|Uid|UID)$|^ID$")
# Strings of these formats identify nothing. An unvalidated secret would be a plain string, which a log could show.
_NOT_IDS = ("date", "date-time", "duration", "password")


class Unreadable(ValueError):
    """Report a stored status from which no model can be built."""


@dataclasses.dataclass(frozen=True, slots=True)
class Salvaged:
    """Hold what could be read from an invalid status."""

    model: Any
    cleaned: dict[str, Any]
    """The stored status without the invalid values that a write may remove. Unknown and required fields stay."""
    is_unwritten: bool
    """Whether the model can't be validated only because none of its fields, except for opkit's, is stored yet."""
    omitted: Collection[Path]
    """The paths of the stored values that the model lacks, because they are invalid."""


def salvage(type_: Any, stored: Any, opkit_fields: Collection[str] = ("conditions",)) -> Salvaged:
    """Read the valid part of a stored status as this type. opkit writes `opkit_fields`. Raises `Unreadable`."""
    if not isinstance(stored, dict):
        raise Unreadable
    try:
        return _salvage(type_, stored, opkit_fields)
    except Exception as error:  # hooks such as `model_post_init` are the user's code
        raise Unreadable from error


def _salvage(type_: Any, stored: dict[str, Any], opkit_fields: Collection[str]) -> Salvaged:
    schema = schema_of(type_)
    omitted: set[Path] = set()
    removable: set[Path] = set()
    while True:  # leaving out a value can reveal further errors
        kept = _without(stored, omitted)
        errors: list[ErrorDetails] = []
        try:
            return Salvaged(
                models.validate(type_, kept), _without(stored, removable), is_unwritten=False, omitted=omitted
            )
        except pydantic.ValidationError as error:
            errors = error.errors(include_url=False, include_context=False)
        except Exception:  # a user's validator may raise anything, and then names no field
            break
        count = len(omitted)
        for path, kind in [(_locate(one, stored, omitted), one["type"]) for one in errors]:
            if path and _may_omit(path, kind, stored, schema):
                omitted.add(path)
                if kind != "extra_forbidden" and path[-1] not in _schema_at(schema, path[:-1]).get("required", ()):
                    removable.add(path)
        if len(omitted) == count:
            break
    model = _partial_model(type_, kept)
    if errors and all(len(error["loc"]) > 1 and error["loc"][0] in opkit_fields for error in errors):
        # Only another writer's conditions fail, so no required field is waiting for its first write.
        return Salvaged(model, _without(stored, removable), is_unwritten=False, omitted=omitted)
    others = stored.keys() - set(opkit_fields)
    # An undeclared key may still fill a field, through an alias or a validator.
    is_unwritten = others.isdisjoint(schema.get("properties", others)) and (
        model == _partial_model(type_, {key: one for key, one in kept.items() if key not in others})
    )
    return Salvaged(model, _without(stored, removable), is_unwritten, omitted)


def _may_omit(path: Path, kind: str, stored: Any, schema: Schema) -> bool:
    """Return whether the value at `path`, which has a pydantic error of this kind, can be left out safely."""
    name, value, parent = path[-1], _value_at(stored, path), _schema_at(schema, path[:-1])
    if kind == "extra_forbidden" or value in (None, ""):
        return True
    field = parent.get("properties", {}).get(name, {})
    is_text = field.get("type") == "string" and "enum" not in field and field.get("format") not in _NOT_IDS
    if is_text or _ID_NAME.search(str(name)):
        return False
    if not isinstance(value, (dict, list)):
        return True
    # A map or list that is rejected as a whole, as by a model validator, still holds valid values.
    is_unknown_item = isinstance(name, int) and kind.startswith("union_tag")
    return is_unknown_item or kind.endswith(("_type", "_parsing")) or kind in ("enum", "literal_error")


def _locate(error: ErrorDetails, stored: Any, omitted: set[Path]) -> Path:
    """Return the path in `stored` of the value that an error rejects, or an empty path if there is none."""
    if error["type"] == "missing":
        return ()
    steps = error["loc"]
    found = list(_paths(steps, stored, (), omitted))
    exact = (path for path in found if _without(_value_at(stored, path), omitted, path) == error["input"])
    # The input differs from the stored value if it is a map's key, or if a validator has converted it.
    named = (path for path in found if len(path) == len(steps) - steps.count("[key]"))
    return next(exact, None) or next(named, ())


def _paths(steps: Path, value: Any, path: Path, omitted: set[Path]) -> Iterator[Path]:
    """Yield the paths that an error's location may mean. It also names union members, which can look like fields."""
    if not steps:
        yield path
        return
    step, rest = steps[0], steps[1:]
    if isinstance(value, list) and isinstance(step, int):
        # pydantic counts only the items that it was given.
        for index in [one for one in range(len(value)) if (*path, one) not in omitted][step : step + 1]:
            yield from _paths(rest, value[index], (*path, index), omitted)
    elif isinstance(value, dict) and step in value and (*path, step) not in omitted:
        yield from _paths(rest, value[step], (*path, step), omitted)
    yield from _paths(rest, value, path, omitted)


def _without(value: Any, paths: Collection[Path], at: Path = ()) -> Any:
    """Copy decoded JSON, except for the values at these paths. `at` is the path of `value` itself."""
    if isinstance(value, dict):
        return {key: _without(one, paths, (*at, key)) for key, one in value.items() if (*at, key) not in paths}
    if isinstance(value, list):
        return [_without(one, paths, (*at, index)) for index, one in enumerate(value) if (*at, index) not in paths]
    return value


def _value_at(value: Any, path: Path) -> Any:
    for step in path:
        value = value[step]
    return value


def _schema_at(schema: Schema, path: Path) -> Schema:
    for step in path:
        schema = schema.get("items", {}) if isinstance(step, int) else field_schema(schema, step)
    return schema


def _partial_model(type_: Any, value: Any) -> Any:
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
