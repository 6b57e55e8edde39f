"""Compute the merge patch from a stored spec or status to a model, preserving fields that the model lacks."""

import contextlib
from collections.abc import Hashable, Sequence
from typing import Any

import pydantic

from opkit._core.api.body import clone
from opkit._core.api.patches import combined, same
from opkit._crd import models
from opkit._crd.health_status import validate_status
from opkit._crd.markers import CONDITIONS
from opkit._crd.salvage import salvage
from opkit._crd.schemas.json_schemas import json_schema
from opkit._crd.schemas.structural import field_schema, schema_of
from opkit._crd.type_caches import cached_by_type
from opkit._crd.write_back.merge import Merge
from opkit._crd.write_back.origins import read_origin
from opkit._crd.write_back.payloads import without_defaults
from opkit._crd.write_back.readings import Reading
from opkit._crd.write_back.snapshots import Snapshot, take_snapshot

Schema = dict[str, Any]


def changes(
    stored: Any,
    wanted: Any,
    *,
    defaults: bool = True,
    readings: Sequence[Reading] = (),
    is_admission: bool = False,
    is_foreign: bool = False,
) -> dict[str, Any]:
    """
    Return the merge patch that turns a stored spec or status into the model `wanted`; empty if nothing differs.

    With `defaults`, fields that `stored` lacks are written with their default, because the server fills in no defaults
    under `status`. Otherwise only explicitly set fields are added. An empty list of conditions is ignored, because the
    handler's `conditions` argument changes those. Invalid values that were left out when a status was read are replaced
    or removed. Raises `ValueError` for a value that no API server would accept.

    `readings` are the models that the handler has received of this spec or status. With `is_foreign`, for a kind with
    `crd=False`, no defaults are written, and invalid values stay.
    """
    type_: Any = type(wanted)
    after = models.written(type_, wanted)
    if not isinstance(after, dict):
        raise TypeError(f"a spec or status must be a model with fields, not {type_.__name__}")
    left_alone = [name for name in _conditions(type_) if not after.get(name)]
    for name in left_alone:
        after.pop(name, None)
    stored = stored if isinstance(stored, dict) else {}
    received = stored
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
    given = after if defaults and not is_foreign else models.given(type_, wanted)
    # Conditions may belong to other controllers, so their optional fields are not filled in.
    given = {key: value for key, value in given.items() if key not in _conditions(type_) or key not in stored}
    patch = _object_patch(before, after, stored, given, schema_of(type_))
    if replaces_containers(patch, stored):
        own = (reading for reading in readings if type(reading.snapshot.value) is type_ and reading.stored == received)
        reading = next(own, None)
        origin = (
            reading.origin
            if reading
            else read_origin("status" if defaults else "spec", type_, received, Snapshot(), is_foreign=is_foreign)
        )
        merge = Merge(readings, is_admission=is_admission)
        restored = merge.whole(take_snapshot(wanted), replacement_value(after, schema_of(type_)), origin)
        patch = _without_stored_lists(with_containers(patch, restored, stored), received if is_foreign else stored)
    return dict(without_defaults(wanted, patch) if is_foreign else combined(cleanup, patch))


def filled_defaults(stored: Any, wanted: Any) -> dict[str, Any]:
    """Return the defaults that `changes` fills in, unless a handler has set those fields or edited their values."""
    type_: Any = type(wanted)
    stored = stored if isinstance(stored, dict) else {}
    try:
        defaults = changes(stored, validate_status(type_, stored))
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


def replaces_containers(patch: Any, stored: Any) -> bool:
    """Return whether a merge patch sets any list or map as a whole."""
    if isinstance(patch, dict) and isinstance(stored, dict):
        return any(replaces_containers(value, stored.get(key)) for key, value in patch.items())
    return isinstance(patch, dict | list) and bool(patch)


def with_containers(patch: Any, restored: Any, stored: Any) -> Any:
    """Return a merge patch in which the lists and maps that it sets as a whole come from `restored`."""
    if isinstance(patch, list) and isinstance(restored, list):
        return restored
    if not (isinstance(patch, dict) and isinstance(restored, dict)):
        return patch
    if isinstance(stored, dict):
        return {key: with_containers(value, restored.get(key), stored.get(key)) for key, value in patch.items()}
    return combined(patch, restored)


def _without_stored_lists(patch: Schema, stored: Schema) -> Schema:
    left = {}
    for key, value in patch.items():
        if isinstance(value, dict) and isinstance(stored.get(key), dict):
            if inner := _without_stored_lists(value, stored[key]):
                left[key] = inner
        elif not (isinstance(value, list) and same(value, stored.get(key))):
            left[key] = value
    return left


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
            patch[key] = replacement_value(value, field)
    return patch


def _lacks(stored: Any, given: Any) -> bool:
    """Return whether `stored` lacks the value `given`, or any of its nested fields."""
    if isinstance(given, dict) and isinstance(stored, dict):
        return any(_lacks(stored.get(key), one) for key, one in given.items())
    if isinstance(given, list) and isinstance(stored, list):
        return any(map(_lacks, stored, given, strict=False))
    return stored is None and given is not None


def replacement_value(value: Any, schema: Schema) -> Any:
    """Return a value that a merge patch sets as a whole, such as a list, without the nulls that a server would drop."""
    if isinstance(value, dict):
        return {
            key: replacement_value(field, field_schema(schema, key))
            for key, field in value.items()
            if field is not None or field_schema(schema, key).get("nullable")
        }
    return [replacement_value(item, schema.get("items", {})) for item in value] if isinstance(value, list) else value
