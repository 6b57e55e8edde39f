"""
Definitions: the CustomResourceDefinition of typed classes.

Takes classes with what their decorators say, one for each version; gives the body of the definition, with notes and
problems. Pure data: nothing here knows a server.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Sequence
from typing import Any

from opkit._core.api.body import clone
from opkit._core.crd.columns import Column, Scale
from opkit._core.crd.json_schemas import json_schema
from opkit._core.crd.markers import PRESERVE, RULES, rules_of
from opkit._core.crd.objects import Object, Part, is_model
from opkit._core.crd.structural import Structure, costly

_METADATA = {
    "apiVersion": {"type": "string"},
    "kind": {"type": "string"},
    "metadata": {"type": "object"},
}

_AGE = {"jsonPath": ".metadata.creationTimestamp", "name": "Age", "type": "date"}


@dataclasses.dataclass(frozen=True)
class Names:
    """What a definition says once for all its versions."""

    group: str
    plural: str
    singular: str
    kind: str
    short_names: tuple[str, ...]
    categories: tuple[str, ...]
    namespaced: bool


@dataclasses.dataclass(frozen=True)
class Version:
    """A typed class, and what its decorator says of this version."""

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
    """The schema of one version, as an author has to hear of it."""

    schema: dict[str, Any]
    notes: list[str]
    problems: list[str]


def outline(cls: type[Object]) -> Outline:
    """The schema of a class, with what is left out of it and what can't be in it."""
    properties: dict[str, Any] = dict(_METADATA)
    found = Outline({}, [], [])
    required = []
    for name, part in cls.__opkit_parts__.items():
        if name in _METADATA or isinstance(getattr(Object, name, None), property):
            found.problems.append(f"{cls.__name__}.{name}: every object has that; name the field otherwise")
            continue
        try:
            made = _structure(cls, part)
        except TypeError as error:
            found.problems.append(f"{cls.__name__}.{name}: {error}")
            continue
        properties[name] = made.schema
        found.notes += made.notes
        found.problems += made.problems
        # Nobody but the operator writes a status, and no object has one when it is made.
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
        f"{path}: the API server may refuse the rule, since it can't tell how long it takes; limit the length of"
        " what it looks at"
        for path in costly(found.schema, cls.__name__)
    ]
    return found


def _structure(cls: type[Object], part: Part) -> Structure:
    # A status is written by the operator alone: what a server fills in there would be nobody's word.
    named = getattr(part.form, "__name__", None) if isinstance(part.form, type) else None
    path = named if named and is_model(part.form) else f"{cls.__name__}.{part.name}"
    found = json_schema(part.form)
    if part.default is None:
        found = {**found, "default": None}  # a null says no more than its absence
    return Structure(found, path, has_defaults=part.name != "status")


def leads_nowhere(schema: dict[str, Any], path: str) -> bool:
    """Whether a path, as columns have it, names a field that the schema of an object lacks."""
    plain = re.split(r"[^-.\w]", path, maxsplit=1)[0]  # up to where it picks items of a list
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


def body(names: Names, versions: Sequence[tuple[Version, dict[str, Any]]]) -> dict[str, Any]:
    """The definition of all versions of a resource, each with its schema."""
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


def _version(version: Version, schema: dict[str, Any]) -> dict[str, Any]:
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
    """The first paragraph of the class's own docstring, as one line."""
    text = (vars(cls).get("__doc__") or "").strip().partition("\n\n")[0]
    return re.sub(r"\s+", " ", text)
