"""Check that each `default` in a CRD schema is valid according to that schema."""

from collections.abc import Iterator
from typing import Any

from opkit._apiserver.errors import Cause, bad_value
from opkit._apiserver.schemas import cel_rules
from opkit._apiserver.schemas.checks import SchemaValidator
from opkit._apiserver.schemas.schema import identity_causes
from opkit._core.api.body import Raw
from opkit._kubemodel.structure import SchemaNode, plain, walk


def causes(schema: Raw, path: str, *, is_root: bool = False) -> Iterator[Cause]:
    """Yield a validation error for each invalid `default` in a CRD schema and its subschemas."""
    if schema.get("default") is not None:
        yield from _default_causes(schema, f"{path}.default", is_root=is_root)
    if isinstance(schema.get("items"), dict):
        yield from causes(schema["items"], f"{path}.items")
    for name, below in (schema.get("properties") or {}).items():
        yield from causes(below, f"{path}.properties[{name}]")


def _default_causes(schema: Raw, path: str, *, is_root: bool) -> Iterator[Cause]:
    value, structure = plain(schema["default"]), SchemaNode(schema, is_root=is_root)
    unknown: list[str] = []
    structure.complete(value, unknown)
    if unknown:
        yield bad_value(path, value, "must not have unknown fields")
    embedded = [nested for nested in walk(value, structure, path) if nested.structure.is_embedded]
    identities = [cause for nested in embedded if isinstance(nested.value, dict) for cause in identity_causes(nested)]
    if identities:
        yield from identities
        return
    found, _ = SchemaValidator(_without_int_or_string(schema), any_format=True).validate(value, "")
    for cause in found or cel_rules.causes(structure, value):
        field = "" if cause.field in ("", "<nil>") else f".{cause.field.lstrip('.')}"
        yield Cause(cause.reason, path + field, cause.message)


def _without_int_or_string(schema: Any) -> Any:
    """Return a schema without `x-kubernetes-int-or-string`, which kube-apiserver ignores when it validates defaults."""
    if isinstance(schema, dict):
        return {
            key: _without_int_or_string(below) for key, below in schema.items() if key != "x-kubernetes-int-or-string"
        }
    return [_without_int_or_string(below) for below in schema] if isinstance(schema, list) else schema
