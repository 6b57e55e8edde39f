"""
Restore the unedited parts of the models inside a merge patch or a body that a handler has built.

The stored objects of a kind with `crd=False` must not get the models' defaults.
"""

import contextlib
import dataclasses
from collections.abc import Iterator, Mapping
from typing import Any

from opkit._core.api.body import LEAVES, Raw
from opkit._core.api.patches import Path, fields_of, same, value_at
from opkit._crd.write_back.readings import ObjectReadings, Reading
from opkit._crd.write_back.snapshots import Snapshot, is_pydantic, leaves, serial_of, take_snapshot
lazy from opkit._crd.write_back.merge import Merge
lazy from opkit._crd.write_back.origins import Origin

# A dataclass evaluates its annotations, so an alias keeps this import lazy.
type _Merge = Merge


def restored_patch(
    snapshot: Snapshot, now: Raw, readings: ObjectReadings, *, is_admission: bool = False, done: Raw | None = None
) -> Raw:
    """
    Return a merge patch for the object of these readings, given the patch's snapshot and its JSON.

    `done` is the part of the patch that has been restored before.
    """
    patch = dict(now)
    for part, field in snapshot.fields(now).items():
        restored = (done or {}).get(part)
        if (found := readings.of_part(part)) and not same(now[part], restored) and may_hold_model(field.value, found):
            merge = Merge(found, is_admission=is_admission, is_explicit=True)
            walk = _PatchWalk(
                merge, omits_defaults=readings.is_foreign or (part != "status" and not readings.is_patched)
            )
            patch[part] = walk.restored(field, now[part], found[-1].origin, restored)
        if readings.is_foreign:
            patch[part] = without_defaults(field.value, patch[part])
    return patch


def unedited_in_part(part: str, snapshot: Snapshot, now: Any, readings: list[Reading]) -> set[Path]:
    """Return the fields in a part of a merge patch that a received model holds, and the handler has not edited."""
    return {(part, *path) for reading in readings for path in _unedited_fields(snapshot, now, reading.origin)}


def _unedited_fields(snapshot: Snapshot, now: Any, place: Origin | None) -> Iterator[Path]:
    """Yield the fields of a merge patch that belong to the model read from their `place`, and still have its values."""
    if not isinstance(now, dict) or place is None:
        return
    serial = serial_of(snapshot.value)
    if snapshot.value is place.value or (serial is not None and serial == serial_of(place.value)):
        yield from (path for path, value in fields_of(now) if leaves(value) == leaves(value_at(place.read, path)))
        return
    for key, field in snapshot.fields(now).items():
        yield from ((key, *path) for path in _unedited_fields(field, now[key], place.fields.get(key)))


def restored_body(snapshot: Snapshot, now: Raw, readings: ObjectReadings) -> Raw:
    """Return a body that replaces the object of these readings, possibly in another API version."""
    body = dict(now)
    for part, field in snapshot.fields(now).items():
        if found := readings.of_part(part):
            body[part] = _replacement(Merge(found), field, now[part], found[-1].origin)
    return body


def may_hold_model(value: Any, readings: list[Reading]) -> bool:
    """Return false for the most common patch, a dict of scalars, which then costs no second validation."""
    if not isinstance(value, dict) or not LEAVES.issuperset(map(type, value.values())):
        return True
    return id(value) in [id(reading.snapshot.value) for reading in readings]


def _replacement(merge: Merge, snapshot: Snapshot, now: Any, place: Origin | None) -> Any:
    """Return a part of a body. Only the class that was read inherits undeclared fields, not that of another version."""
    if place is None or merge.origin_of(snapshot):
        return merge.whole(snapshot, now, None)
    if isinstance(now, list):
        classes = {type(item.value) for item in place.items} - {dict, *LEAVES}
        return merge.whole(
            snapshot, now, place if {type(item.value) for item in snapshot.items(now)} <= classes else None
        )
    if not isinstance(now, dict):
        return now if type(snapshot.value) in LEAVES else merge.whole(snapshot, now, place)
    if type(snapshot.value) is type(place.value) is not dict:
        return merge.whole(snapshot, now, place)
    fields = snapshot.fields(now)
    return {key: _replacement(merge, field, now[key], place.fields.get(key)) for key, field in fields.items()}


@dataclasses.dataclass(frozen=True)
class _PatchWalk:
    """Walk the maps of a merge patch. The server keeps their other fields, so undeclared ones are not sent."""

    merge: _Merge
    omits_defaults: bool

    def restored(self, snapshot: Snapshot, now: Any, place: Origin | None, done: Any, is_in_model: bool = False) -> Any:
        if same(now, done):
            return now
        own = self.merge.origin_of(snapshot)
        is_in_model = is_in_model or own is not None
        if not (isinstance(now, dict) and place is not None and place.holds(dict)):
            # A scalar that the handler has put into the patch is meant as it is.
            values = [item.value for item in snapshot.items(now)] if isinstance(now, list) else [now]
            is_literal = not is_in_model and all(type(value) in LEAVES for value in values)
            return now if is_literal else self.merge.whole(snapshot, now, place)
        if own is not None and own.path == place.path and own.holds(dict):
            place = own  # the object may have been read several times
        serial = serial_of(snapshot.value)
        was_read = own is place or (serial is not None and serial == serial_of(place.value))
        omitted = self.merge.unedited_defaults(snapshot, now, place) if was_read and self.omits_defaults else ()
        is_in_model = is_in_model or not isinstance(snapshot.value, Mapping)
        done = done if isinstance(done, dict) else {}
        return {
            key: self.restored(field, now[key], place.fields.get(key), done.get(key), is_in_model)
            for key, field in snapshot.fields(now).items()
            if key not in omitted
        }


def link_models(snapshot: Snapshot, reading: Reading) -> None:
    """Store a reading in each of its models, so that they and their copies can be restored in any manifest."""
    with contextlib.suppress(AttributeError):  # only the sets that opkit has put into a model take attributes
        snapshot.value.__pydantic_fields_set__.reading = _Link([reading])
    children = snapshot.children or ()
    for child in children.values() if isinstance(children, dict) else children:
        if isinstance(child, Snapshot):
            link_models(child, reading)


class _Link(list[Reading]):
    """Hold a model's reading, which is not serialized because it identifies objects by their addresses."""

    def __reduce__(self) -> tuple[Any, ...]:
        return list, ()


def as_stored(model: Any, now: Any) -> Any:
    """Return a model's JSON, in which the linked models have their undeclared fields, and no unedited defaults."""
    return _restored(take_snapshot(model), now)


def _restored(snapshot: Snapshot, now: Any) -> Any:
    if snapshot.children is None:
        return now
    if link := getattr(getattr(snapshot.value, "__pydantic_fields_set__", None), "reading", None):
        origins = (
            origin
            for origin in link[0].origin.walk()
            if type(origin.value) is type(snapshot.value) and serial_of(origin.value) == serial_of(snapshot.value)
        )
        merge = Merge(link)
        return merge.whole(snapshot, now, merge.origin_of(snapshot) or next(origins, None))
    if isinstance(now, dict):
        return {key: _restored(field, now[key]) for key, field in snapshot.fields(now).items()}
    return list(map(_restored, snapshot.items(now), now, strict=False)) if isinstance(now, list) else now


def without_defaults(model: Any, patch: Any) -> Any:
    """Return the merge patch from a spec or status model without the fields that were neither set nor edited."""
    if not (is_pydantic(model) and isinstance(patch, dict)):
        return patch
    kept = dict(patch)
    for name, field in type(model).model_fields.items():
        if (key := field.serialization_alias or name) not in kept:
            continue
        value = getattr(model, name, None)
        is_set = name in model.model_fields_set
        if not is_set and _is_default(field, value):
            del kept[key]
        elif not is_set or serial_of(value) is not None:  # a nested model that the handler has built is meant whole
            kept[key] = without_defaults(value, kept[key])
    return kept


def _is_default(field: Any, value: Any) -> bool:
    try:
        default = field.get_default(call_default_factory=True)
        if is_pydantic(value) and isinstance(default, dict):  # as with validate_default=True
            default = type(value).model_validate(default)
    except ValueError:  # the factory needs the other fields
        return not (is_pydantic(value) or isinstance(value, dict | list | set))
    return bool(value == default)
