"""Name the field of a request body that JSON can't hold. Its value is never shown, because it may be a Secret's."""

import datetime
import math
from collections.abc import Iterator
from typing import Any

from opkit.errors import Invalid, InvalidType

_FIXES: dict[Any, str] = {
    datetime.datetime: "if it has no time zone, use the handler's `now` argument, or set tzinfo",
    (datetime.date, datetime.time): "use its isoformat()",
    (set, frozenset): "use a list, such as sorted(value)",
    (bytes, bytearray): "decode it, or for binary data, use base64.b64encode(value).decode()",
    object: "convert it to a string, a number, a list or a dict",
}


def error_for(payload: Any) -> TypeError | Invalid | None:
    """Return the error for the first key or value of a payload that is not JSON, or `None` if there is none."""
    for field, value in _fields(payload, "", frozenset()):
        where = f"{field or 'the body'}{_owner(payload)}"
        if isinstance(value, dict):
            if names := [type(key).__name__ for key in value if not _is_scalar(key)]:
                return InvalidType(f"{where}: a key of type {names[0]} is not JSON serializable; use a string")
        elif isinstance(value, float) and not math.isfinite(value):
            # The API server would reject it too, and handlers may catch that error.
            problem = "NaN and infinity are not JSON serializable; use None or a string"
            cause = {"reason": "FieldValueInvalid", "field": field, "message": problem}
            return Invalid(f"{where}: {problem}", details={"causes": [cause]})
        elif not (_is_scalar(value) or isinstance(value, list | tuple)):
            fix = next(fix for types, fix in _FIXES.items() if isinstance(value, types))
            return InvalidType(f"{where}: Object of type {type(value).__name__} is not JSON serializable; {fix}")
    return None


def _fields(value: Any, field: str, parents: frozenset[int]) -> Iterator[tuple[str, Any]]:
    """Yield a value and everything in it, each with its path. A cycle is not followed."""
    if id(value) in parents:
        return
    yield field, value
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _fields(item, f"{field}.{key}" if field else str(key), parents | {id(value)})
    elif isinstance(value, list | tuple):
        for index, item in enumerate(value):
            yield from _fields(item, f"{field}[{index}]", parents | {id(value)})


def _is_scalar(value: Any) -> bool:
    return isinstance(value, str | int | float | None)


def _owner(payload: Any) -> str:
    """Return the words that name a manifest's object. A patch names none."""
    match payload:
        case {"kind": str(kind), "metadata": {"name": str(name), "namespace": str(namespace)}}:
            return f" of {kind} {namespace}/{name}"
        case {"kind": str(kind), "metadata": {"name": str(name)}}:
            return f" of {kind} {name}"
    return ""
