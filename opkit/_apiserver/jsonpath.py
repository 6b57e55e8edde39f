"""
Evaluate the JSONPath dialect of Kubernetes, for printer columns and scale paths.

    .spec.items[0].name    .spec.items[1:].name    .metadata.labels['app']    .spec..name
    .status.conditions[?(@.type=="Ready")].status    .spec.ports[?(@.port>=1024)].name

Libraries implement RFC 9535, which gives other results. In Kubernetes, a dot separates names even inside brackets, and
comparing values of different types or indexing out of range makes the whole path find nothing.
"""

import contextlib
import decimal
import functools
import json
import operator
import re
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any

_Step = Callable[[list[Any]], Iterable[Any]]

_NAME = r"(?:\\.|[^\s.,\[\]$@{}\\])*+"
_STRING = r""" "(?:\\.|[^"\\\n])*+" | '(?:\\.|[^'\\\n])*+' """
_TOKEN = re.compile(
    rf"""[ @$]+
      | \[\?\((?P<filter>(?:{_STRING}|[^)"'\n])*+)\)\]
      | \[(?P<brackets>[^\]\n]*+)\]
      | (?P<descend>\.\.(?!\.\.))(?P<below>\w{_NAME})?
      | \.(?!\.)(?P<name>{_NAME})
      | (?P<string>{_STRING})
      | (?P<number>[-+0-9][0-9.]*+)
      | (?P<word>\w{_NAME})
    """,
    re.VERBOSE,
)
_COMPARISON = re.compile(r"([^!<>=]+)([!<>=]+)(.+)")
_SLICE = re.compile(r"(-?[0-9]+)?(:(-?[0-9]+)?(?::(-?[0-9]+)?)?)?")
_OPERATORS = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
# Repeated unions and descents multiply their results.
_MAX_VALUES = 100_000


class _MismatchError(Exception):
    """Signal that a JSONPath can't be evaluated on a document, for example because an index is out of range."""


def find(document: Any, path: str, *, nulls: bool = False) -> list[Any]:
    """Return the values that a JSONPath selects, including nulls only with `nulls`. An invalid path selects nothing."""
    try:
        values = _evaluate(_parse(path), [document])
    except ValueError, _MismatchError:
        return []
    return [value for value in values if nulls or value is not None]


def is_valid(path: str) -> bool:
    try:
        _parse(path)
    except ValueError:
        return False
    return True


def show(value: Any) -> str:
    """Format a non-string value as kube-apiserver does in a printer column of type `string`."""
    if isinstance(value, float):
        digits = decimal.Decimal(repr(value)).normalize(decimal.Context(prec=17))
        if _type(value) is int or -4 <= digits.adjusted() < 6:
            return f"{digits:f}"
        return f"{value:.{len(digits.as_tuple().digits) - 1}e}"
    text = json.dumps(value, separators=(",", ":"), sort_keys=True, ensure_ascii=False)
    return re.sub("[<>&\u2028\u2029]", lambda found: f"\\u{ord(found[0]):04x}", text)


def names(path: str) -> list[str]:
    """Split a simple JSONPath such as `.spec.replicas` into its field names."""
    return [part.replace("\0", ".") for part in path.replace("\\.", "\0").lstrip(".").split(".")]


def _evaluate(steps: Iterable[_Step], values: list[Any]) -> list[Any]:
    for step in steps:
        values = list(islice(step(values), _MAX_VALUES + 1))
        if len(values) > _MAX_VALUES:
            raise _MismatchError
    return values


@functools.lru_cache(maxsize=256)
def _parse(path: str) -> tuple[_Step, ...]:
    """Compile a JSONPath to a sequence of evaluation functions. Raises `ValueError` if it is invalid."""
    steps: list[_Step] = []
    position = 0
    while position < len(path):
        if (token := _TOKEN.match(path, position)) is None:
            raise ValueError(f"invalid JSONPath at position {position}")
        steps += _steps(token)
        position = token.end()
    return tuple(steps)


def _steps(token: re.Match[str]) -> Iterator[_Step]:
    if token["descend"]:
        yield _descend
    if (name := token["below"] or token["name"]) is not None:
        yield _children if name == "*" else functools.partial(_field, name.replace("\\", ""))
    elif token["filter"] is not None:
        parts = _COMPARISON.fullmatch(token["filter"])
        left, sign, right = parts.groups() if parts else (token["filter"], "", "")
        yield functools.partial(_filter, _parse(left), sign, _parse(right))
    elif token["brackets"] is not None:
        yield functools.partial(_union, [_subscript(part.strip(" ")) for part in token["brackets"].split(",")])
    elif token["string"]:
        text = token["string"][1:-1].encode("latin-1", "backslashreplace")
        if re.search(rb"""\\[^abfnrtvxuU0-3\\'"]""", text.replace(b"\\\\", b"")):
            raise ValueError("invalid escape sequence")
        yield functools.partial(_constant, text.decode("unicode_escape"))
    elif number := token["number"]:
        yield functools.partial(_constant, _FloatLiteral(number) if "." in number else int(number))
    elif word := token["word"]:
        yield functools.partial(_constant, word == "true") if word in ("true", "false") else _mismatch


def _subscript(text: str) -> tuple[_Step, ...]:
    if key := re.fullmatch(r"'([^']*)'", text):
        return _parse(f".{key[1]}")
    if (found := _SLICE.fullmatch(":" if text == "*" else text)) is None:
        raise ValueError("invalid array index")
    start = int(found[1] or 0)
    if not found[2]:
        return (functools.partial(_slice, start, start + 1 or None, 1),)
    return (functools.partial(_slice, start, int(found[3]) if found[3] else None, int(found[4] or 1)),)


class _FloatLiteral(float):
    """
    Mark a JSONPath number that is written with a decimal point, because Go does not compare `80.0` with an integer.
    """


def _type(value: Any) -> type:
    """Return a value's type in Go's JSONPath comparisons, where a stored float such as 80.0 is an integer."""
    if type(value) is float and value.is_integer() and abs(value) < 2**63:
        return int
    return float if isinstance(value, float) else type(value)


def _mismatch(values: list[Any]) -> list[Any]:
    raise _MismatchError


def _constant(constant: Any, values: list[Any]) -> list[Any]:
    return [constant] * len(values)


def _field(name: str, values: list[Any]) -> list[Any]:
    return [value[name] for value in values if isinstance(value, dict) and name in value]


def _children(values: list[Any]) -> Iterator[Any]:
    for value in values:
        if isinstance(value, (dict, list)):
            yield from value.values() if isinstance(value, dict) else value


def _descend(values: list[Any]) -> Iterator[Any]:
    stack = values[::-1]
    while stack:
        value = stack.pop()
        if value and isinstance(value, (dict, list, str)):
            yield value
            stack += reversed(list(_children([value])))


def _union(branches: list[tuple[_Step, ...]], values: list[Any]) -> Iterator[Any]:
    for branch in branches:
        yield from _evaluate(branch, values)


def _slice(start: int, stop: int | None, stride: int, values: list[Any]) -> Iterator[Any]:
    for value in values:
        if value is None:
            continue
        if not isinstance(value, list):
            raise _MismatchError
        first = start + len(value) if start < 0 else start
        end = len(value) if stop is None else stop + len(value) if stop < 0 else stop
        if first == end:
            return  # Kubernetes skips the remaining lists too
        if not 0 <= first < end <= len(value) or stride <= 0:
            raise _MismatchError
        yield from value[first:end:stride]


def _filter(left: tuple[_Step, ...], sign: str, right: tuple[_Step, ...], values: list[Any]) -> Iterator[Any]:
    if not all(isinstance(value, list) for value in values):
        raise _MismatchError
    for item in _children(values):
        if not sign:
            with contextlib.suppress(_MismatchError):
                yield from [item] if _evaluate(left, [item]) else []
        elif (ones := _operand(left, item)) and (others := _operand(right, item)) and _compare(*ones, sign, *others):
            yield item


def _operand(steps: tuple[_Step, ...], item: Any) -> tuple[Any] | None:
    found = _evaluate(steps, [item])
    if len(found) > 1:
        raise _MismatchError
    return (found[0],) if found else None


def _compare(one: Any, sign: str, other: Any) -> bool:
    comparable = (str, int, float, bool) if sign in ("==", "!=") else (str, int, float)
    if sign not in _OPERATORS or _type(one) is not _type(other) or _type(one) not in comparable:
        raise _MismatchError
    return bool(_OPERATORS[sign](one, other))
