"""Validate the schemas, subresources, printer columns and selectable fields of a CRD's versions."""

import re
from collections.abc import Iterator
from typing import Any

from opkit._apiserver.crd_validation import schemas
from opkit._apiserver.errors import Cause, bad_value, duplicate, required, too_many
from opkit._core.api.body import Raw
from opkit._core.api.names import dns1035_label_problems

_COLUMN_TYPES = "boolean,date,integer,number,string"
_COLUMN_FORMATS = "byte,date,date-time,double,float,int32,int64,password"
# With a status subresource, the root may use only these keywords, because the status is validated on its own.
_AT_ROOT = (
    "[Description Type Format Title Maximum ExclusiveMaximum Minimum ExclusiveMinimum MaxLength MinLength Pattern"
    " MaxItems MinItems UniqueItems MultipleOf Required Items Properties ExternalDocs Example XPreserveUnknownFields"
    " XValidations]"
)
_SELECTABLE_LIMIT = 8
_SELECTABLE = (
    "must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed."
)


# Parts that are equal in all versions are validated once and reported at these paths.
_COMMON = {
    "schema": "spec.validation",
    "subresources": "spec.subresources",
    "additionalPrinterColumns": "spec.additionalPrinterColumns",
    "selectableFields": "spec.selectableFields",
}


def causes(versions: list[Raw]) -> Iterator[Cause]:
    common = {part for part in _COMMON if _is_common([version.get(part) for version in versions])}
    for index, version in enumerate(versions):
        path = f"spec.versions[{index}]"
        if problem := ",".join(dns1035_label_problems(version.get("name") or "")):
            yield bad_value(f"{path}.name", version.get("name") or "", problem)
        if (warning := version.get("deprecationWarning")) is not None:
            message = _warning_problem(warning, is_deprecated=bool(version.get("deprecated")))
            yield from [bad_value(f"{path}.deprecationWarning", warning, message)] if message else ()
        yield from _part_causes(version, {part: f"{path}.{part}" for part in _COMMON if part not in common})
    if versions:
        yield from _part_causes(versions[0], {part: _COMMON[part] for part in _COMMON if part in common})


def _warning_problem(warning: str, *, is_deprecated: bool) -> str:
    if not is_deprecated:
        return "can only be set for deprecated versions"
    return "must be <= 256 characters long" if len(warning) > 256 else "" if warning else "must not be an empty string"


def _is_common(parts: list[Any]) -> bool:
    return bool(parts) and bool(parts[0]) and all(part == parts[0] for part in parts)


def _part_causes(version: Raw, paths: dict[str, str]) -> Iterator[Cause]:
    """
    Validate a CRD version's schema, subresources, printer columns and selectable fields.

    Only the keys in `paths` are validated. `paths` maps each to the field path that its errors report.
    """
    schema = (version.get("schema") or {}).get("openAPIV3Schema")
    subresources = version.get("subresources") or {}
    if "schema" in paths and schema is not None:
        place = f"{paths['schema']}.openAPIV3Schema"
        if subresources.get("status") is not None:
            yield from _root_causes(schema, place)
        yield from schemas.causes(schema, place)
    if "subresources" in paths:
        yield from _scale_causes(subresources.get("scale"), f"{paths['subresources']}.scale")
    if "additionalPrinterColumns" in paths:
        for index, column in enumerate(version.get("additionalPrinterColumns") or ()):
            yield from _column_causes(column, f"{paths['additionalPrinterColumns']}[{index}]")
    if "selectableFields" in paths and schema is not None:
        yield from _selectable_causes(version.get("selectableFields") or [], schema, paths["selectableFields"])


def _root_causes(schema: Raw, path: str) -> Iterator[Cause]:
    kind = schema.get("type") or ""
    if kind and kind != "object":
        message = 'only "object" is allowed as the type at the root of the schema if the status subresource is enabled'
        yield bad_value(f"{path}.type", kind, message)
    elif any(value not in (None, "", False, [], {}) and not _is_at_root(word) for word, value in schema.items()):
        message = f"only {_AT_ROOT} fields are allowed at the root of the schema if the status subresource is enabled"
        yield bad_value(path, schema, message)


def _is_at_root(word: str) -> bool:
    name = "".join(part[0].upper() + part[1:] for part in word.replace("x-kubernetes", "x").split("-"))
    return re.search(rf"\b{name}\b", _AT_ROOT) is not None


def _scale_causes(scale: Raw | None, path: str) -> Iterator[Cause]:
    if scale is None:
        return
    for field, root in (("specReplicasPath", ".spec."), ("statusReplicasPath", ".status.")):
        value = scale.get(field) or ""
        if not value:
            yield required(f"{path}.{field}")
        else:
            yield from _path_causes(value, (root,), f"{path}.{field}", f"should be a json path under {root[:-1]}")
    if value := scale.get("labelSelectorPath"):
        message = "should be a json path under either .spec or .status"
        yield from _path_causes(value, (".spec.", ".status."), f"{path}.labelSelectorPath", message)


def _path_causes(value: str, roots: tuple[str, ...], field: str, message: str) -> Iterator[Cause]:
    if not value.startswith("."):
        yield bad_value(field, value, "must be a simple json path starting with .")
    elif not value.startswith(roots):
        yield bad_value(field, value, message)


def _column_causes(column: Raw, path: str) -> Iterator[Cause]:
    if not column.get("name"):
        yield required(f"{path}.name")
    kind, format = column.get("type") or "", column.get("format") or ""
    if kind not in _COLUMN_TYPES.split(","):
        message = f"must be one of {_COLUMN_TYPES}"
        yield bad_value(f"{path}.type", kind, message) if kind else required(f"{path}.type", message)
    if format and format not in _COLUMN_FORMATS.split(","):
        yield bad_value(f"{path}.format", format, f"must be one of {_COLUMN_FORMATS}")
    place = column.get("jsonPath") or ""
    if not place:
        yield required(f"{path}.JSONPath")
    elif not place.startswith("."):
        yield bad_value(f"{path}.JSONPath", place, "must be a simple json path starting with .")


def _selectable_causes(fields: list[Raw], schema: Raw, path: str) -> Iterator[Cause]:
    seen: list[str] = []
    for index, field in enumerate(fields):
        given, place = field.get("jsonPath") or "", f"{path}[{index}].jsonPath"
        if not given:
            yield required(place)
            continue
        found, problem = _subschema_at(schema, given)
        if problem:
            yield bad_value(place, given, f"is an invalid path: {problem}")
            continue
        if given.startswith(".metadata"):
            yield bad_value(place, given, "must not point to fields in metadata")
        if found.get("type") not in ("string", "boolean", "integer"):
            yield bad_value(place, given, _SELECTABLE)
        if given in seen:
            yield duplicate(place, given)
        else:
            seen.append(given)
    if len(seen) > _SELECTABLE_LIMIT:
        yield too_many(path, len(seen), _SELECTABLE_LIMIT)


def _subschema_at(schema: Raw, path: str) -> tuple[Any, str]:
    """Return the subschema at a JSON path and an empty string, or `None` and an error message."""
    if not path.startswith("."):
        return None, f"expected [ or . but got: {path.partition('.')[0]}"
    if "[" in path:
        return None, "array notation is not allowed"
    place: Any = schema
    for name in path[1:].split("."):
        known = place.get("properties")
        place = known.get(name) if known else place.get("additionalProperties")
        if not isinstance(place, dict):
            return None, "does not refer to a valid field"
    return place, ""
