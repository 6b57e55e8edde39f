"""Convert between decoded JSON and the user's types with pydantic. Import this module lazily."""

import collections
import contextlib
import dataclasses
import datetime
import json
import traceback
from collections.abc import Callable, Iterator
from typing import Any

import pydantic
from pydantic_core import SchemaError

from opkit._core.api.body import Raw, clone
from opkit._core.api.secret_errors import SecretText
from opkit._crd import kubernetes_models
from opkit._crd.library_objects import is_typed_model, old_model_problem
from opkit._crd.type_caches import cached_by_type
from opkit._redaction.inputs import inputs_in, with_inputs
from opkit.errors import describe_for_users

SECRETS = (pydantic.SecretStr, pydantic.SecretBytes, pydantic.Secret)


@cached_by_type
def adapter(type_: Any) -> pydantic.TypeAdapter[Any]:
    """
    Return the type adapter for a type, cached because creating one takes milliseconds.

    Raises `TypeError` if pydantic does not support the type.
    """
    try:
        found = pydantic.TypeAdapter(type_)
        _ = found.core_schema["type"]  # force the resolution of forward references
        if _has_kubernetes_models(found):
            kubernetes_models.adapt(found)
        return found
    except (pydantic.PydanticUserError, pydantic.errors.PydanticUndefinedAnnotation, SchemaError) as error:
        raise TypeError(first_line(error)) from None


def uses_kubernetes_models(type_: Any) -> bool:
    """Return whether a type is a model of the `kubernetes` client, or contains one at any depth."""
    return _has_kubernetes_models(adapter(type_))


def _has_kubernetes_models(type_adapter: pydantic.TypeAdapter[Any]) -> bool:
    return any(is_typed_model(schema.get("cls")) for schema in _schemas(type_adapter.core_schema))


def first_line(error: Exception) -> str:
    """Return the first line of a pydantic error. The rest is links and advice on pydantic's own settings."""
    if getattr(error, "code", None) in ("class-not-fully-defined", "undefined-annotation"):
        return "one of the model's annotations uses a name that is not defined at runtime"
    return old_model_problem(error) or str(error).partition("\n")[0]


# Core schema types whose validated values never alias the input. Containers qualify only with an item schema.
_MADE = frozenset({
    "bool", "bytes", "dataclass", "dataclass-args", "dataclass-field", "date", "datetime", "decimal", "default",
    "definition-ref", "definitions", "dict", "enum", "float", "frozenset", "int", "list", "literal", "model",
    "model-field", "model-fields", "nullable", "set", "str", "tagged-union", "time", "timedelta", "typed-dict",
    "typed-dict-field", "union", "url", "uuid",
})  # fmt: skip
_HOLDS = {"list": "items_schema", "dict": "values_schema", "set": "items_schema", "frozenset": "items_schema"}


@cached_by_type
def may_alias_input(type_: Any) -> bool:
    """Return whether validating against this type may return mutable parts of the input uncopied, as `Any` does."""
    return not all(map(_is_made, _schemas(adapter(type_).core_schema)))


@cached_by_type
def _is_strict(type_: Any) -> bool:
    """Return whether any part of a type is validated in pydantic's strict mode."""
    schemas = _schemas(adapter(type_).core_schema)
    return any(one.get("strict") or (one.get("config") or {}).get("strict") for one in schemas)


def default_factories(type_: Any) -> list[Callable[..., Any]]:
    return [one["default_factory"] for one in _schemas(adapter(type_).core_schema) if "default_factory" in one]


def _schemas(schema: Any) -> Iterator[dict[str, Any]]:
    if isinstance(schema, dict):
        # The other dicts map names of fields to schemas, and a field may have any name.
        if is_schema := isinstance(schema.get("type"), str):
            yield schema
        for key, value in schema.items():
            if not is_schema or key not in ("metadata", "serialization", "default", "cls", "config", "strict_schema"):
                yield from _schemas(value)
    elif isinstance(schema, (list, tuple)):
        for one in schema:
            yield from _schemas(one)


def _is_made(schema: dict[str, Any]) -> bool:
    kind, config = schema["type"], schema.get("config") or {}
    is_open = "allow" in (schema.get("extra_behavior"), config.get("extra_fields_behavior"))
    return kind in _MADE and _HOLDS.get(kind, "type") in schema and not is_open


class ModelValidationError(ValueError):
    """Report a validation failure. `errors` holds pairs of path and message."""

    def __init__(self, errors: tuple[tuple[str, str], ...]) -> None:
        super().__init__(errors)
        self.errors = errors


def read(type_: Any, value: Any, path: str) -> Any:
    """
    Validate decoded JSON as this type. The result shares no mutable data with the input.

    Raises `ModelValidationError` with paths that start with `path`.
    """
    return _read_with(validate, type_, value, path)


def read_kubernetes_object(cls: type, raw: Raw) -> Any:
    """Return an object from the API server as a model of the `kubernetes` client. Raises `ModelValidationError`."""
    return _read_with(kubernetes_models.validate_object, cls, raw, cls.__name__)


def _read_with(validator: Callable[[Any, Any], Any], type_: Any, value: Any, path: str) -> Any:
    try:
        return validator(type_, value)
    except pydantic.ValidationError as error:
        # Omit the input, which may be secret: the message is widely visible.
        found = error.errors(include_url=False, include_context=False, include_input=False)
        raise ModelValidationError(tuple((_path(path, one["loc"]), one["msg"]) for one in found)) from None
    except Exception as error:
        # A user's validator may raise anything, which must not count as an internal error.
        repeated = inputs_in("".join(traceback.format_exception_only(error)), value, [error])
        raise ModelValidationError(((path, describe_for_users(error)),)) from with_inputs(error, repeated)


def validate(type_: Any, value: Any) -> Any:
    """Validate decoded JSON as `read` does, but raise pydantic's own error, which contains the input."""
    if _is_strict(type_):
        # From Python objects, strict mode would accept only instances for enums, times, tuples and the like.
        return adapter(type_).validate_json(json.dumps(value))
    return adapter(type_).validate_python(clone(value) if may_alias_input(type_) else value)


def _path(path: str, steps: tuple[int | str, ...]) -> str:
    return path + "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in steps)


def written(type_: Any, value: Any, only: set[str] | None = None) -> Any:
    """
    Serialize a value, or its fields in `only`, to decoded JSON, deterministically.

    Raises `ValueError` for a naive datetime, which the API server would reject.
    """
    dump = adapter(type_).dump_python
    found = dump(value, mode="json", by_alias=True, include=only, warnings=False)
    return _normalize_output(found, dump(value, by_alias=True, include=only, warnings=False))


def given(type_: Any, value: Any, only: set[str] | None = None) -> dict[str, Any]:
    """Return the explicitly set fields of a model, or those in `only`, as JSON, even if they equal their defaults."""
    if not isinstance(value, pydantic.BaseModel):
        return {}  # only pydantic models track which fields were set
    found: dict[str, Any] = adapter(type_).dump_python(
        value, mode="json", by_alias=True, exclude_unset=True, include=only, warnings=False
    )
    return found


def reveal_secret(secret: Any) -> Any:
    """Return the value of a pydantic secret as decoded JSON. Raises `ValueError` for bytes that are not UTF-8."""
    value = secret.get_secret_value()
    if not isinstance(value, bytes):
        return SecretText(value) if isinstance(value, str) else written(Any, value)
    with contextlib.suppress(UnicodeDecodeError):  # the exception would contain the secret
        return SecretText(value.decode())
    raise ValueError("a SecretBytes value is not UTF-8, so JSON cannot hold it; encode it with base64 first")


def has_secret(value: Any) -> bool:
    """Return whether a value is a pydantic secret, such as `SecretStr`, or contains one at any depth."""
    if isinstance(value, pydantic.BaseModel):
        value = dict(value)
    elif dataclasses.is_dataclass(type(value)):
        value = [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    if isinstance(value, dict):
        return any(map(has_secret, value.values()))
    if isinstance(value, (list, tuple, set, frozenset, collections.deque)):
        return any(map(has_secret, value))
    return isinstance(value, SECRETS)


def _normalize_output(found: Any, plain: Any) -> Any:
    """
    Sort the sets and reveal the secrets in pydantic's JSON output, using `plain`, its Python-mode output.

    Otherwise set order would vary between processes and secrets would be masked, so every reconcile would look like a
    change.
    """
    if isinstance(plain, SECRETS):
        return reveal_secret(plain)
    if isinstance(plain, datetime.datetime) and plain.tzinfo is None:
        raise ValueError(f"{plain} has no time zone: use the handler's `now` argument, or set tzinfo")
    if isinstance(plain, (set, frozenset)):
        if any(isinstance(one, SECRETS) for one in plain):
            found = [reveal_secret(one) if isinstance(one, SECRETS) else written(Any, one) for one in plain]
        return sorted(found, key=lambda one: json.dumps(one, sort_keys=True))
    if isinstance(plain, dict) and isinstance(found, dict) and len(plain) == len(found):
        return {
            key: _normalize_output(one, other) for (key, one), other in zip(found.items(), plain.values(), strict=True)
        }
    if isinstance(plain, (list, tuple, collections.deque)) and isinstance(found, list):
        return [_normalize_output(one, other) for one, other in zip(found, plain, strict=True)]
    return found
