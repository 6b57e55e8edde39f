"""Generate the JSON schema of a user's type with pydantic, marking the fields that a CRD can't fully express."""

import builtins
import collections
import copy
import datetime
import decimal
import enum
import functools
import json
import types
import typing
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

import pydantic
import re2
from pydantic.json_schema import GenerateJsonSchema
from pydantic_core import PydanticOmit, SchemaValidator, core_schema

from opkit._crd import models
from opkit._crd.library_objects import go_fields, is_atomic, is_typed_model, model_name
from opkit._crd.markers import ATOMIC, RULES, JsonSchema, int_or_string, rules_of
from opkit._crd.model_types import is_model, own_annotations
from opkit._crd.models import adapter, has_secret
from opkit._crd.string_types import QUANTITY_PATTERN, Quantity, format_duration
from opkit._crd.type_caches import cached_by_type
from opkit._kubemodel.types import Field

NOTE = "x-opkit-note"
PROBLEM = "x-opkit-problem"
_DEFERRED = "x-opkit-deferred"

# Keeps the library's definitions apart from a user's classes with the same names.
_LIBRARY_PREFIX = "kubernetes."

_NAIVE = "the API server rejects times without a time zone: annotate the field with pydantic.AwareDatetime"
_SPAN = "timedelta can't parse durations such as 1h30m: annotate the field with opkit.schema.Duration"
_BOUNDS = (
    "the API server does not check the bounds of a Decimal field: an object that exceeds them is stored, "
    "but fails validation in the operator"
)
_NO_JSON = "the field's type has no JSON equivalent: annotate it with opkit.schema.anything()"

# The keys for numeric bounds in pydantic's core schemas.
_BOUND_NAMES = frozenset({"gt", "ge", "lt", "le", "multiple_of"})


# Internal keys, which are removed from the final CRD schema.
LIBRARY_MODEL = "x-opkit-library-model"
"""Marks a model or its subclass. The value is the library's description of it, if the schema uses that."""
LIBRARY_FIELD = "x-opkit-library-field"
"""Marks a field that the library declares, and which the user therefore can't annotate."""
VALUE_CHECKS = "x-opkit-value-checks"
"""Holds the constraints that a Go type puts on a value, and that its Python type lacks."""
KEY_DEFAULT = "x-opkit-key-default"
"""Holds the default that an optional field gets if it is a key of a `list_map`."""

_GO_SCALARS: dict[str, JsonSchema] = {
    "Quantity": {**int_or_string().keys, VALUE_CHECKS: {"pattern": QUANTITY_PATTERN}},
    "int32": {"type": "integer", VALUE_CHECKS: {"format": "int32"}},
    "bytes": {"type": "string", VALUE_CHECKS: {"format": "byte"}},
}

# The start of what the library's generator appends to each docstring.
_BOILERPLATE = "Attributes:\n"


# Types whose instances depend only on the arguments of the constructor.
_PURE = (
    str,
    int,
    float,
    list,
    tuple,
    set,
    frozenset,
    dict,
    collections.deque,
    decimal.Decimal,
    datetime.timedelta,
    enum.Enum,
    Quantity,
)
_HOOKS = ("__post_init__", "model_post_init")


class _Generator(GenerateJsonSchema):
    """Generate a JSON schema with the extra keys that the CRD conversion needs."""

    # A default that is not JSON is left out.
    ignored_warning_kinds = {"skipped-choice", "non-serializable-default"}

    _core_definitions: Sequence[Any] = ()

    def model_schema(self, schema: Any) -> JsonSchema:
        return _with_rules(_corrected(super().model_schema(schema), schema["cls"]), schema["cls"])

    def dataclass_schema(self, schema: Any) -> JsonSchema:
        return _with_rules(super().dataclass_schema(schema), schema["cls"])

    def typed_dict_schema(self, schema: Any) -> JsonSchema:
        return _with_rules(super().typed_dict_schema(schema), schema.get("cls"))

    def model_fields_schema(self, schema: Any) -> JsonSchema:
        return self._as_written(super().model_fields_schema(schema), schema, schema["fields"].items())

    def dataclass_args_schema(self, schema: Any) -> JsonSchema:
        return self._as_written(
            super().dataclass_args_schema(schema), schema, ((f["name"], f) for f in schema["fields"])
        )

    def _as_written(self, found: JsonSchema, schema: Any, fields: Iterable[tuple[str, Any]]) -> JsonSchema:
        """
        Add a model's computed fields to its schema, because the API server would otherwise prune them.

        Also report fields with different validation and serialization aliases, which can't round-trip.
        """
        computed = schema.get("computed_fields", ())
        properties = {one.get("alias", one["property_name"]): self.generate_inner(one) for one in computed}
        for name, field in fields:
            written = field.get("serialization_alias", name)
            if written != (read := read_as(field.get("validation_alias", name))):
                properties[str(read)] = {
                    PROBLEM: f"the field is read as {read} and written as {written}: give it one alias"
                }
        return {**found, "properties": {**found.get("properties", {}), **properties}} if properties else found

    def datetime_schema(self, schema: Any) -> JsonSchema:
        found = super().datetime_schema(schema)
        return found if schema.get("tz_constraint") == "aware" else {**found, NOTE: _NAIVE}

    def decimal_schema(self, schema: Any) -> JsonSchema:
        found = super().decimal_schema(schema)
        for one in found.get("anyOf", ()):
            # pydantic's own pattern, which the user can't change.
            if not is_valid_re2(one.get("pattern", "")):
                del one["pattern"]
        return found if _BOUND_NAMES.isdisjoint(schema) else {**found, NOTE: _BOUNDS}

    def timedelta_schema(self, schema: Any) -> JsonSchema:
        return {**super().timedelta_schema(schema), NOTE: _SPAN}

    def default_schema(self, schema: Any) -> JsonSchema:
        if "default_factory" in schema:
            schema = self._with_factory_result(schema)
        # pydantic warns that it can't encode a default of the type `Secret[...]`.
        found = None if has_secret(schema.get("default")) else super().default_schema(schema)
        if found is None or ("default" in found and self._is_secret(schema, found)):
            # Every user of a cluster can read a CRD's defaults. pydantic fills this one in when an object is read.
            return self.generate_inner(schema["schema"])
        if isinstance(default := schema.get("default"), datetime.timedelta) and NOTE not in found:
            found["default"] = format_duration(default)  # defaults appear in users' objects, so use Go's format
        return found

    def encode_default(self, dft: Any) -> Any:
        # pydantic would build a serializer for each default, which is half of the work for a typical model.
        if dft is None or type(dft) in (bool, int, str) or (type(dft) in (list, dict) and not dft):
            return copy.copy(dft)
        return super().encode_default(dft)

    def definitions_schema(self, schema: Any) -> JsonSchema:
        self._core_definitions = [*self._core_definitions, *schema["definitions"]]
        return super().definitions_schema(schema)

    def _is_secret(self, schema: Any, found: JsonSchema) -> bool:
        """Return whether a field's default is a plain value that validation would turn into a secret."""
        # pydantic marks secrets in this way. Other defaults are not validated, which would run the user's code.
        if not found["default"] or "'writeOnly': True" not in str((found, self.definitions)):
            return False
        try:
            return has_secret(self._validated(schema, found["default"]))
        except Exception:  # validators are the user's code
            return "'writeOnly': True" in str(found)

    def _validated(self, schema: Any, encoded: Any) -> Any:
        validator = SchemaValidator(core_schema.definitions_schema(schema["schema"], list(self._core_definitions)))
        return validator.validate_json(json.dumps(encoded))

    def _with_factory_result(self, schema: Any) -> Any:
        """Replace a default factory with its result, if that is constant and valid."""
        try:
            default = _constant_result(schema["default_factory"])
            # pydantic does not validate defaults, but the API server rejects a CRD with an invalid one.
            self._validated(schema, self.encode_default(default))
        except Exception:  # factories and validators are the user's code
            return schema
        return {**{key: value for key, value in schema.items() if key != "default_factory"}, "default": default}

    def handle_invalid_for_json_schema(self, schema: Any, error_info: str) -> JsonSchema:
        return {PROBLEM: _NO_JSON}


def read_as(alias: Any) -> Any:
    """Return the first top-level name in a validation alias, which may be a path or a list of paths."""
    if isinstance(alias, str):
        return alias
    ways = alias if isinstance(alias[0], list) else [alias]
    return next((way[0] for way in ways if len(way) == 1), ways[0])


def is_valid_re2(pattern: str) -> bool:
    """Return whether a pattern is valid in RE2, which the API server uses and which lacks lookarounds."""
    options = re2.Options()
    options.log_errors = False
    try:
        re2.compile(pattern, options)
    except re2.error:
        return False
    return True


class _DeferringGenerator(_Generator):
    """Leave out the classes of the `kubernetes` client, which `_with_library_schemas` then adds from a cache."""

    def model_schema(self, schema: Any) -> JsonSchema:
        return {_DEFERRED: schema["cls"]} if _is_library_class(schema["cls"]) else super().model_schema(schema)


def _is_library_class(cls: Any) -> bool:
    return is_typed_model(cls) and cls.__module__.startswith("kubernetes.")


@functools.cache
def _library_schema(cls: Any) -> JsonSchema:
    """Return the JSON schema of a library class. That of a pod template takes 0.1 s, and each test start needs it."""
    return _Generator(ref_template=f"#/$defs/{_LIBRARY_PREFIX}{{model}}").generate(cls.__pydantic_core_schema__)


def _with_library_schemas(found: JsonSchema) -> JsonSchema:
    """Return a JSON schema with the classes that `_DeferringGenerator` has left out."""
    definitions: dict[str, JsonSchema] = {}

    def completed(schema: JsonSchema) -> JsonSchema:
        if _DEFERRED not in schema:
            return schema
        result = {**_library_schema(schema[_DEFERRED]), **schema}
        del result[_DEFERRED]
        definitions.update({f"{_LIBRARY_PREFIX}{name}": nested for name, nested in result.pop("$defs", {}).items()})
        return result

    own = {name: completed(schema) for name, schema in found.get("$defs", {}).items()}
    root = completed(found)
    return {**root, "$defs": definitions | own} if definitions or own else root


def _with_rules(found: JsonSchema, cls: type | None) -> JsonSchema:
    rules = rules_of(cls) if cls is not None else []
    return {**found, RULES: rules} if rules else found


@cached_by_type
def json_schema(type_: Any) -> JsonSchema:
    """Return a type's shared JSON schema, with the keys that `opkit.schema` annotations add. Raises `TypeError`."""
    try:
        return _with_library_schemas(adapter(type_).json_schema(schema_generator=_DeferringGenerator))
    except PydanticOmit:
        return {PROBLEM: _NO_JSON}


def _corrected(found: JsonSchema, cls: Any) -> JsonSchema:
    """
    Return a model's JSON schema, corrected with its Go type if it is a `kubernetes` model or a subclass of one.

    Keyed lists, sets and defaults are left out on purpose. They would reject or change objects that are already stored,
    such as one with a repeated environment variable, which is valid in a Pod.
    """
    if model_name(cls) is None:
        return found
    library = [base for base in cls.__mro__ if model_name(base) is not None][-1]
    declared = {name for base in cls.__mro__[: cls.__mro__.index(library)] for name in own_annotations(base)}
    fields = go_fields(cls)
    properties = dict(found.get("properties", {}))
    for name, info in library.model_fields.items():
        key = info.serialization_alias or name
        if name not in declared and key in properties:
            properties[key] = {**_library_field(properties[key], fields.get(key)), LIBRARY_FIELD: True}
    result = {**found, "properties": properties, LIBRARY_MODEL: "", ATOMIC: is_atomic(cls)}
    if result.get("additionalProperties") is False:
        del result["additionalProperties"]  # the library's choice, which deserves no warning
    if cls is library:
        result["description"] = found.get("description", "").partition(_BOILERPLATE)[0].strip()
        result[LIBRARY_MODEL] = result["description"]
    return result


def _library_field(found: JsonSchema, field: Field | None) -> JsonSchema:
    if field is None:
        return found
    if (typed := _go_schema(field.type)) is not None:
        return {**typed, **{key: found[key] for key in ("description", "default") if key in found}}
    if field.type == "string" and not field.pointer:
        return {**found, KEY_DEFAULT: field.default or ""}
    if field.type == "{}string":
        return {**found, ATOMIC: field.atomic}
    return found


def _go_schema(go_type: str) -> JsonSchema | None:
    """Return the schema of a Go type, or `None` if the Python type says as much."""
    prefix = go_type[:2]
    if prefix not in ("[]", "{}"):
        return _GO_SCALARS.get(go_type)
    if (inner := _go_schema(go_type[2:])) is None:
        return None
    return {"type": "array", "items": inner} if prefix == "[]" else {"type": "object", "additionalProperties": inner}


def _constant_result(factory: Callable[..., Any]) -> Any:
    """
    Call a field's default factory and return the result. Raises `ValueError` if the result may vary between calls.

    Equal results of two calls prove nothing: `date.today` would freeze the day on which the CRD was generated, and a
    module variable may hold a password from the environment. So a factory may use only literals and the names of
    classes. Exceptions from the factory propagate.
    """
    if _is_constant(factory, frozenset()):
        first, second = factory(), factory()
        if first == second:  # a model's validators are not inspected
            return first
    raise ValueError("the default factory may return a different value on each call")


def _is_constant(factory: Any, outer: frozenset[int]) -> bool:
    if id(factory) in outer:
        return True
    outer |= {id(factory)}
    if isinstance(factory, functools.partial):
        return _is_constant(factory.func, outer)
    if isinstance(factory, types.FunctionType):
        return all(isinstance(one, type) and _is_constant(one, outer) for one in _used_by(factory))
    cls = typing.get_origin(factory) or factory
    if is_model(cls):
        own = [vars(base) for base in cls.__mro__ if base not in pydantic.BaseModel.__mro__]
        has_hook = any(hook in one for one in own for hook in _HOOKS)
        return not has_hook and all(_is_constant(one, outer) for one in models.default_factories(cls))
    return isinstance(cls, type) and issubclass(cls, _PURE)


def _used_by(function: types.FunctionType) -> list[Any]:
    """
    Return the globals, closure values and defaults that a function uses.

    Each import, and each attribute other than an enum member, is represented by `None`, because its value is unknown.
    """
    scope = collections.ChainMap(function.__globals__, vars(builtins))
    names = set(_names(function.__code__))
    used = [scope[name] for name in names if name in scope]
    used += [cell.cell_contents for cell in function.__closure__ or ()]
    used += [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    members = {name for one in used if isinstance(one, enum.EnumType) for name in one.__members__}
    return [*used, *(None for name in names if name not in scope and name not in members)]


def _names(code: types.CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _names(constant)
