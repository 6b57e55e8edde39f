"""
List the CEL rules that can reject stored objects after a schema change.

Rules are not evaluated. A rule is harmless if it existed before, and the values that it reads look the same to it.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from opkit._apiserver.schemas.cel_rules import escape, is_transition_rule
from opkit._crd.markers import LIST_KEYS, LIST_TYPE, RULES
from opkit._crd.schemas.health import declared_rule
from opkit._crd.status import DEFAULT_STATUS
from opkit._generate.crds import stored_values as stored
from opkit._generate.crds.stored_values import Schema

# The keys of a rule that only shape its error message.
_WORDING = frozenset({"message", "messageExpression", "reason", "fieldPath"})
# The string formats that CEL converts to another type.
_TYPED_FORMATS = frozenset({"byte", "date", "date-time", "duration"})

# A variable with its field selections, such as `self.a.b`. If a parenthesis follows, the last name is a method.
_SELECTION = re.compile(r"(?P<test>\b(?:has|size)\(\s*)?\b(?P<names>\w+(?:\s*\.\s*\w+)*)(?=\s*(?P<next>.?))")
_LOOP_VARIABLES = re.compile(r"\s*\(\s*(\w+)\s*,(?:\s*(\w+)\s*,)?")
# The macros that use the items only through their loop variables. `filter` also returns the items.
_LOOPS = frozenset({"all", "exists", "exists_one", "existsOne", "map"})
_EACH = "[]"

# A condition such as `self.a == oldSelf.a`.
_IMMUTABLE = re.compile(r"(?<![^(&|])\s*(?:self([.\w]*) *== *oldSelf\1|oldSelf([.\w]*) *== *self\2)\s*(?![^)&|])")
_GUARDED = re.compile(r"!has\(self\.(\w+)\)\s*\|\|[^?]*")


class Read(NamedTuple):
    """Describe a value that a rule reads: entirely, or only its presence, size and keys."""

    steps: tuple[str, ...] = ()
    is_entire: bool = True


def rule_changes(old: Schema, new: Schema, path: str, *, is_only_version: bool) -> Iterator[str]:
    """Yield a line for each rule of the field at `path` that can reject a value which the old schema stored."""
    # The checks that health=True adds to a rule list the status fields, so they change with every new field.
    has_health = stored.default(new if path else stored.field(new, "status")) == DEFAULT_STATUS
    known = [_logic(rule) for rule in _rules(old, has_health)]
    for rule in _rules(new, has_health):
        text = rule["rule"].strip()
        where, shown = path or "the object", " ".join(text.split())
        effect = "updates of stored objects may be rejected"
        if not is_transition_rule(text):
            effect = "stored objects may become invalid"
        if _logic(rule) not in known:
            if not _needs_a_new_field(text, old, new):
                yield f"{where} has the new rule `{shown}`, so {effect}"
        else:
            # `oldSelf` gets the defaults of the version that it is stored in, so only there does it change like `self`.
            reads = _reads(_IMMUTABLE.sub("true", text) if is_only_version else text)
            changed = (found for read in reads for found in changed_inputs(old, new, path, read))
            if (first := next(changed, None)) is not None:
                yield f"{first or where} changed, and the rule `{shown}` of {where} reads it, so {effect}"


def _rules(schema: Schema, has_health: bool) -> list[Mapping[str, Any]]:
    return [{**rule, "rule": declared_rule(rule["rule"])} if has_health else rule for rule in schema.get(RULES) or ()]


def _logic(rule: Mapping[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in rule.items() if key not in _WORDING} | {"rule": rule["rule"].strip()}


def _needs_a_new_field(text: str, old: Schema, new: Schema) -> bool:
    """Return whether a rule has the form `!has(self.a) || ...`, and no stored object has the field."""
    guard = _GUARDED.fullmatch(text)
    if guard is None:
        return False
    name = _field_name(guard[1], old, new)
    return stored.field(old, name) is None and stored.default(stored.field(new, name)) is None


def _reads(text: str) -> Iterator[Read]:
    """Yield the values that a rule reads. A value that is used in an unknown way counts as read entirely."""
    variables: dict[str, list[tuple[str, ...]]] = {"self": [()], "oldSelf": [()]}
    position = 0
    while found := _SELECTION.search(text, position):
        variable, *names = re.findall(r"\w+", found["names"])
        method = names.pop() if names and found["next"] == "(" else None
        loop = _LOOP_VARIABLES.match(text, found.end()) if method in _LOOPS else None
        position = (loop or found).end()
        is_shallow = loop or method == "size" or (found["test"] and found["next"] == ")")
        for start in list(variables.get(variable, ())):
            yield Read((*start, *names), is_entire=not is_shallow)
            for name in filter(None, loop.groups() if loop else ()):
                variables.setdefault(name, []).append((*start, *names, _EACH))


def changed_inputs(old: Schema, new: Schema, path: str, read: Read) -> Iterator[str]:
    """Yield the paths at which `read` can find another type or default under the new schema."""
    if old == new:
        return
    is_compared = read.is_entire and not read.steps
    if _cel_type(old) != _cel_type(new) or (is_compared and _list_semantics(old) != _list_semantics(new)):
        yield path
        return
    if not read.steps and not read.is_entire:
        return
    rest = Read(read.steps[1:], read.is_entire)
    if "items" in new:
        yield from changed_inputs(stored.items(old), stored.items(new), f"{path}[]", rest)
        return
    for name in [_field_name(read.steps[0], old, new)] if read.steps else stored.field_names(old, new):
        was, now, below = stored.field(old, name), stored.field(new, name), stored.child_path(path, name)
        defaults = [_part(stored.default(one), rest) for one in (was, now)]
        if defaults[0] != defaults[1] and name not in stored.required(old):
            yield below
        elif was is not None and now is not None:
            yield from changed_inputs(was, now, below, rest)


def _field_name(step: str, old: Schema, new: Schema) -> str | None:
    """Return the field that a name in a rule selects, or `None` if it is the key of a map."""
    return next((name for name in stored.field_names(old, new) if name and step in (name, escape(name))), None)


def _cel_type(schema: Schema) -> str | None:
    """Return the type that CEL gives a value. Integers, strings and booleans keep their JSON type."""
    if stored.types(schema) <= {"integer", "string", "boolean"}:
        return str(schema["format"]) if schema.get("format") in _TYPED_FORMATS else "plain"
    return "map" if "additionalProperties" in schema else schema.get("type")


def _list_semantics(schema: Schema) -> tuple[str, Any]:
    """Return what decides whether two lists are equal in CEL: sets and keyed lists ignore the order."""
    return schema.get(LIST_TYPE, "atomic"), schema.get(LIST_KEYS)


def _part(value: Any, read: Read) -> Any:
    """Return the part of a default that `read` finds."""
    rest = Read(read.steps[1:], read.is_entire)
    if isinstance(value, list) and (read.steps or not read.is_entire):
        return [_part(item, rest) for item in value] if read.steps else len(value)
    if isinstance(value, dict) and read.steps:
        step = read.steps[0]
        return {key: _part(item, rest) for key, item in value.items() if step in (_EACH, key, escape(key))}
    if read.is_entire or value is None:
        return value
    return sorted(value) if isinstance(value, dict) else True
