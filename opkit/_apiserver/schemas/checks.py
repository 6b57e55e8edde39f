"""
Validate values against an OpenAPI schema, with the error messages of kube-apiserver.

Each result has a score that counts the passed checks: if all `anyOf` or `oneOf` branches fail, the errors of the branch
with the best score are reported. On update, unchanged values may stay invalid (validation ratcheting).
"""

from collections.abc import Mapping
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.errors import Cause, bad_type, bad_value, required, unsupported_value
from opkit._apiserver.schemas import formats, patterns
from opkit._core.api.body import Raw
from opkit._kubemodel.numbers import MAX_INT64, MAX_SAFE_INTEGER, MIN_INT64

ValidationResult = tuple[list[Cause], int]

NOTHING = sentinel("NOTHING")
"""The sentinel for "no previous value", which can't be `None` because null is a valid JSON value."""

# The OpenAPI type and implicit format of each Python type.
_TYPES: Mapping[type, tuple[str, str]] = {
    dict: ("object", ""),
    list: ("array", ""),
    str: ("string", ""),
    bool: ("boolean", ""),
    int: ("integer", "int64"),
    float: ("number", "float64"),
}
_PLAIN = {"string": str, "integer": int, "boolean": bool}
# The score of a value whose schema has only a type.
_PLAIN_SCORE = {str: 7, int: 8, bool: 6}
_ANNOTATIONS = frozenset({"type", "description", "default", "title", "example", "externalDocs", "nullable"})


_TOLERANCE = 1e-9


def object_level_error(path: str, message: str) -> Cause:
    """Return a validation error that kube-apiserver reports for the whole object instead of for one field."""
    return Cause("FieldValueInvalid", "<nil>", f'Invalid value: "": {errors.show(path)} {message}')


class SchemaValidator:
    """
    Validate values against one node of an OpenAPI schema. Validators for child nodes are created on first use.

    With `any_format`, which is set to validate a CRD's defaults, `format` applies even if it is unknown or does not
    suit the type.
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
        self._below: dict[Any, SchemaValidator] = {}
        self._additional = schema.get("additionalProperties")
        self._has_alternatives = any(schema.get(word) not in (None, []) for word in ("anyOf", "oneOf", "allOf", "not"))
        self.plain = _PLAIN.get(kind or "") if schema.keys() <= _ANNOTATIONS else None
        """
        For a schema that constrains only the type, the Python type whose values need no further checks, or else `None`.
        """

    def validate(self, value: Any, path: str, old: Any = NOTHING) -> ValidationResult:
        """Return the errors, and the number of passed checks, which ranks `anyOf` and `oneOf` branches."""
        if value is None:
            return self._validate_null(path)
        word, width = _TYPES[type(value)]
        causes: list[Cause] = []
        score = 1
        if self._types or self._format:
            problem = self._type_problem(value, word, width, path)
            causes += [] if problem is None else [problem]
            score += 1 if problem is not None else 2
        score += 2
        if self._has_alternatives:
            score += self._validate_alternatives(value, path, causes)
        if word in ("object", "array"):
            validate = self._validate_object if word == "object" else self._validate_list
            score += 1 + validate(value, path, old, causes)
        elif word == "string":
            score += 1
            self._check_string(value, path, causes)
        elif word != "boolean":
            score += 2
            _add(causes, _number_causes(value, self._schema, self._types, self._format, path))
        if self._enum and not any(_is_enumerated(value, item) for item in self._enum):
            _add(causes, [unsupported_value(path, value, self._enum)])
        return causes, score + 1

    def is_unchanged(self, old: Any, new: Any) -> bool:
        """
        Return whether an update leaves a value unchanged, in which case its validation errors are ignored.

        As in kube-apiserver, fields without a schema always count as changed.
        """
        if isinstance(old, dict) and isinstance(new, dict):
            return old.keys() == new.keys() and all(
                (below := self._property(key)) is not None and below.is_unchanged(old[key], item)
                for key, item in new.items()
            )
        if self._map_keys and isinstance(old, list) and isinstance(new, list):
            before = self._items_by_key(old)
            below = self._child(("items",), self._schema["items"])
            return len(old) == len(new) and all(
                isinstance(item, dict)
                and self._key(item) in before
                and below.is_unchanged(before[self._key(item)], item)
                for item in new
            )
        return same(old, new)

    def _validate_null(self, path: str) -> ValidationResult:
        causes: list[Cause] = []
        if self._types and not self._schema.get("nullable"):
            causes.append(bad_type(path, "null", f'{path} in body must be of type {",".join(self._types)}: "null"'))
        if self._enum:
            causes.append(unsupported_value(path, None, self._enum))
        return causes, int(not causes)

    def _type_problem(self, value: Any, word: str, width: str, path: str) -> Cause | None:
        types = self._types
        is_whole = word == "number" and _is_whole(value) and "integer" in types
        is_right = word in types or is_whole or (word == "integer" and "number" in types)
        if self._format and word not in ("string", "array") and not is_right and width != self._format:
            return _wrong_type(path, self._format, width)
        # With a format, kube-apiserver skips the type check, and the format check applies only to strings.
        if self._format and word in ("string", "array") and "number" not in types and "integer" not in types:
            return None
        return None if is_right else _wrong_type(path, ",".join(types), word)

    def _check_string(self, value: str, path: str, causes: list[Cause]) -> None:
        schema = self._schema
        # Lengths count characters. Only the first violation is reported.
        if (most := schema.get("maxLength")) is not None and len(value) > most:
            causes.append(errors.too_long(path, most))
        elif (least := schema.get("minLength")) is not None and len(value) < least:
            causes.append(bad_value(path, value, f"{path} in body should be at least {least} chars long"))
        elif (pattern := schema.get("pattern")) and not patterns.matches(pattern, value):
            causes.append(bad_value(path, value, f"{path} in body should match '{pattern}'"))
        if self._format and not formats.has_format(self._format, value):
            causes.append(bad_type(path, value, f"{path} in body must be of type {self._format}: {errors.show(value)}"))

    def _validate_object(self, value: Raw, path: str, old: Any, causes: list[Cause]) -> int:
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

    def _property(self, name: str) -> SchemaValidator | None:
        if (known := self._below.get(name)) is not None:
            return known
        if (schema := self._properties.get(name)) is not None:
            return self._child(name, schema)
        return self._child(("additionalProperties",), self._additional) if isinstance(self._additional, dict) else None

    def _child(self, key: Any, schema: Raw) -> SchemaValidator:
        """Return a subschema's validator, cached under `key`: a property name, or a tuple such as `("anyOf", 0)`."""
        known = self._below.get(key)
        if known is None:
            known = self._below[key] = SchemaValidator(schema, any_format=self._any_format)
        return known

    def _validate_list(self, value: list[Any], path: str, old: Any, causes: list[Cause]) -> int:
        schema, score = self._schema, 1
        if isinstance(schema.get("items"), dict):
            below = self._child(("items",), schema["items"])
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
        """Index the old items of an `x-kubernetes-list-type: map` list, to match new items with them."""
        if not self._map_keys or not isinstance(old, list):
            return {}
        return {self._key(item): item for item in old}

    def _key(self, item: Any) -> str:
        return errors.show([item.get(name) for name in self._map_keys] if isinstance(item, dict) else item)

    def _validate_alternatives(self, value: Any, path: str, causes: list[Cause]) -> int:
        """Validate `anyOf`, `oneOf`, `allOf` and `not`. Inside these, even unchanged values must be valid."""
        score = 0
        for word, validate in (("anyOf", _validate_any_of), ("oneOf", _validate_one_of), ("allOf", _validate_all_of)):
            if parts := self._schema.get(word):
                checks = [self._child((word, index), part) for index, part in enumerate(parts)]
                found, right = validate([part.validate(value, path) for part in checks], path)
                _add(causes, found)
                score += right
        negated = self._schema.get("not")
        if negated is not None and not self._child(("not",), negated).validate(value, path)[0]:
            _add(causes, [object_level_error(path, "must not validate the schema (not)")])
        return score


def _validate_any_of(results: list[ValidationResult], path: str) -> ValidationResult:
    for causes, score in results:
        if not causes:
            return [], score
    best, score = max(results, key=lambda result: result[1])
    return [object_level_error(path, "must validate at least one schema (anyOf)"), *best], score


def _validate_one_of(results: list[ValidationResult], path: str) -> ValidationResult:
    right = [score for causes, score in results if not causes]
    if len(right) == 1:
        return [], right[0]
    message = "must validate one and only one schema (oneOf). "
    if right:
        return [object_level_error(path, f"{message}Found {len(right)} valid alternatives")], 0
    best, score = max(results, key=lambda result: result[1])
    return [object_level_error(path, f"{message}Found none valid"), *best], score


def _validate_all_of(results: list[ValidationResult], path: str) -> ValidationResult:
    causes = [cause for found, _ in results for cause in found]
    if causes:
        end = "" if any(not found for found, _ in results) else ". None validated"
        causes.append(object_level_error(path, f"must validate all the schemas (allOf){end}"))
    return causes, sum(score for _, score in results)


def _descend(below: SchemaValidator, item: Any, path: str, old: Any, causes: list[Cause]) -> int:
    found, score = below.validate(item, path, old)
    # Ratcheting: an unchanged invalid value must not block updates to other fields.
    if found and (old is NOTHING or not below.is_unchanged(old, item)):
        causes += found
    return score


def same(one: Any, other: Any) -> bool:
    """Return whether two JSON values are equal, distinguishing 1, 1.0 and true."""
    return bool(one == other) and _have_same_types(one, other)


def _have_same_types(one: Any, other: Any) -> bool:
    """Return whether two values that are equal in Python also have the same types."""
    if isinstance(one, dict):
        return all(_have_same_types(item, other[key]) for key, item in one.items())
    if isinstance(one, list):
        return all(map(_have_same_types, one, other, strict=False))
    return isinstance(one, str) or one.__class__ is other.__class__


def _add(causes: list[Cause], found: list[Cause]) -> None:
    """Append validation errors without duplicates, because `anyOf` and `oneOf` branches often report the same ones."""
    causes += [cause for cause in dict.fromkeys(found) if cause not in causes]


def _wrong_type(path: str, expected: str, actual: str) -> Cause:
    return bad_type(path, actual, f"{path} in body must be of type {expected}: {errors.show(actual)}")


def _supported_format(name: str, types: tuple[str, ...]) -> str:
    """Return an OpenAPI `format` name if kube-apiserver checks it for these types, or else an empty string."""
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
        # kube-apiserver truncates the value before comparing.
        return int(value) == item
    if isinstance(item, float) and type(value) is int:
        return value == item
    return type(value) is type(item) and same(value, item)


def _is_whole(value: float) -> bool:
    """Return whether a float is close enough to a whole number for kube-apiserver to accept it as an integer."""
    if not abs(value) <= MAX_SAFE_INTEGER:
        return False
    nearest = round(value)
    return value == nearest or (nearest != 0 and abs(value - nearest) < _TOLERANCE * abs(nearest))


def _number_causes(value: float, schema: Raw, types: tuple[str, ...], format: str, path: str) -> list[Cause]:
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
        is_multiple = _is_whole(1 / used * value if used < 1 else value / used)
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
