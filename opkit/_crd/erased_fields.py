"""Find the stored status values that the defaults of an assigned model erase. Import this module lazily."""

import contextlib
import dataclasses
from collections.abc import Iterator
from typing import Any

import pydantic

from opkit._core.api.body import Raw
from opkit._core.api.patches import same
from opkit._crd import models
from opkit._crd.schemas.structural import Schema, field_schema, schema_of


def erased_by_defaults(stored: Any, patch: Any, model: Any, *, is_dump: bool = False) -> list[str]:
    """
    Return the paths of the fields in which a merge patch replaces a stored value with a default of the model.

    A pydantic model records which fields were set. In a dataclass or a dump, each field with its default counts.
    """
    if not (overwritten := _overwritten(stored, patch)):
        return []
    type_: Any = type(model)
    custom = models.adapter(type_).dump_python(model, mode="json", by_alias=True, exclude_defaults=True, warnings=False)
    given = models.given(type_, model) if isinstance(model, pydantic.BaseModel) and not is_dump else custom
    return list(_defaulted(overwritten, models.written(type_, model), given, custom, schema_of(type_), "status"))


def model_of_dump(cls: type, dump: Raw) -> Any:
    """Return a dict as an instance of a model class if it has all of its fields, as a dump does, or else `None`."""
    if issubclass(cls, pydantic.BaseModel):
        aliases = {
            name: field.serialization_alias or name for name, field in cls.model_fields.items() if not field.exclude
        }
    else:
        aliases = {field.name: field.name for field in dataclasses.fields(cls)} if dataclasses.is_dataclass(cls) else {}
    fields = {aliases.get(key, key): value for key, value in dump.items()}
    # Handlers exclude the conditions on purpose. A dict with one field is more likely a literal than a dump.
    if len(aliases) > 1 and len(fields) > 1 and fields.keys() >= set(aliases.values()) - {"conditions"}:
        with contextlib.suppress(TypeError, ValueError):
            return models.validate(cls, models.written(Any, fields))
    return None


def _overwritten(stored: Any, patch: Any) -> Raw:
    """Return the part of a merge patch that removes or replaces stored values."""
    if not (isinstance(stored, dict) and isinstance(patch, dict)):
        return {}
    found: Raw = {}
    for key, value in patch.items():
        old = stored.get(key)
        if isinstance(old, dict) and isinstance(value, dict):
            if inner := _overwritten(old, value):
                found[key] = inner
        elif old is not None and not same(old, value):
            found[key] = value
    return found


def _defaulted(patch: Raw, fields: Raw, given: Raw, custom: Raw, schema: Schema, prefix: str) -> Iterator[str]:
    """Yield the paths that a patch takes from `fields`, unless they were `given`, or edited to a `custom` value."""
    for key, value in patch.items():
        if key not in fields:
            continue
        path = f"{prefix}.{key if key in schema.get('properties', ()) else '*'}"
        if isinstance(value, dict) and isinstance(fields[key], dict):
            edited = custom.get(key, {})
            if key in given or key in custom:
                inner: Raw = given.get(key, edited) or {}
                yield from _defaulted(value, fields[key], inner, edited, field_schema(schema, key), path)
            else:
                yield path
        # A scalar can't be edited in place, so an unusual one is the result of a default factory.
        elif key not in given and same(value, fields[key]) and not (isinstance(value, list) and key in custom):
            yield path
