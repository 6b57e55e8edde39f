"""Write the models of a kind with `crd=False`, whose stored objects must not get the models' defaults."""

import contextlib
from typing import Any

from opkit._crd.write_back.readings import Reading
from opkit._crd.write_back.snapshots import Snapshot, is_pydantic, serial_of, take_snapshot
lazy from opkit._crd.write_back.merge import Merge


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
