"""
Whether a value is what a schema asks for: types, bounds, patterns, formats, alternatives.

Takes a schema and values; gives causes in the words of a real server. Never changes a value, and never drops one:
`structure` does that before.

Each verdict comes with a score, which counts what was right: if all of several alternatives fail, a server reports the
causes of the one that fits best. On an update, a value that has not changed may stay as wrong as it is.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.errors import Cause, bad_type, bad_value, required, unsupported_value
from opkit._apiserver.schemas import formats, numbers, patterns
from opkit._core.api.body import Raw

Verdict = tuple[list[Cause], int]

NOTHING: Any = object()
"""Stands for an old value where there is none; `None` is a value."""

# What a value is called, and the format that it has by itself.
_TYPES: Mapping[type, tuple[str, str]] = {
    dict: ("object", ""),
    list: ("array", ""),
    str: ("string", ""),
    bool: ("boolean", ""),
    int: ("integer", "int64"),
    float: ("number", "float64"),
}
_PLAIN = {"string": str, "integer": int, "boolean": bool}
# What a value of each type scores that is only asked for its type.
_PLAIN_SCORE = {str: 7, int: 8, bool: 6}
_ANNOTATIONS = frozenset({"type", "description", "default", "title", "example", "externalDocs", "nullable"})


def whole_object(path: str, message: str) -> Cause:
    """A cause that names no field of its own: it is about several of them."""
    return Cause("FieldValueInvalid", "<nil>", f'Invalid value: "": {errors.show(path)} {message}')


class Checks:
    """
    The checks of one place in a schema. Those of the places below are made when a value first reaches them.

    With `any_format`, as for defaults, a format also counts where it does not fit the type, or is none.
    """

    def __init__(self, schema: Raw, *, any_format: bool = False) -> None:
        self._schema = schema
        self._any_format = any_format
        kind = schema.get("type")
        types = ("integer", "string") if schema.get("x-kubernetes-int-or-string") else (kind,) if kind else ()
        self._types: tuple[str, ...] = types
        format = schema.get("format") or ""
        self._format = format if any_format else _supported_format(format, types)
        self._enum: list[Any] = schema.get("enum") or []
        self._required: list[str] = schema.get("required") or []
        self._map_keys = (schema.get("x-kubernetes-list-map-keys") or ()) if _is_map_list(schema) else ()
        self._properties: dict[str, Raw] = schema.get("properties") or {}
        self._below: dict[Any, Checks] = {}
        self._additional = schema.get("additionalProperties")
        self._has_alternatives = any(schema.get(word) not in (None, []) for word in ("anyOf", "oneOf", "allOf", "not"))
        self.plain = _PLAIN.get(kind or "") if schema.keys() <= _ANNOTATIONS else None
        """The Python type of values that need no look, where nothing but a type is asked for."""

    def judge(self, value: Any, path: str, old: Any = NOTHING) -> Verdict:
        """What is wrong with a value, and how much is right."""
        if value is None:
            return self._judge_null(path)
        word, width = _TYPES[type(value)]
        causes: list[Cause] = []
        score = 1
        if self._types or self._format:
            problem = self._type_problem(value, word, width, path)
            causes += [] if problem is None else [problem]
            score += 1 if problem is not None else 2
        score += 2
        if self._has_alternatives:
            score += self._judge_alternatives(value, path, causes)
        if word in ("object", "array"):
            judge = self._judge_object if word == "object" else self._judge_list
            score += 1 + judge(value, path, old, causes)
        elif word == "string":
            score += 1
            self._check_text(value, path, causes)
        elif word != "boolean":
            score += 2
            _add(causes, numbers.causes(value, self._schema, self._types, self._format, path))
        if self._enum and not any(_is_enumerated(value, item) for item in self._enum):
            _add(causes, [unsupported_value(path, value, self._enum)])
        return causes, score + 1

    def is_unchanged(self, old: Any, new: Any) -> bool:
        """
        Whether a value is what it was, as far as a server can tell: it can't compare fields that have no schema.
        """
        if isinstance(old, dict) and isinstance(new, dict):
            return old.keys() == new.keys() and all(
                (below := self._property(key)) is not None and below.is_unchanged(old[key], item)
                for key, item in new.items()
            )
        if self._map_keys and isinstance(old, list) and isinstance(new, list):
            before = self._items_by_key(old)
            below = self._at(("items",), self._schema["items"])
            return len(old) == len(new) and all(
                isinstance(item, dict)
                and self._key(item) in before
                and below.is_unchanged(before[self._key(item)], item)
                for item in new
            )
        return same(old, new)

    def _judge_null(self, path: str) -> Verdict:
        causes: list[Cause] = []
        if self._types and not self._schema.get("nullable"):
            causes.append(bad_type(path, "null", f'{path} in body must be of type {",".join(self._types)}: "null"'))
        if self._enum:
            causes.append(unsupported_value(path, None, self._enum))
        return causes, int(not causes)

    def _type_problem(self, value: Any, word: str, width: str, path: str) -> Cause | None:
        types = self._types
        is_whole = word == "number" and numbers.is_whole(value) and "integer" in types
        is_right = word in types or is_whole or (word == "integer" and "number" in types)
        if self._format and word not in ("string", "array") and not is_right and width != self._format:
            return _wrong_type(path, self._format, width)
        # A server leaves the type of what has a format to the format, which looks at texts only.
        if self._format and word in ("string", "array") and "number" not in types and "integer" not in types:
            return None
        return None if is_right else _wrong_type(path, ",".join(types), word)

    def _check_text(self, value: str, path: str, causes: list[Cause]) -> None:
        schema = self._schema
        # Lengths count characters; only the first thing that is wrong is told.
        if (most := schema.get("maxLength")) is not None and len(value) > most:
            causes.append(errors.too_long(path, most))
        elif (least := schema.get("minLength")) is not None and len(value) < least:
            causes.append(bad_value(path, value, f"{path} in body should be at least {least} chars long"))
        elif (pattern := schema.get("pattern")) and not patterns.matches(pattern, value):
            causes.append(bad_value(path, value, f"{path} in body should match '{pattern}'"))
        if self._format and not formats.has_format(self._format, value):
            causes.append(bad_type(path, value, f"{path} in body must be of type {self._format}: {errors.show(value)}"))

    def _judge_object(self, value: Raw, path: str, old: Any, causes: list[Cause]) -> int:
        schema, score = self._schema, 0
        count = len(value)
        if (least := schema.get("minProperties")) is not None and count < least:
            causes.append(bad_value(path, count, f"{path} in body should have at least {least} properties"))
        if (most := schema.get("maxProperties")) is not None and count > most:
            causes.append(errors.too_many(path, count, most))
        previous = old if isinstance(old, dict) else {}
        inner: list[Cause] = []
        for key, item in value.items():
            below = self._property(key)
            if below is None:
                if self._additional is False:
                    inner.append(bad_value(path, key, f"{path}.{key} in body is a forbidden property"))
            elif type(item) is below.plain:
                score += _PLAIN_SCORE[type(item)]
            else:
                place = f"{path}.{key}" if path or key not in self._properties else key
                score += _descend(below, item, place, previous.get(key, NOTHING), inner)
        inner += [required(f"{path}.{name}" if path else name) for name in self._required if name not in value]
        _add(causes, inner)
        return score

    def _property(self, name: str) -> Checks | None:
        if (known := self._below.get(name)) is not None:
            return known
        if (schema := self._properties.get(name)) is not None:
            return self._at(name, schema)
        return self._at(("additionalProperties",), self._additional) if isinstance(self._additional, dict) else None

    def _at(self, place: Any, schema: Raw) -> Checks:
        """The checks below: a property's by its name, all others by a tuple."""
        known = self._below.get(place)
        if known is None:
            known = self._below[place] = Checks(schema, any_format=self._any_format)
        return known

    def _judge_list(self, value: list[Any], path: str, old: Any, causes: list[Cause]) -> int:
        schema, score = self._schema, 1
        if isinstance(schema.get("items"), dict):
            below = self._at(("items",), schema["items"])
            previous = self._items_by_key(old)
            inner: list[Cause] = []
            for index, item in enumerate(value):
                if type(item) is below.plain:
                    score += _PLAIN_SCORE[type(item)]
                else:
                    before = previous.get(self._key(item), NOTHING) if previous else NOTHING
                    score += _descend(below, item, f"{path}[{index}]", before, inner)
            _add(causes, inner)
        count = len(value)
        if (least := schema.get("minItems")) is not None and count < least:
            causes.append(bad_value(path, count, f"{path} in body should have at least {least} items"))
        if (most := schema.get("maxItems")) is not None and count > most:
            causes.append(errors.too_many(path, count, most))
        return score

    def _items_by_key(self, old: Any) -> dict[str, Any]:
        """The items of an old list, by which new ones find their former state. Only lists with keys allow that."""
        if not self._map_keys or not isinstance(old, list):
            return {}
        return {self._key(item): item for item in old}

    def _key(self, item: Any) -> str:
        return errors.show([item.get(name) for name in self._map_keys] if isinstance(item, dict) else item)

    def _judge_alternatives(self, value: Any, path: str, causes: list[Cause]) -> int:
        """Alternatives judge a value as a whole, so nothing below is excused for being old."""
        score = 0
        for word, judge in (("anyOf", _judge_any), ("oneOf", _judge_one), ("allOf", _judge_all)):
            if parts := self._schema.get(word):
                checks = [self._at((word, index), part) for index, part in enumerate(parts)]
                found, right = judge([part.judge(value, path) for part in checks], path)
                _add(causes, found)
                score += right
        refused = self._schema.get("not")
        if refused is not None and not self._at(("not",), refused).judge(value, path)[0]:
            _add(causes, [whole_object(path, "must not validate the schema (not)")])
        return score


def _judge_any(verdicts: list[Verdict], path: str) -> Verdict:
    for causes, score in verdicts:
        if not causes:
            return [], score
    best, score = max(verdicts, key=lambda verdict: verdict[1])
    return [whole_object(path, "must validate at least one schema (anyOf)"), *best], score


def _judge_one(verdicts: list[Verdict], path: str) -> Verdict:
    right = [score for causes, score in verdicts if not causes]
    if len(right) == 1:
        return [], right[0]
    message = "must validate one and only one schema (oneOf). "
    if right:
        return [whole_object(path, f"{message}Found {len(right)} valid alternatives")], 0
    best, score = max(verdicts, key=lambda verdict: verdict[1])
    return [whole_object(path, f"{message}Found none valid"), *best], score


def _judge_all(verdicts: list[Verdict], path: str) -> Verdict:
    causes = [cause for found, _ in verdicts for cause in found]
    if causes:
        end = "" if any(not found for found, _ in verdicts) else ". None validated"
        causes.append(whole_object(path, f"must validate all the schemas (allOf){end}"))
    return causes, sum(score for _, score in verdicts)


def _descend(below: Checks, item: Any, path: str, old: Any, causes: list[Cause]) -> int:
    found, score = below.judge(item, path, old)
    # What was stored under an older schema may stay as it is. Otherwise nobody could change anything beside it.
    if found and (old is NOTHING or not below.is_unchanged(old, item)):
        causes += found
    return score


def same(one: Any, other: Any) -> bool:
    """Whether two values are the same JSON. In Python 1, 1.0 and true are equal, too."""
    return bool(one == other) and _have_same_types(one, other)


def _have_same_types(one: Any, other: Any) -> bool:
    """Of two values that are equal in Python."""
    if isinstance(one, dict):
        return all(_have_same_types(item, other[key]) for key, item in one.items())
    if isinstance(one, list):
        return all(map(_have_same_types, one, other))
    return isinstance(one, str) or one.__class__ is other.__class__


def _add(causes: list[Cause], found: list[Cause]) -> None:
    """Add causes that are not there yet: alternatives often find the same ones."""
    causes += [cause for cause in dict.fromkeys(found) if cause not in causes]


def _wrong_type(path: str, expected: str, actual: str) -> Cause:
    return bad_type(path, actual, f"{path} in body must be of type {expected}: {errors.show(actual)}")


def _supported_format(name: str, types: tuple[str, ...]) -> str:
    """A format that does not fit the type asks for nothing."""
    kind = types[0] if len(types) == 1 else ""
    if kind == "integer":
        return name if name in ("int32", "int64") else ""
    if kind == "number":
        return name if name in ("float", "double") else ""
    return name if kind in ("", "string") and formats.is_known(name) else ""


def _is_map_list(schema: Raw) -> bool:
    return schema.get("x-kubernetes-list-type") == "map"


def _is_enumerated(value: Any, item: Any) -> bool:
    if isinstance(value, float) and type(item) is int:
        # A server converts the value before it compares, which cuts off the fraction.
        return int(value) == item
    if isinstance(item, float) and type(value) is int:
        return value == item
    return type(value) is type(item) and same(value, item)
