"""Compute the merge patch from a stored spec or status to a model, preserving fields that the model lacks."""

from __future__ import annotations

import collections
import contextlib
from collections.abc import Hashable
from typing import Any

import pydantic

from opkit._core.api.body import clone
from opkit._core.api.patches import combined
from opkit._crd import models
from opkit._crd.json_schemas import json_schema
from opkit._crd.markers import CONDITIONS, LIST_KEYS
from opkit._crd.salvage import salvage
from opkit._crd.structural import field_schema, schema_of
from opkit._crd.type_caches import cached_by_type

Schema = dict[str, Any]


def changes(stored: Any, wanted: Any, *, defaults: bool = True) -> dict[str, Any]:
    """
    Return the merge patch that turns a stored spec or status into the model `wanted`; empty if nothing differs.

    With `defaults`, fields that `stored` lacks are written with their default, because the server fills in no defaults
    under `status`. Otherwise only explicitly set fields are added. An empty list of conditions is ignored, because the
    handler's `conditions` argument changes those. Invalid values that were left out when a status was read are replaced
    or removed. Raises `ValueError` for a value that no API server would accept.
    """
    type_: Any = type(wanted)
    after = models.written(type_, wanted)
    if not isinstance(after, dict):
        raise TypeError(f"a spec or status must be a model with fields, not {type_.__name__}")
    left_alone = [name for name in _conditions(type_) if not after.get(name)]
    for name in left_alone:
        after.pop(name, None)
    stored = stored if isinstance(stored, dict) else {}
    cleanup: dict[str, Any] = {}
    try:
        # Compare whole models, because pydantic does not record in-place changes as set fields.
        before = models.written(type_, models.read(type_, stored, ""))
    except models.ModelValidationError:
        before = stored  # possibly written by an older release; overwrite its known fields
        if defaults:
            # Compare a status with what the handler received. A user's serializer may fail on that partial model.
            with contextlib.suppress(Exception):
                found = salvage(type_, stored)
                before = models.written(type_, found.model)
                cleanup = {
                    key: one for key, one in _removals(stored, found.cleaned).items() if key not in _conditions(type_)
                }
                stored = found.cleaned
    before = {key: value for key, value in before.items() if key in after or key not in left_alone}
    given = after if defaults else models.given(type_, wanted)
    # Conditions may belong to other controllers, so their optional fields are not filled in.
    given = {key: value for key, value in given.items() if key not in _conditions(type_) or key not in stored}
    patch: dict[str, Any] = combined(cleanup, _object_patch(before, after, stored, given, schema_of(type_)))
    return patch


def filled_defaults(stored: Any, wanted: Any) -> dict[str, Any]:
    """Return the defaults that `changes` fills in, unless a handler has set those fields or edited their values."""
    type_: Any = type(wanted)
    stored = stored if isinstance(stored, dict) else {}
    try:
        defaults = changes(stored, models.read(type_, stored, ""))
    except ValueError:
        # A required field is missing. An unset field still has its default, unless that is mutable.
        fields = models.written(type_, wanted) if isinstance(wanted, pydantic.BaseModel) else {}
        defaults = {
            key: value for key, value in fields.items() if key not in stored and not isinstance(value, dict | list)
        }
    return _without_set(defaults, models.given(type_, wanted))


def _without_set(defaults: Schema, assigned: Schema) -> Schema:
    remaining = {key: value for key, value in defaults.items() if key not in assigned}
    for key in defaults.keys() & assigned.keys():
        if isinstance(defaults[key], dict) and isinstance(assigned[key], dict):
            remaining[key] = _without_set(defaults[key], assigned[key])
    return remaining


def _removals(stored: Schema, cleaned: Schema) -> dict[str, Any]:
    """Return the merge patch that removes from `stored` the values that `cleaned` lacks."""
    return {
        key: _removals(one, cleaned[key]) if isinstance(cleaned.get(key), dict) else clone(cleaned.get(key))
        for key, one in stored.items()
        if one != cleaned.get(key)
    }


@cached_by_type
def _conditions(type_: Hashable) -> tuple[str, ...]:
    """Return the names of a status model's fields that hold Kubernetes conditions."""
    fields = json_schema(type_).get("properties", {})
    return tuple(name for name, field in fields.items() if field.get(CONDITIONS))


def _object_patch(before: Schema, after: Schema, stored: Schema, given: Schema, schema: Schema) -> dict[str, Any]:
    """Return the merge patch for one JSON object. Fields in `given` must be stored even if they equal their default."""
    known = schema.get("properties", before)
    patch: dict[str, Any] = {key: None for key in before if key not in after and key in stored and key in known}
    for key, value in after.items():
        old, field = before.get(key), field_schema(schema, key)
        if value is None:
            # An invalid required field was read as `None`, and the server would reject its removal.
            is_unread = old is None and key in schema.get("required", ())
            if stored.get(key) is not None and not is_unread:
                patch[key] = None
        elif isinstance(value, dict) and isinstance(old, dict) and isinstance(stored.get(key), dict):
            inner = given.get(key)
            changed = _object_patch(old, value, stored[key], inner if isinstance(inner, dict) else {}, field)
            if changed:
                patch[key] = changed
        elif key not in before or old != value or _lacks(stored.get(key), given.get(key)):
            patch[key] = replacement_value(value, stored.get(key), field)
    return patch


def _lacks(stored: Any, given: Any) -> bool:
    """Return whether `stored` lacks the value `given`, or any of its nested fields."""
    if isinstance(given, dict) and isinstance(stored, dict):
        return any(_lacks(stored.get(key), one) for key, one in given.items())
    if isinstance(given, list) and isinstance(stored, list):
        return any(map(_lacks, stored, given))
    return stored is None and given is not None


def replacement_value(value: Any, stored: Any, schema: Schema) -> Any:
    """
    Return the value to put in a merge patch for a field that the patch replaces as a whole, such as a list.

    Nulls that the server would drop are omitted. Items of a list with merge keys keep the stored fields that the model
    lacks.
    """
    if isinstance(value, dict):
        known = {
            key: replacement_value(one, _get(stored, key), field_schema(schema, key))
            for key, one in value.items()
            if one is not None or field_schema(schema, key).get("nullable")
        }
        if not isinstance(stored, dict) or "properties" not in schema:
            return known
        return {**{key: clone(one) for key, one in stored.items() if key not in schema["properties"]}, **known}
    if isinstance(value, list):
        keys = schema.get(LIST_KEYS, [])
        items = schema.get("items", {})
        stored_items = _by_identity(stored, value, keys) if keys and isinstance(stored, list) else {}
        return [
            replacement_value(item, stored_items.get(_identity(item, keys)) if keys else None, items) for item in value
        ]
    return value


def _by_identity(stored: list[Any], wanted: list[Any], keys: list[str]) -> dict[Any, Any]:
    """Return a list's stored items by their merge keys. Built-in kinds allow duplicates, which identify no item."""
    found = {_identity(item, keys): item for item in stored if isinstance(item, dict)}
    for side in (stored, wanted):
        uses = collections.Counter(_identity(item, keys) for item in side)
        found = {key: item for key, item in found.items() if uses[key] < 2}
    return found


def _identity(item: Any, keys: list[str]) -> tuple[Any, ...]:
    return tuple(_get(item, key) for key in keys)


def _get(value: Any, key: str) -> Any:
    return value.get(key) if isinstance(value, dict) else None
