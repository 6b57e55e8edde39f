"""
Validate a value of a built-in Go type recursively.

Required fields and enums come from `types.json`, and other rules from the modules of this package. The fields that have
rules are cached for each type, so most of an object is never visited.
"""

import dataclasses
import functools
from typing import Any

from opkit._apiserver.builtins.formats import Format
from opkit._apiserver.errors import bad_value, duplicate, required, too_long, too_many
from opkit._apiserver.validation import (
    containers,
    fields,
    jobs,
    networking,
    objects,
    pods,
    resources,
    scheduling,
    security,
    volumes,
    workloads,
)
from opkit._apiserver.validation.field_errors import Check, Found, repeats, unsupported
from opkit._core.api.body import Raw
from opkit._kubemodel.types import Field, named

_CHECKS: dict[str, Check] = {
    **containers.CHECKS,
    **jobs.CHECKS,
    **objects.CHECKS,
    **pods.CHECKS,
    **resources.CHECKS,
    **scheduling.CHECKS,
    **security.CHECKS,
    **networking.CHECKS,
    **volumes.CHECKS,
    **workloads.CHECKS,
}
_MAX_LENGTHS = {**fields.MAX_ITEMS, **fields.MAX_BYTES}


@dataclasses.dataclass(frozen=True, slots=True)
class _CheckPlan:
    values: tuple[tuple[str, bool, tuple[str, ...], Format | None], ...]
    below: tuple[tuple[str, str, str], ...]
    items: tuple[tuple[str, Format], ...]
    unique: tuple[tuple[str, str], ...]
    lengths: tuple[tuple[str, int], ...]
    check: Check | None

    def __bool__(self) -> bool:
        return bool(self.values or self.below or self.items or self.unique or self.lengths or self.check)


def check(type: str, value: Raw, at: str, found: Found) -> None:
    """Append the errors of a value of a built-in Go type to `found`. `at` is its field path, ending in a dot."""
    plan = _plan(type)
    if type in workloads.EFFECTIVE:
        value = workloads.EFFECTIVE[type](value)
    for name, is_required, supported, problem in plan.values:
        item = value.get(name)
        if is_required and not item:
            found.append(required(at + name))
        elif item is None:
            continue
        elif supported and item not in supported:
            found.append(unsupported(at + name, item, supported))
        elif problem is not None:
            found += [bad_value(at + name, item, text) for text in problem(item)]
    for name, form, below in plan.below:
        if (item := value.get(name)) is not None:
            _check_below(form, below, item, at + name, found)
    for name, problem in plan.items:
        for index, item in enumerate(value.get(name) or ()):
            found += [bad_value(f"{at}{name}[{index}]", item, text) for text in problem(item)]
    for name, key in plan.unique:
        _check_unique(value.get(name) or (), f"{at}{name}", key, found)
    for name, most in plan.lengths:
        _check_length(value.get(name) or (), most, at + name, found)
    if plan.check is not None:
        plan.check(value, at, found)


def _check_below(form: str, type: str, value: Any, at: str, found: Found) -> None:
    if form == "[]":
        for index, item in enumerate(value):
            check(type, item, f"{at}[{index}].", found)
    elif form == "{}":
        for key, item in value.items():
            check(type, item, f"{at}[{key}].", found)
    else:
        check(type, value, f"{at}.", found)


def _check_unique(items: Any, at: str, key: str, found: Found) -> None:
    found += [
        duplicate(f"{at}[{index}].{key}", name) for index, name in repeats(item.get(key) for item in items) if name
    ]


def _check_length(value: Any, most: int, at: str, found: Found) -> None:
    if len(value) > most:
        found.append(too_long(at, most) if isinstance(value, str) else too_many(at, len(value), most))


@functools.cache
def _plan(type: str) -> _CheckPlan:
    known = named(type)
    values = [
        (name, is_required, fields.SUPPORTED.get(f"{type}.{name}", field.enum), problem)
        for name, field in known.fields.items()
        if any(
            (
                is_required := _is_required(type, field),
                field.enum,
                problem := fields.PROBLEMS.get(f"{type}.{name}"),
                f"{type}.{name}" in fields.SUPPORTED,
            )
        )
    ]
    below = [
        (name, field.type[:2] if field.type.startswith(("[]", "{}")) else "", inner)
        for name, field in known.fields.items()
        if "." in (inner := field.type.removeprefix("[]").removeprefix("{}")) and _is_checked(inner) and _plan(inner)
    ]
    unique = [(name, key) for name in known.fields if (key := fields.UNIQUE.get(f"{type}.{name}"))]
    items = [(name, problem) for name in known.fields if (problem := fields.ITEMS.get(f"{type}.{name}"))]
    lengths = [(name, most) for name in known.fields if (most := _MAX_LENGTHS.get(f"{type}.{name}"))]
    return _CheckPlan(tuple(values), tuple(below), tuple(items), tuple(unique), tuple(lengths), _CHECKS.get(type))


def _is_required(type: str, field: Field) -> bool:
    name = f"{type}.{field.name}"
    return name in fields.REQUIRED or (field.required and field.type == "string" and name not in fields.OPTIONAL)


def _is_checked(type: str) -> bool:
    """Exclude statuses, which are not validated, and ObjectMeta and CRDs, which are validated elsewhere."""
    return not type.endswith("Status") and not type.startswith(("meta.v1.ObjectMeta", "apiextensions."))
