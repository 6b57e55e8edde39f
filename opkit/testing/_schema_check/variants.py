"""List the variants of an example manifest. Each has another name, or another value in one field."""

import bisect
import functools
import json
import re
from collections.abc import Callable, Collection, Iterator
from typing import Any, NamedTuple

from opkit._apiserver.schemas.checks import NOTHING, SchemaValidator
from opkit._core.api.body import Raw
from opkit._kubemodel import types
from opkit.errors import shortened
from opkit.testing._cluster.state import MISSING

Path = tuple[str | int, ...]
NAME: Path = ("metadata", "name")

# An unlikely value causes errors that users would not see. These patterns select the errors that still count.
ALL_ERRORS = ""
NO_ERRORS = "(?!)"
_TYPE_ERRORS = "^(TypeError|AttributeError|ValueError)"
_LENGTH_ERRORS = "no more than|Too long"
_MISSING_FIELD_ERRORS = "^(?!.*example)(KeyError|TypeError|NameError|UnboundLocalError|.*Required value)"

# The first of these that fits a field's pattern and format is used.
_TEXTS = (
    *("example", "example.com", "1Gi", "1h", "1", "1.0.0", "v1", "/example", "example/app:1", "EXAMPLE", "0 1 * * *"),
    *("https://example.com", "me@example.com", "192.0.2.1", "192.0.2.0/24", "2031-01-01", "2031-01-01T00:00:00Z"),
)
_ITEMS = 3  # how many items of each list and map are varied
_NODE_PORTS = range(30000, 32768)
_LARGEST = 100_000  # a handler may loop up to a number


class Variant(NamedTuple):
    """Hold a manifest that differs from the example at `path`, and the schema rule that would reject it."""

    manifest: Raw
    path: Path = ()
    value: Any = MISSING
    rule: str = ""
    counted_errors: str = ALL_ERRORS
    """A pattern for the errors on creation and deletion that are findings. The others are notes."""
    old_value: Any = MISSING

    @property
    def field(self) -> str:
        return "".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in self.path).removeprefix(".")

    def __str__(self) -> str:
        if self.value is MISSING:
            return f"{self.field} unset" if self.path else "the example"
        if isinstance(self.value, str) and len(self.value) > 40:
            return f'{self.field} = "{self.value[:20]}..." ({len(self.value)} characters)'
        return f"{self.field} = {shortened(json.dumps(self.value), 80)}"


def declared_fields(schema: Raw) -> Raw:
    """Return the schemas of the top-level fields that users set, such as `spec`."""
    properties = schema.get("properties") or {}
    return {key: properties[key] for key in properties if key not in ("apiVersion", "kind", "metadata", "status")}


def declared_paths(schema: Raw, prefix: str = "") -> Iterator[str]:
    """Yield the dotted path of each field in a schema, without list indexes, and with `*` for the keys of a map."""
    if items := schema.get("items"):
        yield from declared_paths(items, prefix)
    values = schema.get("additionalProperties")
    fields = {"*": values} if isinstance(values, dict) else schema.get("properties") or {}
    for key, below in fields.items():
        yield prefix + key
        yield from declared_paths(below, f"{prefix}{key}.")


def variants_of(example: Raw, schema: Raw, is_valid: Callable[[Raw], bool]) -> Iterator[Variant]:
    """Yield the variants of a defaulted example. Some are invalid, and of equal ones the first has the best name."""
    yield from _names(example, is_valid)
    for key, field_schema in declared_fields(schema).items():
        yield from _variants(example, (key,), field_schema, ALL_ERRORS, is_declared=True)


def with_own_choices(value: Any, child_names: Collection[str]) -> Any:
    """Return a spec with other values where it names a child or a node port, which two objects can't share."""
    if isinstance(value, dict):
        return {key: with_own_choices(item, child_names) for key, item in value.items()}
    if isinstance(value, list):
        return [with_own_choices(item, child_names) for item in value]
    if type(value) is int and value in _NODE_PORTS:
        return _NODE_PORTS[value - _NODE_PORTS.start - 100]
    return f"other-{value}" if value in child_names else value


def changes_ignored(example: Any, manifest: Any, ignore: Collection[str], path: str = "") -> bool:
    """Return whether two manifests differ at a dotted path in `ignore`. A path without an index means each item."""
    if example == manifest or not ignore:
        return False
    if path in ignore or re.sub(r"\.\d+", "", path) in ignore:
        return True
    old = _as_map(example)
    new = _as_map(manifest)
    return any(
        changes_ignored(old.get(key), new.get(key), ignore, f"{path}.{key}".removeprefix(".")) for key in old | new
    )


def _as_map(value: Any) -> dict[Any, Any]:
    return dict(enumerate(value)) if isinstance(value, list) else value if isinstance(value, dict) else {}


def _names(example: Raw, is_valid: Callable[[Raw], bool]) -> Iterator[Variant]:
    """Yield a name with a dot, the longest valid name that fits a label, and the longest valid name."""
    name = example["metadata"]["name"]

    def named(text: str, keyword: str = "", argument: str = "") -> Variant:
        rule = f"give {{field}} `{keyword}`, or give its class `@opkit.schema.metadata_name({argument})`"
        return Variant(changed(example, NAME, text), NAME, text, rule, NO_ERRORS if len(text) == 253 else ALL_ERRORS)

    yield named(f"{name}.v2", "pattern: ^[^.]+$", 'pattern="^[^.]+$"')
    longer = [name.ljust(length, "x") for length in range(len(name) + 1, 254)]
    longest = len(name) + bisect.bisect(longer, False, key=lambda text: not is_valid(named(text).manifest))
    for length in (min(longest, 63), longest):
        limit = 52 if length > 52 else max(length - 10, len(name))  # StatefulSets and CronJobs allow 52
        yield named(name.ljust(length, "x"), f"maxLength: {limit}", f"max_length={limit}")


def _variants(manifest: Raw, path: Path, schema: Raw, errors: str, *, is_declared: bool) -> Iterator[Variant]:
    """Yield the variants of the field at `path` and those below it. `is_declared` is false for an item."""
    value = value_at(manifest, path)
    if value is MISSING and errors == NO_ERRORS:
        return  # an embedded type has too many absent fields
    inner_errors = NO_ERRORS if len(path) > 1 and _is_embedded(schema) else errors
    own: list[tuple[Any, str, str]] = []
    if value is MISSING:
        value, is_invented = _smallest(schema)
        if is_invented or path[-1] == _TEXTS[0]:
            inner_errors = inner_errors or _MISSING_FIELD_ERRORS
        manifest = changed(manifest, path, value)
        yield Variant(manifest, path, value, "", inner_errors)
    else:
        own.append((MISSING, "make {field} `required`, or give it a `default`" if is_declared else "", errors))
    own += [(new, f"give {{field}} {rule}", doubt or inner_errors) for new, rule, doubt in _other_values(value, schema)]

    properties = schema.get("properties") or {}
    for key, below in properties.items() if value is not None else ():
        yield from _variants(manifest, (*path, key), below, inner_errors, is_declared=True)
    for new, rule, counted in own:
        counted = NO_ERRORS if errors == NO_ERRORS or _is_in_sibling(manifest, path, new) else counted
        yield Variant(changed(manifest, path, new), path, new, "" if isinstance(new, bool) else rule, counted)
    for key, below in _items(value, schema):
        if key not in properties:
            yield from _variants(manifest, (*path, key), below, inner_errors, is_declared=False)


def _other_values(value: Any, schema: Raw) -> Iterator[tuple[Any, str, str]]:
    """Yield values for a field, each with the schema keyword that excludes it, and the errors that count."""
    if schema.get("nullable"):
        yield None, "`nullable: false`", ALL_ERRORS
    if schema.get("x-kubernetes-int-or-string"):
        yield 1 if isinstance(value, str) else _text(schema, preferred="50%"), "a single `type`", _TYPE_ERRORS
    if "enum" in schema:
        yield from ((new, f"an `enum` without {json.dumps(new)}", ALL_ERRORS) for new in schema["enum"])
    elif isinstance(value, bool):
        yield not value, "", ALL_ERRORS
    elif isinstance(value, int | float):
        step = schema.get("multipleOf", 1)
        lowest, highest = _bounds(schema)
        for new in (value + step, value - step, lowest, highest, 0, -1):
            if new is not None and abs(new) <= max(_LARGEST, abs(value) + step):
                minimum = f"a `minimum` above {new}" if schema.get("type") == "number" else f"`minimum: {new + step}`"
                keyword = minimum if new < value else f"a `maximum` below {new}"
                yield new, keyword, NO_ERRORS if new <= 0 and lowest is None else ALL_ERRORS
    elif isinstance(value, str):
        restriction = "a `pattern` or an `enum` that excludes this value"
        yield re.sub(r"\d+(?=\D*$)", lambda n: str(int(n[0]) + 1).zfill(len(n[0])), value), restriction, ALL_ERRORS
        yield _text(schema, value), restriction, NO_ERRORS
        yield "", "`minLength: 1`", NO_ERRORS
        if schema.get("maxLength", _LARGEST) < _LARGEST:
            yield value.ljust(schema["maxLength"], "x"), "a lower `maxLength`", _LENGTH_ERRORS
    elif isinstance(value, list | dict):
        yield type(value)(), "`minItems: 1`" if isinstance(value, list) else "`minProperties: 1`", ALL_ERRORS


def _items(value: Any, schema: Raw) -> list[tuple[str | int, Raw]]:
    """Return the keys and schemas of the first items in a list or map. An empty one gets an item."""
    if isinstance(value, list):
        return [(index, schema.get("items") or {}) for index in range(min(len(value), _ITEMS) or 1)]
    if isinstance(values := schema.get("additionalProperties"), dict):
        return [(key, values) for key in list(value or _TEXTS[:1])[:_ITEMS]]
    return [(key, {}) for key in value] if isinstance(value, dict) else []


def _smallest(schema: Raw) -> tuple[Any, bool]:
    """Return a small valid value for an absent field, and whether a part of it had to be invented."""
    if declared := [value for value in (schema.get("default"), *schema.get("enum", ())) if value is not None]:
        return declared[0], False
    match schema.get("type"):
        case "boolean":
            return True, False
        case "string":
            return _text(schema), True
        case "array":
            item, is_invented = _smallest(schema.get("items") or {})
            return [item] * (schema.get("minItems") or 1), is_invented
        case "object":
            properties = schema.get("properties") or {}
            fields = {key: _smallest(properties.get(key, {})) for key in schema.get("required", ())}
            return {key: value for key, (value, _) in fields.items()}, any(invented for _, invented in fields.values())
    lowest, highest = _bounds(schema)
    number = max(schema.get("multipleOf", 1), lowest or 0)
    return number if highest is None else min(number, highest), lowest is None


def _bounds(schema: Raw) -> tuple[Any, Any]:
    """Return the lowest and the highest value that a schema declares, or `None` for each that it lacks."""
    lowest = schema.get("minimum")
    highest = schema.get("maximum")
    return (
        lowest + 1 if lowest is not None and schema.get("exclusiveMinimum") else lowest,
        highest - 1 if highest is not None and schema.get("exclusiveMaximum") else highest,
    )


def _text(schema: Raw, current: str = "", preferred: str = "") -> str:
    """Return a string other than `current`, if possible a valid one."""
    validator = SchemaValidator(schema)
    texts = (preferred, schema.get("example"), *_TEXTS, current + current[-1:], "x" * schema.get("minLength", 1))
    valid = (text for text in texts if text and text != current and not validator.validate(text, "", NOTHING)[0])
    return next(valid, _TEXTS[0])


def _is_embedded(schema: Raw) -> bool:
    """Return whether a field holds a Kubernetes type, such as a Pod spec, whose schema lacks the server's rules."""
    schema = schema.get("items", schema)
    fields = frozenset(schema.get("properties") or ())
    is_free_form = not schema or (schema.get("x-kubernetes-preserve-unknown-fields") and not fields)
    if is_free_form or schema.get("x-kubernetes-embedded-resource") or fields >= {"limits", "requests"}:
        return True
    # Small types must match exactly. Large ones differ between Kubernetes versions.
    return len(fields) >= 3 and any(
        fields == known or (len(fields) >= 6 and fields <= known) for known in _known_types()
    )


@functools.cache
def _known_types() -> list[frozenset[str]]:
    return [frozenset(types.struct_fields(name)) for name in types.names()]


def _is_in_sibling(manifest: Raw, path: Path, value: Any) -> bool:
    """Return whether another item of a list has this value in the same field, as with a duplicate port."""
    end = max((index for index, key in enumerate(path) if isinstance(key, int)), default=0)
    items = value_at(manifest, path[:end]) if end and value is not MISSING else ()
    return any(value_at(item, path[end + 1 :]) == value for item in items)


def value_at(value: Any, path: Path) -> Any:
    try:
        return functools.reduce(lambda parent, key: parent[key], path, value)
    except LookupError, TypeError:
        return MISSING


def changed(parent: Any, path: Path, value: Any) -> Any:
    """Return a copy of a manifest with a value set at a path, or removed if it is `MISSING`."""
    key, *rest = path
    new = changed(parent[key], tuple(rest), value) if rest else value
    if isinstance(key, int):
        return [*parent[:key], *([] if new is MISSING else [new]), *parent[key + 1 :]]
    return {name: item for name, item in {**parent, key: new}.items() if item is not MISSING}
