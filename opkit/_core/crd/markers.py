"""
Markers: what Kubernetes knows of a field and Python's types don't say.

Each stands in an annotation, as in `Annotated[list[Port], opkit.schema.list_map("name")]`, and becomes a part of the
field's schema. pydantic asks them for it; without pydantic they are plain values.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping
from typing import Any, TypeVar

T = TypeVar("T", bound=type)

JsonSchema = dict[str, Any]
_Handler = Callable[[Any], JsonSchema]

RULES = "x-kubernetes-validations"
PRESERVE = "x-kubernetes-preserve-unknown-fields"
INT_OR_STRING = "x-kubernetes-int-or-string"
LIST_TYPE = "x-kubernetes-list-type"
LIST_KEYS = "x-kubernetes-list-map-keys"
MAP_TYPE = "x-kubernetes-map-type"
EMBEDDED = "x-kubernetes-embedded-resource"

# Notes for what makes the schema that a cluster gets: none of them is left in it.
ATOMIC = "x-opkit-atomic"
NULLABLE = "x-opkit-nullable"
NO_DEFAULT = "x-opkit-no-default"
CONDITIONS = "x-opkit-conditions"


@dataclasses.dataclass(frozen=True)
class Marker:
    """Adds to the schema of the annotated type, or takes its place."""

    keys: Mapping[str, Any]
    replaces: bool = False

    def __get_pydantic_json_schema__(self, core_schema: Any, handler: _Handler) -> JsonSchema:
        # What it replaces is not even looked at: a model that holds itself could not be told to its end.
        return {**({} if self.replaces else handler(core_schema)), **self.keys}

    def __hash__(self) -> int:
        return hash(tuple(self.keys))  # annotations are looked up by their hashes, and dicts have none


def list_map(*keys: str) -> Marker:
    """
    Mark a list whose items are told apart by these fields, as containers are by `name`.

    Server-side apply then merges the list item by item. The keys must be required or have a default.
    """
    if not keys or not all(isinstance(key, str) for key in keys):
        raise TypeError('list_map needs the fields that tell the items apart, as in list_map("name")')
    return Marker({LIST_TYPE: "map", LIST_KEYS: list(keys)})


def list_set() -> Marker:
    """Mark a list whose items are all different, and whose order says nothing. A `set[...]` is one by itself."""
    return Marker({LIST_TYPE: "set"})


def atomic() -> Marker:
    """Mark a list or an object that is only ever replaced as a whole."""
    return Marker({ATOMIC: True})


def int_or_string() -> Marker:
    """Mark a field that takes a number or a text, such as `5` or `"10%"`."""
    return Marker({INT_OR_STRING: True, "anyOf": [{"type": "integer"}, {"type": "string"}]}, replaces=True)


def anything() -> Marker:
    """Mark a field that the API server stores as it is, whatever it holds."""
    return Marker({PRESERVE: True}, replaces=True)


def embedded() -> Marker:
    """Mark a field that holds a whole Kubernetes object, with `apiVersion`, `kind` and `metadata`."""
    return Marker({"type": "object", EMBEDDED: True, PRESERVE: True}, replaces=True)


def nullable() -> Marker:
    """Mark a field in which the API server keeps a null. Without this, a null in an optional field counts as absent."""
    return Marker({NULLABLE: True})


def no_default() -> Marker:
    """Keep the field's default out of the definition: the operator fills it in, and the API server does not."""
    return Marker({NO_DEFAULT: True})


def conditions() -> Marker:
    """Mark the `list[opkit.Condition]` in a status that the handler's `conditions` writes."""
    fields = {
        "type": {"type": "string", "maxLength": 316, "pattern": _CONDITION_TYPE},
        "status": {"type": "string", "enum": ["True", "False", "Unknown"]},
        "reason": {"type": "string", "minLength": 1, "maxLength": 1024, "pattern": _CONDITION_REASON},
        "message": {"type": "string", "maxLength": 32768},
        "lastTransitionTime": {"type": "string", "format": "date-time"},
        "observedGeneration": {"type": "integer", "minimum": 0},
    }
    required = [name for name in fields if name != "observedGeneration"]
    items = {"type": "object", "properties": fields, "required": required}
    return Marker(
        {"type": "array", "items": items, LIST_TYPE: "map", LIST_KEYS: ["type"], CONDITIONS: True}, replaces=True
    )


_CONDITION_TYPE = (
    r"^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
)
_CONDITION_REASON = "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"


@dataclasses.dataclass(frozen=True)
class Rule:
    """What `rule` makes: a marker for annotations, and a decorator for classes."""

    keys: Mapping[str, str]

    def __call__(self, cls: T) -> T:
        # Decorators are applied from the lowest up, and people read them from the top down.
        setattr(cls, _RULES_OF, (self, *vars(cls).get(_RULES_OF, ())))
        return cls

    def __get_pydantic_json_schema__(self, core_schema: Any, handler: _Handler) -> JsonSchema:
        found = handler(core_schema)
        return {**found, RULES: [*found.get(RULES, ()), dict(self.keys)]}

    __hash__ = Marker.__hash__


_RULES_OF = "__opkit_rules__"


def rule(
    rule: str,
    message: str | None = None,
    *,
    message_expression: str | None = None,
    reason: str | None = None,
    field_path: str | None = None,
) -> Rule:
    """
    A rule in CEL that the API server checks with each write, from Kubernetes 1.25 on.

    It stands above a model or an `opkit.Object`, or in an annotation. `self` is the value and `oldSelf` the one before,
    as in `rule("self.replicas <= 10", message="at most 10 replicas")`. `reason` is `FieldValueInvalid`,
    `FieldValueForbidden`, `FieldValueRequired` or `FieldValueDuplicate`, `field_path` names the field that is to blame,
    and `message_expression` is CEL that makes the message.
    """
    given = {
        "rule": rule,
        "message": message,
        "messageExpression": message_expression,
        "reason": reason,
        "fieldPath": field_path,
    }
    return Rule({key: value for key, value in given.items() if value is not None})


def rules_of(cls: type) -> list[dict[str, str]]:
    """The rules above a class and above those that it inherits from."""
    return [dict(one.keys) for base in cls.__mro__ for one in vars(base).get(_RULES_OF, ())]
