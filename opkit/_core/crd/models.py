"""
Models: values of an author's types, read and written by pydantic.

Takes types as authors write them; gives values read from decoded JSON, and such JSON written from values. Imported when
the first typed class or annotation is met, and never before.
"""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import datetime
import functools
import json
from collections.abc import Callable, Iterator
from typing import Any

import pydantic
from pydantic_core import SchemaError

from opkit._core.api.body import clone
from opkit._core.api.secret_errors import SecretText
from opkit.errors import describe

SECRETS = (pydantic.SecretStr, pydantic.SecretBytes, pydantic.Secret)


@functools.cache
def adapter(type_: Any) -> pydantic.TypeAdapter[Any]:
    """
    What reads and writes values of a type; made once, since that takes milliseconds.

    Raises `TypeError` with one sentence if pydantic can't make one.
    """
    try:
        found = pydantic.TypeAdapter(type_)
        _ = found.core_schema["type"]  # names that are nowhere are looked for when it is first used
        return found
    except (pydantic.PydanticUserError, pydantic.errors.PydanticUndefinedAnnotation, SchemaError) as error:
        raise TypeError(first_line(error)) from None


def first_line(error: Exception) -> str:
    """What pydantic says. Its later lines are addresses, and advice on settings of its own."""
    if getattr(error, "code", None) in ("class-not-fully-defined", "undefined-annotation"):
        return "an annotation in it names something that is not defined when the handlers run"
    return str(error).partition("\n")[0]


# Types of pydantic's own schemas whose values are always made anew. A list or a dict is, if it says what it holds.
_MADE = frozenset({
    "bool", "bytes", "dataclass", "dataclass-args", "dataclass-field", "date", "datetime", "decimal", "default",
    "definition-ref", "definitions", "dict", "enum", "float", "frozenset", "int", "list", "literal", "model",
    "model-field", "model-fields", "nullable", "set", "str", "tagged-union", "time", "timedelta", "typed-dict",
    "typed-dict-field", "union", "url", "uuid",
})  # fmt: skip
_HOLDS = {"list": "items_schema", "dict": "values_schema", "set": "items_schema", "frozenset": "items_schema"}


@functools.cache
def may_share(type_: Any) -> bool:
    """Whether a value that is read may hold parts of what it was read from, as a field of any type does."""
    return not all(map(_is_made, _schemas(adapter(type_).core_schema)))


@functools.cache
def _is_strict(type_: Any) -> bool:
    """Return whether any part of a type is validated in pydantic's strict mode."""
    schemas = _schemas(adapter(type_).core_schema)
    return any(one.get("strict") or (one.get("config") or {}).get("strict") for one in schemas)


def default_factories(type_: Any) -> list[Callable[..., Any]]:
    """Return the default factories of all fields of a type, at any depth."""
    return [one["default_factory"] for one in _schemas(adapter(type_).core_schema) if "default_factory" in one]


def _schemas(schema: Any) -> Iterator[dict[str, Any]]:
    """A schema of pydantic's own, and all that lie in it."""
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


class Mismatch(ValueError):
    """A value that does not fit its type: `errors` are pairs of path and message."""

    def __init__(self, errors: tuple[tuple[str, str], ...]) -> None:
        super().__init__(errors)
        self.errors = errors


def read(type_: Any, value: Any, path: str) -> Any:
    """
    Read decoded JSON as a value of this type, of which it shares nothing that can be changed.

    Raises `Mismatch` with paths that begin with `path`.
    """
    try:
        if _is_strict(type_):
            # From Python objects, strict mode would accept only instances for enums, times, tuples and the like.
            return adapter(type_).validate_json(json.dumps(value))
        return adapter(type_).validate_python(clone(value) if may_share(type_) else value)
    except pydantic.ValidationError as error:
        # Without what was given: it may be a secret, and the message is shown to many.
        found = error.errors(include_url=False, include_context=False, include_input=False)
        raise Mismatch(tuple((_path(path, one["loc"]), one["msg"]) for one in found)) from None
    except Exception as error:
        # A validator of the author's may raise anything: that must not be taken for a fault of the runtime.
        raise Mismatch(((path, describe(error)),)) from error


def _path(path: str, steps: tuple[int | str, ...]) -> str:
    return path + "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in steps)


def written(type_: Any, value: Any) -> Any:
    """
    Decoded JSON of a value, in one form for equal values.

    Raises `ValueError` for a time without a time zone, which no API server takes.
    """
    one = adapter(type_)
    found = one.dump_python(value, mode="json", by_alias=True, warnings=False)
    return _settled(found, one.dump_python(value, by_alias=True, warnings=False))


def given(type_: Any, value: Any) -> dict[str, Any]:
    """What an author has set of a model by name, as JSON, be it the default."""
    if not isinstance(value, pydantic.BaseModel):
        return {}  # nothing else remembers that
    found: dict[str, Any] = adapter(type_).dump_python(
        value, mode="json", by_alias=True, exclude_unset=True, warnings=False
    )
    return found


def revealed(secret: Any) -> Any:
    """Return the value of a secret as decoded JSON. Raises `ValueError` for bytes that are not UTF-8."""
    value = secret.get_secret_value()
    if not isinstance(value, bytes):
        return SecretText(value) if isinstance(value, str) else written(Any, value)
    with contextlib.suppress(UnicodeDecodeError):  # which contains the value
        return SecretText(value.decode())
    raise ValueError("a SecretBytes value is not UTF-8, so JSON cannot hold it; encode it with base64 first")


def has_secret(value: Any) -> bool:
    """Return whether a value is a secret, or contains one at any depth."""
    if isinstance(value, pydantic.BaseModel):
        value = dict(value)
    elif dataclasses.is_dataclass(type(value)):
        value = [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    if isinstance(value, dict):
        return any(map(has_secret, value.values()))
    if isinstance(value, (list, tuple, set, frozenset, collections.deque)):
        return any(map(has_secret, value))
    return isinstance(value, SECRETS)


def _settled(found: Any, plain: Any) -> Any:
    """
    What pydantic writes as JSON, with the help of the same thing in Python's own types.

    Sets come in another order in each process, and secrets as stars: written like that, each run would be a change.
    """
    if isinstance(plain, SECRETS):
        return revealed(plain)
    if isinstance(plain, datetime.datetime) and plain.tzinfo is None:
        raise ValueError(f"{plain} has no time zone: use the handler's `now`, or give it one")
    if isinstance(plain, (set, frozenset)):
        if any(isinstance(one, SECRETS) for one in plain):
            found = [revealed(one) if isinstance(one, SECRETS) else written(Any, one) for one in plain]
        return sorted(found, key=lambda one: json.dumps(one, sort_keys=True))
    if isinstance(plain, dict) and isinstance(found, dict) and len(plain) == len(found):
        return {key: _settled(one, other) for (key, one), other in zip(found.items(), plain.values(), strict=True)}
    if isinstance(plain, (list, tuple, collections.deque)) and isinstance(found, list):
        return [_settled(one, other) for one, other in zip(found, plain, strict=True)]
    return found
