"""
Define annotation markers for CRD schema features that Python types can't express.

pydantic applies a marker, as in `Annotated[list[Port], opkit.schema.list_map("name")]`, to the field's schema. This
module does not import pydantic.
"""

import dataclasses
from collections.abc import Callable, Mapping
from typing import Any

from opkit._core.api.names import DOMAIN, KEY

JsonSchema = dict[str, Any]
_Handler = Callable[[Any], JsonSchema]

RULES = "x-kubernetes-validations"
PRESERVE = "x-kubernetes-preserve-unknown-fields"
INT_OR_STRING = "x-kubernetes-int-or-string"
LIST_TYPE = "x-kubernetes-list-type"
LIST_KEYS = "x-kubernetes-list-map-keys"
MAP_TYPE = "x-kubernetes-map-type"
EMBEDDED = "x-kubernetes-embedded-resource"

# Internal keys, which are removed from the final CRD schema.
ATOMIC = "x-opkit-atomic"
NULLABLE = "x-opkit-nullable"
NO_DEFAULT = "x-opkit-no-default"
CONDITIONS = "x-opkit-conditions"


@dataclasses.dataclass(frozen=True)
class Marker:
    """Extend or replace the CRD schema of a type, when used as metadata in `typing.Annotated`."""

    keys: Mapping[str, Any]
    replaces: bool = False

    def __get_pydantic_json_schema__(self, core_schema: Any, handler: _Handler) -> JsonSchema:
        # Do not generate a replaced schema, because the model may be recursive.
        return {**({} if self.replaces else handler(core_schema)), **self.keys}

    def __hash__(self) -> int:
        return hash(tuple(self.keys))  # annotations must be hashable, but dicts are not


def list_map(*keys: str) -> Marker:
    """
    Mark a list whose items are identified by these fields, as containers are by `name`.

    Server-side apply then merges the list item by item. The keys must be required or have a default.

    ```python
    from typing import Annotated

    import pydantic


    class Port(pydantic.BaseModel):
        name: str
        port: int


    Ports = Annotated[list[Port], opkit.schema.list_map("name")]
    ```
    """
    if not keys or not all(isinstance(key, str) for key in keys):
        raise TypeError('list_map needs the fields that identify an item, as in list_map("name")')
    return Marker({LIST_TYPE: "map", LIST_KEYS: list(keys)})


def list_set() -> Marker:
    """
    Mark an unordered list of unique items. A `set[...]` needs no marker.

    ```python
    from typing import Annotated

    Hosts = Annotated[list[str], opkit.schema.list_set()]
    ```
    """
    return Marker({LIST_TYPE: "set"})


def atomic() -> Marker:
    """
    Mark a list or object that server-side apply replaces as a whole.

    ```python
    from typing import Annotated

    Selector = Annotated[dict[str, str], opkit.schema.atomic()]
    ```
    """
    return Marker({ATOMIC: True})


def int_or_string() -> Marker:
    """
    Mark a field that accepts an integer or a string, such as `5` or `"10%"`.

    ```python
    from typing import Annotated

    MaxSurge = Annotated[int | str, opkit.schema.int_or_string()]
    ```
    """
    return Marker({INT_OR_STRING: True, "anyOf": [{"type": "integer"}, {"type": "string"}]}, replaces=True)


def anything() -> Marker:
    """
    Mark a field that the API server stores without validation or pruning.

    ```python
    from typing import Annotated, Any

    HelmValues = Annotated[dict[str, Any], opkit.schema.anything()]
    ```
    """
    return Marker({PRESERVE: True}, replaces=True)


def embedded() -> Marker:
    """
    Mark a field that holds a whole Kubernetes object, with `apiVersion`, `kind` and `metadata`.

    ```python
    from typing import Annotated, Any

    Template = Annotated[dict[str, Any], opkit.schema.embedded()]
    ```
    """
    return Marker({"type": "object", EMBEDDED: True, PRESERVE: True}, replaces=True)


def nullable() -> Marker:
    """
    Mark a field whose null value the API server keeps. Otherwise, null in an optional field means absent.

    ```python
    from typing import Annotated

    Limit = Annotated[int | None, opkit.schema.nullable()]
    ```
    """
    return Marker({NULLABLE: True})


def no_default() -> Marker:
    """
    Omit a field's default from the CRD, so that the operator applies it instead of the API server.

    ```python
    from typing import Annotated

    import pydantic


    class Spec(pydantic.BaseModel):
        image: Annotated[str, opkit.schema.no_default()] = "nginx:1.27"
    ```
    """
    return Marker({NO_DEFAULT: True})


def conditions() -> Marker:
    """
    Mark the `list[opkit.Condition]` in a status that the handler's `conditions` argument writes.

    ```python
    from typing import Annotated

    import pydantic


    class Status(pydantic.BaseModel):
        conditions: Annotated[list[opkit.Condition], opkit.schema.conditions()] = []
    ```
    """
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


_CONDITION_TYPE = f"^({DOMAIN}/)?({KEY})$"
_CONDITION_REASON = "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"


@dataclasses.dataclass(frozen=True)
class CelRule:
    """Represent a CEL validation rule, for use as an annotation marker or a class decorator."""

    keys: Mapping[str, str]

    def __call__[T: type](self, cls: T) -> T:
        # Decorators apply bottom-up, so prepend to keep the source order.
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
) -> CelRule:
    """
    Add a CEL validation rule that the API server checks on every write (Kubernetes 1.25 or later).

    Use it as a decorator on a model or an `opkit.Object`, or in an annotation. `self` is the value and `oldSelf` the
    previous value. `reason` is `FieldValueInvalid`, `FieldValueForbidden`, `FieldValueRequired` or
    `FieldValueDuplicate`. `field_path` is the field to report, and `message_expression` is a CEL expression for the
    message.

    ```python
    import pydantic


    @opkit.schema.rule("self.low <= self.high", message="low must not exceed high")
    class Range(pydantic.BaseModel):
        low: int
        high: int
    ```
    """
    given = {
        "rule": rule,
        "message": message,
        "messageExpression": message_expression,
        "reason": reason,
        "fieldPath": field_path,
    }
    return CelRule({key: value for key, value in given.items() if value is not None})


def rules_of(cls: type) -> list[dict[str, str]]:
    """Return the CEL rules of a class and its base classes."""
    return [dict(one.keys) for base in cls.__mro__ for one in vars(base).get(_RULES_OF, ())]


_NAME_SCHEMA = "__opkit_name_schema__"


def metadata_name[T: type](*, max_length: int | None = None, pattern: str | None = None) -> Callable[[T], T]:
    """
    Restrict the names of an `opkit.Object`'s objects, which may otherwise have 253 characters and dots.

    Children that reuse a name need this: a Service allows 63 characters and no dots, and a StatefulSet 52 characters.
    Unlike a CEL rule, it works on every Kubernetes version.

    ```python
    @opkit.resource("shops.v1.example.com")
    @opkit.schema.metadata_name(max_length=52, pattern="^[a-z][-a-z0-9]*$")
    class Shop(opkit.Object):
        pass
    ```
    """
    if max_length is not None and (type(max_length) is not int or not 1 <= max_length <= 253):
        raise ValueError(f"max_length must be an integer from 1 to 253, not {max_length!r}")
    if pattern is not None and not isinstance(pattern, str):
        raise TypeError(f"pattern must be a regular expression as a string, not {pattern!r}")
    given = {key: value for key, value in (("maxLength", max_length), ("pattern", pattern)) if value is not None}

    def decorate(cls: T) -> T:
        if not hasattr(cls, "__opkit_parts__"):
            raise TypeError(f"metadata_name() decorates the opkit.Object subclass, not {cls.__name__}")
        if _NAME_SCHEMA in vars(cls):
            raise TypeError(f"{cls.__name__} has metadata_name() twice; put both arguments into one call")
        setattr(cls, _NAME_SCHEMA, {**getattr(cls, _NAME_SCHEMA, {}), **given, "type": "string"})
        return cls

    return decorate


def name_schema_of(cls: type) -> JsonSchema:
    """Return the schema that a class or its base class declares for `metadata.name`, or an empty one."""
    return dict(sorted(getattr(cls, _NAME_SCHEMA, {}).items()))
