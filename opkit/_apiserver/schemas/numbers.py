"""Validate the numbers in custom objects."""

from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.errors import Cause, bad_value
from opkit._core.api.body import Raw
from opkit._kubemodel.numbers import MAX_INT64, MAX_SAFE_INTEGER, MIN_INT64

_TOLERANCE = 1e-9


def is_whole(value: float) -> bool:
    """Return whether a float is close enough to a whole number for kube-apiserver to accept it as an integer."""
    if not abs(value) <= MAX_SAFE_INTEGER:
        return False
    nearest = round(value)
    return value == nearest or (nearest != 0 and abs(value - nearest) < _TOLERANCE * abs(nearest))


def causes(value: float, schema: Raw, types: tuple[str, ...], format: str, path: str) -> list[Cause]:
    """Validate a number's range, bounds and `multipleOf`."""
    kind = types[0] if len(types) == 1 else ""
    found = _range_causes(value, kind, format, "Checked", path)
    if (factor := schema.get("multipleOf")) is not None:
        out_of_range = _range_causes(factor, kind, format, "MultipleOf", path)
        found += [*out_of_range, *_multiple_causes(float(value) if out_of_range else value, factor, path)]
    for word, prefix, comparison in (("minimum", "Minimum", "greater"), ("maximum", "Maximum", "less")):
        if (bound := schema.get(word)) is not None:
            out_of_range = _range_causes(bound, kind, format, f"{prefix} boundary", path)
            is_exclusive = bool(schema.get(f"exclusive{prefix}"))
            found += [
                *out_of_range,
                *_bound_causes(float(value) if out_of_range else value, bound, is_exclusive, comparison, path),
            ]
    return found


def _range_causes(value: float, kind: str, format: str, what: str, path: str) -> list[Cause]:
    """Check that a number fits its OpenAPI format, such as int32. `what` names the number in the error message."""
    if kind != "integer":
        fits = format != "float" or abs(value) < 3.4028235677973366e38
    elif isinstance(value, float) and value != int(value):
        fits = False
    else:
        fits = -(2**31) <= value < 2**31 if format == "int32" else MIN_INT64 <= value <= MAX_INT64
    if fits:
        return []
    known = ("int32", "int64") if kind == "integer" else ("float", "double")
    named = f"with format {format}" if format in known else "(default format)"
    message = f"{what} value must be of type {kind} {named} in {path}"
    return [Cause("FieldValueInvalid", "<nil>", f'Invalid value: "": {message}')]


def _multiple_causes(value: float, factor: float, path: str) -> list[Cause]:
    # For an integer value, the factor is truncated, possibly to 0.
    used: Any = int(factor) if isinstance(value, int) else factor
    if used <= 0:
        message = f"factor MultipleOf declared for {path} must be positive: {errors.show(used)}"
        return [bad_value(path, used, message)]
    if isinstance(value, int):
        is_multiple = value % used == 0
    else:
        is_multiple = is_whole(1 / used * value if used < 1 else value / used)
    if is_multiple:
        return []
    return [bad_value(path, value, f"{path} in body should be a multiple of {errors.show(used)}")]


def _bound_causes(value: float, bound: float, is_exclusive: bool, comparison: str, path: str) -> list[Cause]:
    used: Any = int(bound) if isinstance(value, int) else float(bound)
    beyond = value > used if comparison == "less" else value < used
    if not beyond and not (is_exclusive and value == used):
        return []
    words = f"{comparison} than" if is_exclusive else f"{comparison} than or equal to"
    return [bad_value(path, value, f"{path} in body should be {words} {errors.show(used)}")]
