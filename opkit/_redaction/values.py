"""Find known values in a text, and replace them, in linear time."""

import functools
import json
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

REDACTED = "<redacted>"

# Shorter values would match ordinary words and numbers.
_SHORTEST = 4
# Shorter values match only as whole words.
_DISTINCTIVE = 8
# Longer values are searched for in pieces, which bounds the work and also finds truncated ones.
_PIECE = 16

_REST_OF_WORD = re.compile(rf"[^\s'\",]{{0,{_PIECE}}}")


def leaves(root: Any) -> Iterator[str]:
    """Yield the strings, bytes and numbers in nested containers and models, as text."""
    pending = [root]
    visited: dict[int, Any] = {}
    while pending:
        node = pending.pop()
        if isinstance(node, bytes | bytearray):
            yield from (node.decode(errors="replace"), repr(bytes(node))[2:-1])
        elif isinstance(node, str | int | float) and not isinstance(node, bool):
            yield str(node)
        elif id(node) not in visited:
            visited[id(node)] = node
            pending += _members(node)


def _members(node: Any) -> Iterable[Any]:
    if isinstance(node, Mapping):
        return node.values()
    if isinstance(node, list | tuple | set | frozenset):
        return node
    if type(node).__name__ == "ArgsKwargs":  # pydantic's input for a dataclass or a function
        return node.args, node.kwargs
    is_model = any(hasattr(type(node), name) for name in ("model_fields", "__dataclass_fields__", "get_secret_value"))
    return getattr(node, "__dict__", {}).values() if is_model else ()


def values_in(text: str, values: Iterable[str]) -> set[str]:
    """Return the values that a text repeats."""
    distinct = frozenset(values)
    found = {text[start:end] for start, end in _matches(text, distinct)}
    return {value for value in distinct if found and not found.isdisjoint(_pieces(value))}


def without_values(text: str, values: Iterable[str]) -> str:
    """Replace values in a text, also if they are escaped or truncated."""
    parts: list[str] = []
    position = 0
    for start, end in _matches(text, frozenset(values)):
        if start > position or not parts:
            parts += (text[position:start], REDACTED)
        # A truncated value ends within its next piece.
        rest = _REST_OF_WORD.match(text, end) if end - start == _PIECE else None
        position = max(position, rest.end() if rest else end)
    return "".join(parts) + text[position:]


def _pieces(value: str) -> set[str]:
    quoted = (repr(value), json.dumps(value), json.dumps(value, ensure_ascii=False))
    forms = {value, repr(f'"{value}')[2:-1], *(form[1:-1] for form in quoted)}
    forms |= {repr(form)[1:-1] for form in forms}  # the `repr` of an error escapes its message again
    lines = {line.strip() for form in forms for line in form.splitlines()}
    return {
        line[start : start + _PIECE]
        for line in lines
        if len(line) >= _SHORTEST
        for start in (*range(0, len(line) - _PIECE, _PIECE), max(0, len(line) - _PIECE))
    }


@functools.lru_cache(maxsize=4)
def _index(values: frozenset[str]) -> tuple[set[str], dict[str, set[int]]]:
    """Return the pieces of some values, and their lengths by their first characters."""
    pieces = {piece for value in values for piece in _pieces(value)}
    lengths: dict[str, set[int]] = {}
    for piece in pieces:
        lengths.setdefault(piece[:_SHORTEST], set()).add(len(piece))
    return pieces, lengths


def _matches(text: str, values: frozenset[str]) -> Iterator[tuple[int, int]]:
    """Yield the start and end of each occurrence of a value's piece, from left to right."""
    pieces, lengths = _index(values)
    for start in range(len(text) if pieces else 0):
        for length in lengths.get(text[start : start + _SHORTEST], ()):
            end = start + length
            is_in_word = text[start - 1 : start].isalpha() or text[end : end + 1].isalpha()
            if text[start:end] in pieces and (length >= _DISTINCTIVE or not is_in_word):
                yield start, end
