"""Build a CRD manifest from `opkit.Object` subclasses, one for each API version."""

import dataclasses
import hashlib
import re
from collections.abc import Iterator, Sequence
from typing import Any

from opkit._core.api.body import clone
from opkit._core.bounded_dict import BoundedDict
from opkit._crd import models
from opkit._crd.columns import Column, Scale
from opkit._crd.markers import PRESERVE, RULES, name_schema_of, rules_of
from opkit._crd.objects import Object, ObjectField, is_model
from opkit._crd.schemas.json_schemas import json_schema
from opkit._crd.schemas.structural import StructuralSchema, unbounded_rules

_METADATA = {
    "apiVersion": {"type": "string"},
    "kind": {"type": "string"},
    "metadata": {"type": "object"},
}

_AGE = {"jsonPath": ".metadata.creationTimestamp", "name": "Age", "type": "date"}

# Keyed by content, because each test defines the same classes again. `outline` copies what it takes from them.
_structures = BoundedDict[tuple[bytes, str, bool, bool], StructuralSchema](256)


@dataclasses.dataclass(frozen=True)
class CrdNames:
    """Store the CRD fields that all versions share."""

    group: str
    plural: str
    singular: str
    kind: str
    short_names: tuple[str, ...]
    categories: tuple[str, ...]
    namespaced: bool


@dataclasses.dataclass(frozen=True)
class CrdVersion:
    """Describe one CRD version: its `opkit.Object` subclass and its `@opkit.resource` options."""

    cls: type[Object]
    name: str
    served: bool
    storage: bool
    deprecated: str | bool | None
    columns: tuple[Column, ...]
    scale: Scale | None
    selectable: tuple[str, ...]


@dataclasses.dataclass
class Outline:
    """Store the schema of one CRD version, with the warnings (`notes`) and errors (`problems`) to show to the user."""

    schema: dict[str, Any]
    notes: list[str]
    problems: list[str]
    library_descriptions: set[str] = dataclasses.field(default_factory=set)
    """The descriptions in the schema that come from `kubernetes` models."""


def outline(cls: type[Object], *, has_value_checks: bool = True) -> Outline:
    """Build the CRD schema of an `opkit.Object` subclass, and collect the warnings and errors about its fields."""
    properties: dict[str, Any] = dict(_METADATA)
    if name_schema := name_schema_of(cls):
        properties["metadata"] = {"properties": {"name": name_schema}, "type": "object"}
    found = Outline({}, [], [])
    required = []
    for name, part in cls.__opkit_parts__.items():
        try:
            _check_name(name)
            made = _structure(cls, part, has_value_checks=has_value_checks)
        except TypeError as error:
            found.problems.append(f"{cls.__name__}.{name}: {error}")
            continue
        properties[name] = made.schema
        found.notes += made.notes
        found.problems += made.problems
        found.library_descriptions |= made.library_descriptions
        # A failed run must be able to store its condition before it knows the other fields.
        if name == "status" and "conditions" in made.schema.get("properties", ()):
            properties[name] = {key: value for key, value in made.schema.items() if key != "required"}
        # A new object has no status, so it can't be required.
        if "required" in made.schema and not part.has_default and name != "status":
            required.append(name)
    found.schema = {"type": "object", "properties": properties}
    if text := _description(cls):
        found.schema["description"] = text
    if required:
        found.schema["required"] = required
    if rules := rules_of(cls):
        found.schema[RULES] = rules
    found.schema = clone({key: found.schema[key] for key in sorted(found.schema)})
    found.notes += [
        f"{path}: the API server may reject the rule because its estimated cost is unbounded; limit the "
        "length of the fields that it reads"
        for path in unbounded_rules(found.schema, cls.__name__)
    ]
    return found


def reading_problems(cls: type[Object]) -> Iterator[str]:
    """Yield the errors in the fields of a class without a CRD, whose types need no structural schema."""
    for name, part in cls.__opkit_parts__.items():
        try:
            _check_name(name)
            models.adapter(part.form)
        except TypeError as error:
            yield f"{cls.__name__}.{name}: {error}"


def _check_name(name: str) -> None:
    if name in _METADATA or isinstance(getattr(Object, name, None), property):
        raise TypeError("this name is reserved on every object; rename the field")


def _structure(cls: type[Object], part: ObjectField, *, has_value_checks: bool) -> StructuralSchema:
    # The status gets no defaults, because only the operator should write it.
    named = getattr(part.form, "__name__", None) if isinstance(part.form, type) else None
    path = named if named and is_model(part.form) else f"{cls.__name__}.{part.name}"
    found = json_schema(part.form)
    if part.default is None:
        found = {**found, "default": None}  # treat null as absent
    has_defaults = part.name != "status"
    key = (hashlib.sha256(repr(found).encode()).digest(), path, has_defaults, has_value_checks)
    if (known := _structures.get(key)) is None:
        known = StructuralSchema(found, path, has_defaults=has_defaults, has_value_checks=has_value_checks)
        _structures[key] = known
    return known


def names_missing_field(schema: dict[str, Any], path: str) -> bool:
    plain = re.split(r"[^-.\w]", path, maxsplit=1)[0]  # ignore everything from the first list subscript
    for name in filter(None, plain.split(".")):
        if name == "metadata" or schema.get(PRESERVE):
            return False
        if "additionalProperties" in schema:
            schema = schema["additionalProperties"]
        elif name in schema.get("properties", {}):
            schema = schema["properties"][name]
        else:
            return True
    return False


def body(names: CrdNames, versions: Sequence[tuple[CrdVersion, dict[str, Any]]]) -> dict[str, Any]:
    """Return the CRD manifest for these versions and their schemas."""
    spec_names: dict[str, Any] = {
        "kind": names.kind,
        "listKind": f"{names.kind}List",
        "plural": names.plural,
        "singular": names.singular,
    }
    if names.categories:
        spec_names["categories"] = list(names.categories)
    if names.short_names:
        spec_names["shortNames"] = list(names.short_names)
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{names.plural}.{names.group}"},
        "spec": {
            "group": names.group,
            "names": dict(sorted(spec_names.items())),
            "scope": "Namespaced" if names.namespaced else "Cluster",
            "versions": [_version(version, schema) for version, schema in versions],
        },
    }


def _version(version: CrdVersion, schema: dict[str, Any]) -> dict[str, Any]:
    made: dict[str, Any] = {
        "name": version.name,
        "schema": {"openAPIV3Schema": schema},
        "served": version.served,
        "storage": version.storage,
    }
    if version.columns:
        columns = [column.as_dict() for column in version.columns]
        has_age = any(column["jsonPath"] == _AGE["jsonPath"] for column in columns)
        made["additionalPrinterColumns"] = columns if has_age else [*columns, dict(_AGE)]
    if version.deprecated:
        made["deprecated"] = True
        if isinstance(version.deprecated, str):
            made["deprecationWarning"] = version.deprecated
    if version.selectable:
        made["selectableFields"] = [{"jsonPath": path} for path in version.selectable]
    subresources: dict[str, Any] = {}
    if version.scale is not None:
        subresources["scale"] = version.scale.as_dict()
    if "status" in schema["properties"]:
        subresources["status"] = {}
    if subresources:
        made["subresources"] = subresources
    return dict(sorted(made.items()))


def _description(cls: type) -> str:
    """Return the first paragraph of the class's own docstring as one line."""
    text = (vars(cls).get("__doc__") or "").strip().partition("\n\n")[0]
    return re.sub(r"\s+", " ", text)
