"""
What a schema asks of a number, and how numbers are kept.

Takes numbers as JSON has them; gives causes, and numbers as a server stores them. Never looks at anything else.
"""

from __future__ import annotations

from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.errors import Cause, bad_value
from opkit._core.api.body import Raw

_LEAST, _MOST = -(2**63), 2**63 - 1
# Above this, floats can't tell neighbouring integers apart, so a server takes none of them for an integer.
_SAFE = 2.0**53 - 1
_TOLERANCE = 1e-9


def read(value: float) -> float:
    """A number as a server reads it: an integer that does not fit into 64 bits is a float."""
    return float(value) if isinstance(value, int) and not _LEAST <= value <= _MOST else value


def stored(value: float) -> float:
    """A number as a server keeps it: 1.0 becomes 1."""
    return int(value) if isinstance(value, float) and abs(value) <= _SAFE and value == int(value) else value


def is_whole(value: float) -> bool:
    """Whether a float passes for an integer."""
    if not abs(value) <= _SAFE:
        return False
    nearest = round(value)
    return value == nearest or (nearest != 0 and abs(value - nearest) < _TOLERANCE * abs(nearest))


def causes(value: float, schema: Raw, types: tuple[str, ...], format: str, path: str) -> list[Cause]:
    """All that is wrong with a number, but for its type."""
    kind = types[0] if len(types) == 1 else ""
    found = _range_causes(value, kind, format, "Checked", path)
    if (factor := schema.get("multipleOf")) is not None:
        misfit = _range_causes(factor, kind, format, "MultipleOf", path)
        found += [*misfit, *_multiple_causes(float(value) if misfit else value, factor, path)]
    for word, prefix, comparison in (("minimum", "Minimum", "greater"), ("maximum", "Maximum", "less")):
        if (bound := schema.get(word)) is not None:
            misfit = _range_causes(bound, kind, format, f"{prefix} boundary", path)
            is_exclusive = bool(schema.get(f"exclusive{prefix}"))
            found += [
                *misfit,
                *_bound_causes(float(value) if misfit else value, bound, is_exclusive, comparison, path),
            ]
    return found


def _range_causes(value: float, kind: str, format: str, what: str, path: str) -> list[Cause]:
    """Whether a number fits into its format; bounds and factors in a schema have to, too."""
    if kind != "integer":
        fits = format != "float" or abs(value) < 3.4028235677973366e38
    elif isinstance(value, float) and value != int(value):
        fits = False
    else:
        fits = -(2**31) <= value < 2**31 if format == "int32" else _LEAST <= value <= _MOST
    if fits:
        return []
    known = ("int32", "int64") if kind == "integer" else ("float", "double")
    named = f"with format {format}" if format in known else "(default format)"
    message = f"{what} value must be of type {kind} {named} in {path}"
    return [Cause("FieldValueInvalid", "<nil>", f'Invalid value: "": {message}')]


def _multiple_causes(value: float, factor: float, path: str) -> list[Cause]:
    # An integer is compared with integers: the fraction of a factor is cut off, and may leave 0.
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
