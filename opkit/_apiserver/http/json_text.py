"""
JSON as a real server reads it: if a key is there twice, the last one counts, and the client is told.

Takes a text; gives its value and the doubts about it, or an error in the words of a real server. Numbers stay as they
were written: integers of any size, and fractions.
"""

from __future__ import annotations

import json
import math
import re
from typing import Any, NoReturn

from opkit._apiserver import errors

# A real server stops listing them here, too.
_MOST_DOUBTS = 100
# A whole number of more digits has no value as a fraction either.
_MOST_DIGITS = 308
_ENDLESS = re.compile(rf"\d{{{_MOST_DIGITS + 1}}}", re.ASCII)

_TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|[{}\[\]]', re.DOTALL)
_LITERALS = ("true", "false", "null")


class NotJson(ValueError):
    """The text is no JSON at all."""


class OutOfRange(ValueError):
    """A number that is too large even for a float."""


def load(data: bytes, *, is_typed: bool = False) -> tuple[Any, tuple[str, ...]]:
    """
    The value, and the doubts, such as `duplicate field "spec.a"`.

    In built-in objects (`is_typed`), objects under equal keys are merged, because Go reads them into the same memory.

    Raises `NotJson`, `OutOfRange`, and `RecursionError` for what is nested too deeply.
    """
    text = data.decode("utf-8", "replace")
    has_twins = False

    def make(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        nonlocal has_twins
        made = dict(pairs)
        has_twins = has_twins or len(made) < len(pairs)
        return made

    try:
        value = _decode(text, make)
    except json.JSONDecodeError as error:
        raise NotJson(_complaint(text, error.msg, error.pos)) from None
    if not has_twins:
        return value, ()
    doubts: dict[str, None] = {}
    # Only a second reading knows where they stand.
    value = _walk(_decode(text, _Pairs), "", doubts, is_typed)
    return value, tuple(doubts)[:_MOST_DOUBTS]


class _Pairs(list[tuple[str, Any]]):
    """An object with all of its keys."""


def _decode(text: str, hook: Any) -> Any:
    # A function for each number would take as long as all the rest.
    whole = _whole if _ENDLESS.search(text) else None
    return json.loads(text, object_pairs_hook=hook, parse_int=whole, parse_float=_fraction, parse_constant=_constant)


def _walk(value: Any, path: str, doubts: dict[str, None], is_typed: bool) -> Any:
    """The plain value. Doubts are added in the order of the text."""
    if isinstance(value, _Pairs):
        made: dict[str, Any] = {}
        for key, item in value:
            below = f"{path}.{key}" if path else key
            if key in made:
                doubts[f"duplicate field {errors.show(below)}"] = None
            before, made[key] = made.get(key), _walk(item, below, doubts, is_typed)
            if is_typed and isinstance(before, dict) and isinstance(made[key], dict):
                made[key] = _merged(before, made[key])
        return made
    if isinstance(value, list):
        return [_walk(item, f"{path}[{index}]", doubts, is_typed) for index, item in enumerate(value)]
    return value


def _merged(first: dict[str, Any], second: dict[str, Any]) -> dict[str, Any]:
    inner = {
        key: _merged(first[key], item)
        for key, item in second.items()
        if isinstance(item, dict) and isinstance(first.get(key), dict)
    }
    return {**first, **second, **inner}


def _whole(text: str) -> int:
    return int(text) if len(text) <= _MOST_DIGITS else _out_of_range(text)


def _fraction(text: str) -> float:
    number = float(text)
    return number if math.isfinite(number) else _out_of_range(text)


def _out_of_range(text: str) -> NoReturn:
    raise OutOfRange(f"json: cannot unmarshal number {text} into Go value of type float64")


def _constant(name: str) -> NoReturn:
    where = "in numeric literal" if name.startswith("-") else "looking for beginning of value"
    raise NotJson(f"invalid character '{name.lstrip('-')[0]}' {where}")


def _complaint(text: str, problem: str, position: int) -> str:
    """What a real server says of a mistake that Python's reader has found here."""
    if problem.startswith("Illegal trailing comma"):
        position = len(text) - len(text[position + 1 :].lstrip())
    if "escape" in problem:
        position += 1  # of what follows the backslash
    if position >= len(text) or problem.startswith("Unterminated"):
        return "unexpected end of JSON input"
    if problem == "Expecting value":
        for literal in _LITERALS:
            if text[position] == literal[0]:
                return _broken_literal(text[position:], literal)
    character = {"'": r"'\''", '"': "'\"'"}.get(text[position], f"'{errors.show(text[position])[1:-1]}'")
    return f"invalid character {character} {_place(text, problem, position)}"


def _broken_literal(rest: str, literal: str) -> str:
    same = next((index for index, letter in enumerate(literal) if rest[index : index + 1] != letter), len(literal))
    if same >= len(rest):
        return "unexpected end of JSON input"
    return f"invalid character '{rest[same]}' in literal {literal} (expecting '{literal[same]}')"


def _place(text: str, problem: str, position: int) -> str:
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
    """Whether an object is open at the end of a text, and not a list."""
    still_open: list[str] = []
    for token in _TOKEN.findall(text):
        if token in "{[":
            still_open.append(token)
        elif token in "}]":
            still_open.pop()
    return still_open[-1] == "{"
