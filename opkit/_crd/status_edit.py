"""Turn the edits of the model from `patch.edit_status` into merge patches. Import this module lazily."""

import copy
import dataclasses
from collections.abc import Iterator
from typing import Any

import pydantic

from opkit._core.api.body import LEAVES, Raw
from opkit._core.api.patches import Path, fields_of, same, value_at
from opkit._crd import models
from opkit._crd.changes import replacement_value, replaces_containers, with_containers
from opkit._crd.schemas.structural import Schema, field_schema, schema_of
from opkit._crd.status import read_status
from opkit._crd.write_back.merge import Merge
from opkit._crd.write_back.readings import ObjectReadings, Reading
from opkit._crd.write_back.snapshots import take_snapshot


class StatusEdit:
    """Hold an object's status as a model, and find what a handler has changed in it."""

    def __init__(self, type_: Any, raw: Raw, readings: ObjectReadings) -> None:
        """Read the status of a body. Raises `TypeError` if the type can't be edited, or lacks a required value."""
        if _is_frozen(type_):
            raise TypeError(f"patch.edit_status(): {type_.__name__} is frozen; remove frozen=True from that class")
        self.type = type_
        self.model = _read(type_, raw)
        self.changed_fields: set[str] = set()
        self.is_unedited: dict[Path, bool] = {}
        """Whether each field of the changes is there only because the map or model around it was assigned."""
        self._stored: Raw = raw.get("status") or {}
        self._reading = Reading("status", type_, self._stored, self.model, is_foreign=readings.is_foreign)
        self._readings = readings
        readings.append(self._reading)
        self._errors: dict[str, ValueError] = {}
        self._fields = self._serialize({})
        # A stored value may be readable but not writable, such as a time without a zone. That is no fault of the run.
        fields = _items(self.model) if self._errors else ()
        self._unwritable = {name: copy.deepcopy(value) for name, value in fields if name in self._errors}
        self._tracked = {id(model): model for model in _mutable_models(self.model)}
        self._forget_assignments()

    def take_changes(self) -> Raw:
        """Return the merge patch of the fields that were changed or assigned since the last call."""
        before = self._fields
        self._fields = self._serialize(before)
        schema = schema_of(self.type)
        patch = _changes(before, self._fields, self._assigned(), schema)
        self._note_unedited(patch, before)
        self._forget_assignments()
        self.changed_fields.update(patch)
        if not replaces_containers(patch, before):
            return patch
        merge = Merge(self._readings.of_part("status"))
        restored = merge.whole(take_snapshot(self.model), replacement_value(self._fields, schema), self._reading.origin)
        return dict(with_containers(patch, restored, before))

    def missing_defaults(self, *statuses: Any) -> Raw:
        """Return the model's values for the fields that neither the stored status nor any of these has."""
        if self._readings.is_foreign:
            return {}
        # Conditions are shared with the `conditions` argument, and with other controllers.
        fields = {key: value for key, value in self._fields.items() if key != "conditions"}
        return _missing(fields, [self._stored, *[status or {} for status in statuses]], schema_of(self.type))

    def check(self) -> None:
        """Raise `ValueError` if `take_changes` has left out an edit because it can't be serialized."""
        for name, value in _items(self.model) if self._errors else ():
            if name in self._errors and value != self._unwritable.get(name):
                raise ValueError(f"status.{name} can't be written: {self._errors[name]}")

    def _note_unedited(self, patch: Raw, before: Raw) -> None:
        fields = dict(fields_of(patch))
        if max(map(len, fields), default=1) == 1:
            return
        assigned_singly = dict(fields_of(self._assigned(with_maps=False)))
        unset = dict(fields_of(self._assigned())).keys() - dict(fields_of(self._assigned(exclude_unset=True))).keys()
        for path, value in fields.items():
            old = value_at(before, path)
            is_new_default = old is None and path in unset and not (value and isinstance(value, list))
            is_unedited = path not in assigned_singly and (is_new_default or same(old, value_at(self._fields, path)))
            self.is_unedited[path] = len(path) > 1 and is_unedited and self.is_unedited.get(path, True)

    def _assigned(self, *, with_maps: bool = True, exclude_unset: bool = False) -> Raw:
        """Return the assigned fields as JSON. Without `with_maps`, assigning a whole map or model does not count."""
        if not (names := self._assignments(self.model, with_maps)):
            return {}
        try:
            fields: Raw = models.adapter(self.type).dump_python(
                self.model, mode="json", by_alias=True, include=names, exclude_unset=exclude_unset, warnings=False
            )
        except ValueError:  # `check` reports it
            return {}
        return fields

    def _assignments(self, value: Any, with_maps: bool) -> dict[Any, Any]:
        """
        Return the fields that were assigned in a part of the model, in the form that pydantic's `include=` takes.

        Assigning the value that was read matters if the stored one is invalid, or has changed since.
        """
        is_tracked = id(value) in self._tracked
        if not is_tracked and not isinstance(value, dict):
            return {}
        nested = {name: names for name, field in _containers(value) if (names := self._assignments(field, with_maps))}
        assigned = value.model_fields_set if is_tracked else ()
        return nested | {name: True for name in assigned if with_maps or not _is_map(getattr(value, name, None))}

    def _forget_assignments(self) -> None:
        for model in self._tracked.values():
            model.model_fields_set.clear()

    def _serialize(self, before: Raw) -> Raw:
        """Return the model as JSON. A field that can't be serialized stays as it was `before`."""
        self._errors = {}
        try:
            return dict(models.written(self.type, self.model))
        except ValueError:
            fields = dict(before)
        for name, _ in _items(self.model):
            try:
                fields |= models.written(self.type, self.model, only={name})
            except ValueError as error:
                self._errors[name] = error
        return fields


def _read(type_: Any, raw: Raw) -> Any:
    """Return a status as a model. Raises `TypeError` if a required field has no value."""
    try:
        return models.validate(type_, raw.get("status") or {})
    except pydantic.ValidationError as error:
        errors = error.errors(include_input=False)
    except Exception:  # `read_status` handles whatever a user's validator raises
        errors = []
    name = type_.__name__
    if missing := [str(found["loc"][0]) for found in errors if found["type"] == "missing" and len(found["loc"]) == 1]:
        raise TypeError(
            f"patch.edit_status(): {name} requires {', '.join(missing)}, which the stored status lacks. A new object "
            f"has no status, so give each field of {name} a default, such as None"
        )
    if (model := read_status(type_, raw)) is None:
        raise TypeError(f"patch.edit_status(): a validator of {name} rejects its defaults; make {name}() valid")
    return model


def _is_map(value: Any) -> bool:
    return isinstance(value, dict | pydantic.BaseModel) or dataclasses.is_dataclass(value)


def _is_frozen(type_: Any) -> bool:
    if issubclass(type_, pydantic.BaseModel):
        return bool(type_.model_config.get("frozen"))
    return hasattr(type_, "__dataclass_params__") and type_.__dataclass_params__.frozen


def _items(value: Any) -> list[tuple[Any, Any]]:
    """Return the names and values of the fields of a pydantic model, a dataclass or a dict."""
    if isinstance(value, pydantic.BaseModel):
        fields = [(name, field) for name, field in vars(value).items() if not name.startswith("_")]
        return [*fields, *(value.__pydantic_extra__ or {}).items()]
    if isinstance(value, dict):
        return list(value.items())
    return [(field.name, getattr(value, field.name)) for field in dataclasses.fields(value)]


def _containers(value: Any) -> list[tuple[Any, Any]]:
    """Return those of a value's `_items` that are no scalars."""
    return [(name, field) for name, field in _items(value) if type(field) not in LEAVES]


def _mutable_models(value: Any) -> Iterator[pydantic.BaseModel]:
    """Yield the pydantic models that record assignments: the value itself, and those in its fields and maps."""
    if isinstance(value, pydantic.BaseModel) and not (isinstance(value, pydantic.RootModel) or _is_frozen(type(value))):
        yield value
    elif not isinstance(value, dict):
        return
    for _, field in _containers(value):
        yield from _mutable_models(field)


def _changes(before: Raw, after: Raw, assigned: Raw, schema: Schema) -> Raw:
    """Return the merge patch of the fields that differ between two states of a model, or are `assigned`."""
    patch: Raw = {key: None for key in before if key not in after}
    for key, value in after.items():
        old = before.get(key)
        field = field_schema(schema, key)
        if isinstance(value, dict) and isinstance(old, dict):
            if inner := _changes(old, value, assigned.get(key) or {}, field):
                patch[key] = inner
        elif key in assigned or not same(old, value):
            patch[key] = replacement_value(value, field)
    return patch


def _missing(fields: Raw, statuses: list[Any], schema: Schema) -> Raw:
    """Return the fields with a value, at any depth, that none of the statuses has."""
    for status in statuses:
        if not isinstance(status, dict):
            return {}
    missing: Raw = {}
    for key, value in fields.items():
        present = [status[key] for status in statuses if key in status]
        if not present and value is not None:
            missing[key] = replacement_value(value, field_schema(schema, key))
        elif isinstance(value, dict) and (inner := _missing(value, present, field_schema(schema, key))):
            missing[key] = inner
    return missing
