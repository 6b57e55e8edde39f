"""
Parse JSON as kube-apiserver does, with Go's error messages.

For a duplicate key, the last value wins and a warning is returned. Integers and floats keep their type.
"""

import json
import math
import re
from typing import Any, NoReturn

from opkit._apiserver import errors

# kube-apiserver has the same limit on warnings.
_MAX_WARNINGS = 100
# An integer with more digits overflows a float.
_MAX_DIGITS = 308
_HUGE_INTEGER = re.compile(rf"\d{{{_MAX_DIGITS + 1}}}", re.ASCII)

_TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|[{}\[\]]', re.DOTALL)
_LITERALS = ("true", "false", "null")


class NotJson(ValueError):
    """Report invalid JSON syntax."""


class OutOfRange(ValueError):
    """Report a number that overflows a float."""


def load(data: bytes, *, is_typed: bool = False) -> tuple[Any, tuple[str, ...]]:
    """
    Parse JSON, and return the value and its warnings, such as `duplicate field "spec.a"`.

    With `is_typed`, for built-in kinds, objects under a duplicate key are merged, as Go does for structs. Raises
    `NotJson`, `OutOfRange`, or `RecursionError` for excessive nesting.
    """
    text = data.decode("utf-8", "replace")
    has_duplicates = False

    def make(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        nonlocal has_duplicates
        made = dict(pairs)
        has_duplicates = has_duplicates or len(made) < len(pairs)
        return made

    try:
        value = _decode(text, make)
    except json.JSONDecodeError as error:
        raise NotJson(_go_error(text, error.msg, error.pos)) from None
    if not has_duplicates:
        return value, ()
    warnings: dict[str, None] = {}
    # Parse again to find the paths of the duplicates.
    value = _walk(_decode(text, _Pairs), "", warnings, is_typed)
    return value, tuple(warnings)[:_MAX_WARNINGS]


class _Pairs(list[tuple[str, Any]]):
    """Hold a JSON object as a list of (key, value) pairs, so that duplicate keys are kept."""


def _decode(text: str, hook: Any) -> Any:
    # Use the integer hook only if needed, because it doubles the parse time.
    whole = _parse_int if _HUGE_INTEGER.search(text) else None
    return json.loads(text, object_pairs_hook=hook, parse_int=whole, parse_float=_parse_float, parse_constant=_constant)


def _walk(value: Any, path: str, warnings: dict[str, None], is_typed: bool) -> Any:
    """Convert parsed (key, value) lists to dicts recursively, and warn of duplicate keys in document order."""
    if isinstance(value, _Pairs):
        made: dict[str, Any] = {}
        for key, item in value:
            below = f"{path}.{key}" if path else key
            if key in made:
                warnings[f"duplicate field {errors.show(below)}"] = None
            before, made[key] = made.get(key), _walk(item, below, warnings, is_typed)
            if is_typed and isinstance(before, dict) and isinstance(made[key], dict):
                made[key] = _merged(before, made[key])
        return made
    if isinstance(value, list):
        return [_walk(item, f"{path}[{index}]", warnings, is_typed) for index, item in enumerate(value)]
    return value


def _merged(first: dict[str, Any], second: dict[str, Any]) -> dict[str, Any]:
    inner = {
        key: _merged(first[key], item)
        for key, item in second.items()
        if isinstance(item, dict) and isinstance(first.get(key), dict)
    }
    return {**first, **second, **inner}


def _parse_int(text: str) -> int:
    return int(text) if len(text) <= _MAX_DIGITS else _out_of_range(text)


def _parse_float(text: str) -> float:
    number = float(text)
    return number if math.isfinite(number) else _out_of_range(text)


def _out_of_range(text: str) -> NoReturn:
    raise OutOfRange(f"json: cannot unmarshal number {text} into Go value of type float64")


def _constant(name: str) -> NoReturn:
    where = "in numeric literal" if name.startswith("-") else "looking for beginning of value"
    raise NotJson(f"invalid character '{name.lstrip('-')[0]}' {where}")


def _go_error(text: str, problem: str, position: int) -> str:
    """Translate an error from Python's JSON parser to Go's message."""
    if problem.startswith("Illegal trailing comma"):
        position = len(text) - len(text[position + 1 :].lstrip())
    if "escape" in problem:
        position += 1  # the character after the backslash
    if position >= len(text) or problem.startswith("Unterminated"):
        return "unexpected end of JSON input"
    if problem == "Expecting value":
        for literal in _LITERALS:
            if text[position] == literal[0]:
                return _broken_literal(text[position:], literal)
    character = {"'": r"'\''", '"': "'\"'"}.get(text[position], f"'{errors.show(text[position])[1:-1]}'")
    return f"invalid character {character} {_error_context(text, problem, position)}"


def _broken_literal(rest: str, literal: str) -> str:
    same = next((index for index, letter in enumerate(literal) if rest[index : index + 1] != letter), len(literal))
    if same >= len(rest):
        return "unexpected end of JSON input"
    return f"invalid character '{rest[same]}' in literal {literal} (expecting '{literal[same]}')"


def _error_context(text: str, problem: str, position: int) -> str:
    if problem == "Extra data":
        return "after top-level value"
    if problem == "Expecting ':' delimiter":
        return "after object key"
    if problem.startswith(("Expecting property name", "Illegal trailing comma before end of object")):
        return "looking for beginning of object key string"
    if problem == "Expecting ',' delimiter":
        return "after object key:value pair" if _is_in_object(text[:position]) else "after array element"
    if problem.startswith("Invalid control character"):
        return "in string literal"
    if "escape" in problem:
        return "in string escape code"
    return "looking for beginning of value"


def _is_in_object(text: str) -> bool:
    """Return whether this incomplete JSON text ends inside an object rather than inside an array."""
    still_open: list[str] = []
    for token in _TOKEN.findall(text):
        if token in "{[":
            still_open.append(token)
        elif token in "}]":
            still_open.pop()
    return still_open[-1] == "{"
