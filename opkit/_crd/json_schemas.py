"""Generate the JSON schema of a user's type with pydantic, marking the fields that a CRD can't fully express."""

import datetime
import functools
import json
from collections.abc import Iterable, Sequence
from typing import Any

import re2
from pydantic.json_schema import GenerateJsonSchema
from pydantic_core import PydanticOmit, SchemaValidator, core_schema

from opkit._crd.factories import constant_result
from opkit._crd.library_objects import is_typed_model
from opkit._crd.library_schemas import corrected
from opkit._crd.markers import RULES, JsonSchema, rules_of
from opkit._crd.models import adapter, has_secret
from opkit._crd.string_types import format_duration
from opkit._crd.type_caches import cached_by_type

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


class _Generator(GenerateJsonSchema):
    """Generate a JSON schema with the extra keys that the CRD conversion needs."""

    # A default that is not JSON is left out.
    ignored_warning_kinds = {"skipped-choice", "non-serializable-default"}

    _core_definitions: Sequence[Any] = ()

    def model_schema(self, schema: Any) -> JsonSchema:
        return _with_rules(corrected(super().model_schema(schema), schema["cls"]), schema["cls"])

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
            default = constant_result(schema["default_factory"])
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
