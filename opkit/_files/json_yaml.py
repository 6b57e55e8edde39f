"""
Parse JSON and YAML into JSON values, as kubectl does.

Where YAML parsers differ, this one follows kubectl: `=`, `22:22` and dates are strings, `yes` and `y` are booleans,
`017` and `0o17` are octal, `1.0` is an integer, and keys are strings. Unknown tags are rejected.
"""

import base64
import itertools
import json
import math
import re
import sys
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any, NoReturn

import yaml

from opkit._files import limits

_Loader: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)

_TAG = "tag:yaml.org,2002:"
_CONSTANTS: dict[str, Any] = {
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "on", "On", "ON", "true", "True", "TRUE"), True),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "off", "Off", "OFF", "false", "False", "FALSE"), False),
    **dict.fromkeys(("", "~", "null", "Null", "NULL"), None),
    **dict.fromkeys((".inf", ".Inf", ".INF", "+.inf", "+.Inf", "+.INF"), math.inf),
    **dict.fromkeys(("-.inf", "-.Inf", "-.INF"), -math.inf),
    **dict.fromkeys((".nan", ".NaN", ".NAN"), math.nan),
}
_INTEGER = re.compile(r"(?P<sign>[-+]?)(?:0(?P<base>[xXbBoO]?)(?P<digits>[0-9a-fA-F]+)|(?P<plain>0|[1-9][0-9]*))")
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
_BASES = {"x": 16, "b": 2, "o": 8, "": 8}

# Longer numbers overflow a float, and are slow to convert.
_LONGEST = 400

# The int64 range, in which the server keeps a number as an integer.
_WHOLE = range(-(2**63), 2**63)

_SPACE = re.compile(r"[\s\ufeff]*")
# Concatenated files keep their byte order marks.
_MARK_AFTER_SEPARATOR = re.compile(r"^(?:\ufeff(?=---)|(---.*\n)\ufeff)", re.MULTILINE)


class _Error(yaml.MarkedYAMLError):
    """Report a YAML error by line number, and quote no value, tag or anchor, which may be a password."""


def load_all(text: str, *, allow_duplicate_keys: bool = False, unique_keys: Collection[str] = ()) -> list[Any]:
    """
    Return all documents of a YAML or JSON file. Raises `yaml.YAMLError`, `LimitError` or another `ValueError`.

    `allow_duplicate_keys` does not apply to the `unique_keys` at the top level of a YAML document.
    """
    # Many times faster, which matters for long lists and large CRDs.
    if (found := _as_json(text)) is not None:
        return found
    if "\ufeff" in text:
        text = _MARK_AFTER_SEPARATOR.sub(r"\1", text)
    duplicates: list[str] | None = [] if allow_duplicate_keys else None
    try:
        return list(_Reader(text, aliases=True, duplicates=duplicates, unique_keys=unique_keys).documents())
    except yaml.scanner.ScannerError, yaml.parser.ParserError:
        if re.match(r'\s*{\s*"', text) and "\n---" not in text:
            json.loads(text)  # its error points at the mistake, which YAML may read past
        raise


def load(text: str | bytes) -> tuple[Any, list[str]]:
    """
    Return the only document of a request body, which may have no aliases, and a warning for each duplicate key.

    Raises `yaml.YAMLError`, `LimitError` or another `ValueError`.
    """
    duplicates: list[str] = []
    documents = list(_Reader(text, aliases=False, duplicates=duplicates).documents())
    if len(documents) > 1:
        raise yaml.YAMLError("expected a single document")
    return documents[0] if documents else None, duplicates


def first_line(text: str | bytes, number: int) -> int | None:
    """Return the line at which a document's content starts, counting both from 1, or `None` if the text is not YAML."""
    events: Iterator[Any] = yaml.parse(text, Loader=_Loader)
    pairs = itertools.pairwise(events)
    lines = (event.start_mark.line + 1 for before, event in pairs if isinstance(before, yaml.DocumentStartEvent))
    try:
        return next(itertools.islice(lines, number - 1, None), None)
    except yaml.YAMLError:
        return None  # such as concatenated JSON


def describe(error: yaml.MarkedYAMLError) -> str:
    """Return the cause of a YAML error and its fix, without quoting any of the input."""
    if isinstance(error, _Error):
        return str(error.problem)
    words = " ".join(f"{error.context or ''} {error.problem or ''}".split())
    if _Loader is yaml.SafeLoader:  # unlike libyaml, it quotes what it found
        words = re.sub(r"""(found|got|character|handle|codec can't)\b[^'"]*['"].*""", r"\1 ...", words)
    return f"{words}; check the indentation (spaces, not tabs), quotes and brackets there"


def _as_json(text: str) -> list[Any] | None:
    """Return the documents of concatenated JSON, or None if the text may be YAML."""
    decoder = json.JSONDecoder(parse_int=_of_integer, parse_float=_of_float, parse_constant=_no_number)
    documents: list[Any] = []
    position = _skip_space(text, 0)
    while text.startswith("{", position):
        try:
            document, position = decoder.raw_decode(text, position)
        except RecursionError:
            raise limits.too_deep() from None
        except ValueError as error:
            if documents and isinstance(error, json.JSONDecodeError):
                raise
            return None  # YAML in braces
        limits.check_depth(document)
        documents.append(document)
        position = _skip_space(text, position)
    return documents if position == len(text) else None


def _skip_space(text: str, position: int) -> int:
    space = _SPACE.match(text, position)
    return space.end() if space else position


def _of_integer(text: str) -> int | float:
    return int(text) if len(text) <= _LONGEST and int(text) in _WHOLE else _of_float(text)


def _no_number(name: str) -> NoReturn:
    raise ValueError(f"{name} is not valid JSON")


class _Reader:
    """Build JSON values from parser events. Duplicate keys raise, unless `duplicates` collects them."""

    def __init__(
        self, text: str | bytes, *, aliases: bool, duplicates: list[str] | None, unique_keys: Collection[str] = ()
    ) -> None:
        self._events: Iterator[Any] = yaml.parse(text, Loader=_Loader)
        self._aliases = aliases
        self._duplicates = duplicates
        self._unique_keys = unique_keys
        self._anchors: dict[str, Any] = {}
        self._open: set[str] = set()
        self._depth = 0
        self._alias_values = 0
        self._alias_bytes = 0

    def documents(self) -> Iterator[Any]:
        try:
            for event in self._events:
                if isinstance(event, yaml.DocumentStartEvent):
                    self._anchors.clear()
                    yield self._value(next(self._events))
        except yaml.MarkedYAMLError as error:
            # libyaml scans ahead, and may reach its own, higher limit first.
            if "maximum nesting depth" in (error.problem or ""):
                raise limits.too_deep() from None
            raise

    def _value(self, event: Any) -> Any:
        if isinstance(event, yaml.AliasEvent):
            return self._alias(event)
        if event.anchor is not None:
            self._open.add(event.anchor)
        value = self._made(event)
        if event.anchor is not None:
            self._open.discard(event.anchor)
            self._anchors[event.anchor] = value
        return value

    def _made(self, event: Any) -> Any:
        if isinstance(event, yaml.ScalarEvent):
            return _scalar(event, self._aliases)
        if self._depth >= limits.DEPTH:
            raise limits.too_deep()
        is_list = isinstance(event, yaml.SequenceStartEvent)
        _expect_tag(event, "seq" if is_list else "map")
        self._depth += 1
        value = list(self._items()) if is_list else self._mapping()
        self._depth -= 1
        return value

    def _items(self) -> Iterator[Any]:
        while not isinstance(event := next(self._events), yaml.SequenceEndEvent):
            yield self._value(event)

    def _mapping(self) -> dict[str, Any]:
        found: dict[str, Any] = {}
        own: set[str] = set()
        while not isinstance(event := next(self._events), yaml.MappingEndEvent):
            if _is_merge(event):
                for mapping in reversed(_mappings(self._value(next(self._events)), event)):
                    found.update(mapping)  # later ones win, merged or not, as in kubectl
                continue
            key = _key(self._value(event), event)
            if key in own and (self._duplicates is None or (self._depth == 1 and key in self._unique_keys)):
                raise _error(event, "this key appears twice; remove one, or separate the objects with ---")
            event = next(self._events)
            found[key] = self._value(event)
            if key in own and self._duplicates is not None:
                self._duplicates.append(f"line {event.start_mark.line + 1}: key {json.dumps(key)} already set in map")
            own.add(key)
        return found

    def _alias(self, event: Any) -> Any:
        if not self._aliases:
            raise _error(event, "aliases are not supported")
        if event.anchor in self._open:
            raise _error(event, "the value of the anchor contains itself; remove the alias")
        if event.anchor not in self._anchors:
            raise _error(event, "the alias has no anchor; quote a value that starts with *")
        return self._copied(self._anchors[event.anchor], self._depth)

    def _copied(self, value: Any, depth: int) -> Any:
        self._alias_values += 1
        if self._alias_values > limits.ALIAS_VALUES:
            raise _alias_limit_error(f"{limits.ALIAS_VALUES:,} values")
        if not isinstance(value, (dict, list)):
            return self._counted(value) if isinstance(value, str) else value
        if depth >= limits.DEPTH:
            raise limits.too_deep()
        if isinstance(value, dict):
            return {self._counted(key): self._copied(item, depth + 1) for key, item in value.items()}
        return [self._copied(item, depth + 1) for item in value]

    def _counted(self, text: str) -> str:
        self._alias_bytes += len(text.encode())
        if self._alias_bytes > limits.ALIAS_BYTES:
            raise _alias_limit_error(f"{limits.ALIAS_BYTES // limits.MIB} MiB")
        return text


def _alias_limit_error(limit: str) -> limits.LimitError:
    return limits.LimitError(f"aliases expand to too much: the limit is {limit}; use fewer aliases, or split the file")


def _is_merge(event: Any) -> bool:
    if not isinstance(event, yaml.ScalarEvent) or event.value != "<<":
        return False
    return event.tag == f"{_TAG}merge" or (event.tag is None and event.implicit[0])


def _mappings(value: Any, event: Any) -> list[Mapping[str, Any]]:
    found = value if isinstance(value, list) else [value]
    if not all(isinstance(one, dict) for one in found):
        raise _error(event, "`<<` takes a mapping, or a list of mappings")
    return found


def _key(value: Any, event: Any) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if value is None or isinstance(value, (list, dict)):
        raise _error(event, f"{'null' if value is None else 'a list or mapping'} can't be a key; quote it")
    return value if isinstance(value, str) else str(value)


def _scalar(event: Any, binary: bool) -> Any:
    text: str = event.value
    if event.tag is None:
        # Only plain scalars are resolved. Quoted scalars, block scalars and a lone `!` are strings.
        return _checked(_plain(text), event) if event.implicit[0] else text
    tag = event.tag.removeprefix(_TAG) if event.tag.startswith(_TAG) else None
    if event.tag == "!" or tag in ("str", "timestamp"):
        return text
    if tag == "binary" and binary:
        try:
            return base64.b64decode("".join(text.split()), validate=True).decode("utf-8", "replace")
        except ValueError:
            raise _error(event, "the value of !!binary is not base64; encode it, or remove the tag") from None
    fits: Callable[[Any], bool] | None = _TAGGED.get(tag or "")
    if fits is None:
        raise _error(event, "the tag is unknown; quote a value that starts with !")
    value = _plain(text)
    if not fits(value) or (tag == "int" and _integer(text.replace("_", "")) is None):
        raise _error(event, f"the value is not a valid {tag}; correct it, or remove the tag")
    return _checked(value, event)


_TAGGED: dict[str, Callable[[Any], bool]] = {
    "bool": lambda value: isinstance(value, bool),
    "null": lambda value: value is None,
    "int": lambda value: isinstance(value, (int, float)) and not isinstance(value, bool),
    "float": lambda value: isinstance(value, (int, float)) and not isinstance(value, bool),
}


def _plain(text: str) -> Any:
    """Convert an unquoted YAML scalar to a boolean, null, number or string, as kubectl does."""
    if text in _CONSTANTS:
        return _CONSTANTS[text]
    if text[0] not in "+-.0123456789" or len(text) > _LONGEST:
        return text
    digits = text.replace("_", "")
    if text[0] != "." and (number := _integer(digits)) is not None:
        if number in _WHOLE:
            return number
        return float(number) if abs(number) <= sys.float_info.max else text
    if _FLOAT.fullmatch(digits) and math.isfinite(fraction := float(digits)):
        return _int_if_integral(fraction)
    return text


def _integer(text: str) -> int | None:
    """Parse an integer in C or Go notation, or return `None`."""
    found = _INTEGER.fullmatch(text)
    if found is None:
        return None
    sign = -1 if found["sign"] == "-" else 1
    if found["plain"] is not None:
        return sign * int(found["plain"])
    try:
        return sign * int(found["digits"], _BASES[found["base"].lower()])
    except ValueError:
        return None  # `08` and `0b2`


def _of_float(text: str) -> int | float:
    number = float(text)
    if not math.isfinite(number):
        raise ValueError(f"{text} is out of range")
    return _int_if_integral(number)


def _int_if_integral(number: float) -> int | float:
    """Convert an integral float to `int`, because JSON does not distinguish `1.0` from `1`."""
    return int(number) if number.is_integer() and int(number) in _WHOLE else number


def _checked(value: Any, event: Any) -> Any:
    if isinstance(value, float) and not math.isfinite(value):
        raise _error(event, "infinity or NaN is not a JSON number; quote the value")
    return value


def _expect_tag(event: Any, kind: str) -> None:
    if event.tag not in (None, "!", f"{_TAG}{kind}"):
        raise _error(event, "the tag is unknown; quote a value that starts with !")


def _error(event: Any, problem: str) -> _Error:
    return _Error(problem=problem, problem_mark=event.start_mark)
